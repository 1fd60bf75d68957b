// Logs in by the connection string, writes and reads a document, and prints the name of its user.
const assert = require("assert");
const { MongoClient } = require("mongodb");

MongoClient.connect(process.argv[2], { useUnifiedTopology: true }).then(async (client) => {
  const hill = client.db("hill");
  const { insertedId } = await hill.collection("stones").insertOne({});
  assert(await hill.collection("stones").findOne({ _id: insertedId }));
  console.log((await hill.command({ connectionStatus: 1 })).authInfo.authenticatedUsers[0].user);
  await client.close();
});
