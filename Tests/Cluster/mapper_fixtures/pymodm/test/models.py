"""The models that pymodm's tests import, with the fields and collections that their assertions name."""

from pymodm import CharField, IntegerField, MongoModel


class ParentModel(MongoModel):
    fname = CharField(primary_key=True)
    lname = CharField()
    phone = IntegerField()

    class Meta:
        collection_name = "some_collection"


class User(ParentModel):
    address = CharField()


class UserOtherCollection(User):
    class Meta:
        collection_name = "other_collection"
