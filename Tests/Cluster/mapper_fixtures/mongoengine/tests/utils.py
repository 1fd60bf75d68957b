"""The base class that mongoengine's tests import, which its source archive lacks."""

import unittest

import mongoengine


class MongoDBTestCase(unittest.TestCase):
    """The tests of a class share one database, which is empty when the first one begins."""

    @classmethod
    def setUpClass(cls):
        name = "mongoenginetest"
        mongoengine.disconnect_all()
        cls.addClassCleanup(mongoengine.disconnect_all)
        client = mongoengine.connect(name)
        client.drop_database(name)
        cls.addClassCleanup(client.drop_database, name)
