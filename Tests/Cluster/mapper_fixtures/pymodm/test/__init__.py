"""What pymodm's tests import from their package, which its source archive lacks."""

import unittest

import pymodm
import pymongo

MONGO_URI = "mongodb://127.0.0.1:27017"
CLIENT = pymongo.MongoClient(MONGO_URI)
DB = CLIENT.pymodm
MONGO_VERSION = tuple(CLIENT.server_info()["versionArray"])
VALID_MONGO_NAMES = ["stone", "price_in_$", "two words"]
INVALID_MONGO_NAMES = ["$stone", "hill.stone", "sto\0ne"]

pymodm.connect(f"{MONGO_URI}/{DB.name}")


class ODMTestCase(unittest.TestCase):
    """Each test leaves the database empty."""

    def tearDown(self):
        CLIENT.drop_database(DB)

    def assertEqualsModel(self, fields, model):
        stored = {name: value for name, value in model.to_son().items() if name != "_cls"}
        self.assertEqual(dict(fields), stored)
