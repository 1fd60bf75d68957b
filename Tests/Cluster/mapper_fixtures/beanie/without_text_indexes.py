"""A plugin for beanie's suite, in which every test begins by making the indexes of all models.

Three of those are text indexes, which Cairn refuses. They are left out, so that only the tests that use them fail.
"""

from pymongo import TEXT
from pymongo.asynchronous.collection import AsyncCollection

create_indexes = AsyncCollection.create_indexes


async def create_all_but_text_indexes(collection, indexes, *arguments, **options):
    others = [index for index in indexes if TEXT not in index.document["key"].values()]
    return await create_indexes(collection, others, *arguments, **options) if others else []


def pytest_configure():
    AsyncCollection.create_indexes = create_all_but_text_indexes
