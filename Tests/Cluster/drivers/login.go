// Logs in by the connection string, writes and reads a document, and prints the name of its user.
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"go.mongodb.org/mongo-driver/bson"
	"go.mongodb.org/mongo-driver/mongo"
	"go.mongodb.org/mongo-driver/mongo/options"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	ctx := context.Background()
	client, err := mongo.Connect(ctx, options.Client().ApplyURI(os.Args[1]))
	check(err)
	hill := client.Database("hill")
	written, err := hill.Collection("stones").InsertOne(ctx, bson.M{})
	check(err)
	check(hill.Collection("stones").FindOne(ctx, bson.M{"_id": written.InsertedID}).Err())
	status, err := hill.RunCommand(ctx, bson.M{"connectionStatus": 1}).DecodeBytes()
	check(err)
	fmt.Println(status.Lookup("authInfo", "authenticatedUsers", "0", "user").StringValue())
}
