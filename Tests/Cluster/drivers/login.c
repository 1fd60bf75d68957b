// Logs in by the connection string, writes and reads a document, and prints the name of its user.
#include <mongoc/mongoc.h>

int main(int count, char **arguments) {
    mongoc_init();
    mongoc_client_t *client = count == 2 ? mongoc_client_new(arguments[1]) : NULL;
    if (!client) return 2;
    mongoc_collection_t *stones = mongoc_client_get_collection(client, "hill", "stones");
    bson_oid_t id;
    bson_oid_init(&id, NULL);
    bson_t *stone = BCON_NEW("_id", BCON_OID(&id)), *question = BCON_NEW("connectionStatus", BCON_INT32(1)), status;
    bson_error_t error = {0};
    if (!mongoc_collection_insert_one(stones, stone, NULL, NULL, &error) ||
        mongoc_collection_count_documents(stones, stone, NULL, NULL, NULL, &error) != 1 ||
        !mongoc_client_command_simple(client, "hill", question, NULL, &status, &error)) {
        fprintf(stderr, "%s\n", error.message);
        return 1;
    }
    bson_iter_t whole, user;
    bson_iter_init(&whole, &status);
    if (!bson_iter_find_descendant(&whole, "authInfo.authenticatedUsers.0.user", &user)) return 1;
    puts(bson_iter_utf8(&user, NULL));
    return 0;
}
