<?php
// Logs in by the connection string, writes and reads a document, and prints the name of its user.
use MongoDB\Driver\{BulkWrite, Command, Manager, Query};

$manager = new Manager($argv[1]);
$writes = new BulkWrite();
$id = $writes->insert([]);
$manager->executeBulkWrite("hill.stones", $writes);
if (count($manager->executeQuery("hill.stones", new Query(["_id" => $id]))->toArray()) != 1) exit(1);
$status = $manager->executeCommand("hill", new Command(["connectionStatus" => 1]))->toArray()[0];
echo $status->authInfo->authenticatedUsers[0]->user, "\n";
