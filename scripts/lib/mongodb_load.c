// The clients of `scripts/bench mongodb`: threads that each send one request at a time through libmongoc.
//
// The program does not know which server it talks to. It checks every reply and exits with status 1 at the first wrong
// one. At the end it prints one line of JSON with what was acknowledged, which the caller compares with what is stored.
//
// A record has an `_id` that counts from 0, ten fields of 100 letters, a `version` that every update raises by 1, and a
// `balance`. The mixes ycsb-a, ycsb-b and ycsb-e are the workloads of that name of the Yahoo! Cloud Serving Benchmark.

#define _GNU_SOURCE
#include <err.h>
#include <math.h>
#include <mongoc/mongoc.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>

enum { FIELDS = 10, FIELD_BYTES = 100, TEXT_BYTES = 1 << 20, LOAD_BATCH = 1000, SCAN_MAX = 100 };
// A driver picks one of Cairn's nodes at random, so it takes several requests to connect to all of them.
enum { CONNECTING_PINGS = 16 };
static const double ZIPF_EXPONENT = 0.99;
// A prime above any number of records: multiplying by it permutes them.
static const uint64_t SCATTERING_PRIME = 2654435761;
static const char *const FIELD_NAMES[FIELDS] = {
    "field0", "field1", "field2", "field3", "field4", "field5", "field6", "field7", "field8", "field9",
};

typedef struct {
    pthread_t thread;
    unsigned short random[3];
    mongoc_client_t *driver;
    mongoc_collection_t *collection;
    // What the server has acknowledged. A load counts each record as an operation, and a transfer has two updates.
    int64_t operations, inserts, updates;
    double began, ended;
} Client;

// Returns false when no work is left.
typedef bool Operation(Client *);

typedef struct {
    const char *name;
    Operation *usual, *other;
    double other_share;
    bool is_zipfian;
} Workload;

// Set before the clients start.
static const Workload *workload;
static mongoc_client_pool_t *pool;
static int64_t loaded_records;
static double seconds;
static char text[TEXT_BYTES + FIELD_BYTES];
// For each rank of popularity, the sum of the weights up to it.
static double *zipf_sums;

static atomic_int_fast64_t next_id;
static pthread_barrier_t all_connected;

// Records

static int64_t below(Client *client, int64_t end) { return (int64_t)(erand48(client->random) * (double)end); }

static int64_t pick_id(Client *client) {
    if (!workload->is_zipfian) return below(client, loaded_records);
    double wanted = erand48(client->random) * zipf_sums[loaded_records - 1];
    int64_t low = 0, high = loaded_records - 1;
    while (low < high) {
        int64_t middle = (low + high) / 2;
        if (zipf_sums[middle] < wanted) low = middle + 1;
        else high = middle;
    }
    // Popular records are not neighbours.
    return (int64_t)((uint64_t)low * SCATTERING_PRIME % (uint64_t)loaded_records);
}

static const char *first_text(int64_t id, int field) {
    return text + (uint64_t)(id * FIELDS + field) * SCATTERING_PRIME % TEXT_BYTES;
}

static bson_t *new_record(int64_t id) {
    bson_t *record = BCON_NEW("_id", BCON_INT64(id), "version", BCON_INT64(0), "balance", BCON_INT64(0));
    for (int field = 0; field < FIELDS; field++) {
        bson_append_utf8(record, FIELD_NAMES[field], -1, first_text(id, field), FIELD_BYTES);
    }
    return record;
}

// Returns -1 if there is no such field.
static int64_t integer(const bson_t *document, const char *name) {
    bson_iter_t field;
    return bson_iter_init_find(&field, document, name) ? bson_iter_as_int64(&field) : -1;
}

// No update changes field0, and none changes a record's size.
static bool is_record(const bson_t *found, int64_t id) {
    bson_iter_t field;
    return integer(found, "_id") == id && found->len > FIELDS * FIELD_BYTES &&
           bson_iter_init_find(&field, found, FIELD_NAMES[0]) && BSON_ITER_HOLDS_UTF8(&field) &&
           strncmp(bson_iter_utf8(&field, NULL), first_text(id, 0), FIELD_BYTES) == 0;
}

// Requests

// Exits unless the reply counts `wanted` under `name`. Frees the reply.
static void expect_count(bson_t *reply, const char *name, int64_t wanted) {
    if (integer(reply, name) != wanted) {
        errx(1, "%s is not %" PRId64 " in %s", name, wanted, bson_as_relaxed_extended_json(reply, NULL));
    }
    bson_destroy(reply);
}

// Exits unless the query finds exactly the `count` records from `first` on. Frees `filter` and `options`.
static void expect_records(Client *client, bson_t *filter, bson_t *options, int64_t first, int64_t count) {
    mongoc_cursor_t *cursor = mongoc_collection_find_with_opts(client->collection, filter, options, NULL);
    const bson_t *found;
    bson_error_t error;
    int64_t id = first;
    for (; mongoc_cursor_next(cursor, &found); id++) {
        if (!is_record(found, id)) errx(1, "find: a wrong document in the place of record %" PRId64, id);
    }
    if (mongoc_cursor_error(cursor, &error)) errx(1, "find: %s", error.message);
    if (id - first != count) errx(1, "find: %" PRId64 " records instead of %" PRId64, id - first, count);
    mongoc_cursor_destroy(cursor);
    bson_destroy(filter);
    bson_destroy(options);
}

// Frees `change`. After a failure the caller owns `reply`, whose labels say whether a transaction may run again.
static bool change_record(
    Client *client, int64_t id, bson_t *change, const bson_t *options, bson_t *reply, bson_error_t *error
) {
    bson_t *filter = BCON_NEW("_id", BCON_INT64(id));
    bool succeeded = mongoc_collection_update_one(client->collection, filter, change, options, reply, error);
    if (succeeded) expect_count(reply, "modifiedCount", 1);
    bson_destroy(filter);
    bson_destroy(change);
    return succeeded;
}

// Operations

static bool load(Client *client) {
    int64_t first = atomic_fetch_add(&next_id, LOAD_BATCH), count = BSON_MIN(LOAD_BATCH, loaded_records - first);
    if (count <= 0) return false;
    bson_t *records[LOAD_BATCH], reply;
    bson_error_t error;
    for (int64_t n = 0; n < count; n++) records[n] = new_record(first + n);
    if (!mongoc_collection_insert_many(client->collection, (const bson_t **)records, count, NULL, &reply, &error)) {
        errx(1, "insert: %s", error.message);
    }
    expect_count(&reply, "insertedCount", count);
    for (int64_t n = 0; n < count; n++) bson_destroy(records[n]);
    client->inserts += count;
    client->operations += count;
    return true;
}

static bool insert(Client *client) {
    bson_t *record = new_record(atomic_fetch_add(&next_id, 1)), reply;
    bson_error_t error;
    if (!mongoc_collection_insert_one(client->collection, record, NULL, &reply, &error)) {
        errx(1, "insert: %s", error.message);
    }
    expect_count(&reply, "insertedCount", 1);
    bson_destroy(record);
    client->inserts++;
    client->operations++;
    return true;
}

static bool find(Client *client) {
    int64_t id = pick_id(client);
    bson_t *options = BCON_NEW("limit", BCON_INT64(1), "singleBatch", BCON_BOOL(true));
    expect_records(client, BCON_NEW("_id", BCON_INT64(id)), options, id, 1);
    client->operations++;
    return true;
}

static bool scan(Client *client) {
    int64_t count = 1 + below(client, SCAN_MAX), picked = pick_id(client);
    // The range ends among the loaded records: behind them, inserts that are under way leave gaps.
    int64_t first = BSON_MIN(picked, loaded_records - count);
    bson_t *options = BCON_NEW("sort", "{", "_id", BCON_INT32(1), "}", "limit", BCON_INT64(count));
    expect_records(client, BCON_NEW("_id", "{", "$gte", BCON_INT64(first), "}"), options, first, count);
    client->operations++;
    return true;
}

static bool update(Client *client) {
    char value[FIELD_BYTES + 1] = {0};
    memcpy(value, text + below(client, TEXT_BYTES), FIELD_BYTES);
    const char *name = FIELD_NAMES[1 + below(client, FIELDS - 1)];
    bson_t *change = BCON_NEW("$set", "{", name, BCON_UTF8(value), "}", "$inc", "{", "version", BCON_INT64(1), "}");
    bson_t reply;
    bson_error_t error;
    if (!change_record(client, pick_id(client), change, NULL, &reply, &error)) errx(1, "update: %s", error.message);
    client->updates++;
    client->operations++;
    return true;
}

typedef struct {
    Client *client;
    int64_t ids[2], amounts[2];
} Transfer;

static bool move_money(mongoc_client_session_t *session, void *context, bson_t **failure, bson_error_t *error) {
    const Transfer *transfer = context;
    bson_t options = BSON_INITIALIZER, reply;
    if (!mongoc_client_session_append(session, &options, error)) errx(1, "session: %s", error->message);
    bool succeeded = true;
    for (int n = 0; n < 2 && succeeded; n++) {
        int64_t amount = transfer->amounts[n];
        bson_t *change = BCON_NEW("$inc", "{", "balance", BCON_INT64(amount), "version", BCON_INT64(1), "}");
        succeeded = change_record(transfer->client, transfer->ids[n], change, &options, &reply, error);
    }
    if (!succeeded) {
        *failure = bson_copy(&reply);
        bson_destroy(&reply);
    }
    bson_destroy(&options);
    return succeeded;
}

// The driver runs the transaction again after a conflict. It counts once.
static bool transfer(Client *client) {
    int64_t from = pick_id(client), to = (from + 1 + below(client, loaded_records - 1)) % loaded_records;
    int64_t amount = 1 + below(client, 100);
    Transfer context = {client, {from, to}, {-amount, amount}};
    bson_error_t error;
    mongoc_client_session_t *session = mongoc_client_start_session(client->driver, NULL, &error);
    if (!session || !mongoc_client_session_with_transaction(session, move_money, NULL, &context, NULL, &error)) {
        errx(1, "transaction: %s", error.message);
    }
    mongoc_client_session_destroy(session);
    client->updates += 2;
    client->operations++;
    return true;
}

static const Workload WORKLOADS[] = {
    {.name = "load", .usual = load},
    {.name = "read", .usual = find},
    {.name = "update", .usual = update},
    {.name = "insert", .usual = insert},
    {.name = "ycsb-a", .usual = find, .other = update, .other_share = 0.5, .is_zipfian = true},
    {.name = "ycsb-b", .usual = find, .other = update, .other_share = 0.05, .is_zipfian = true},
    {.name = "ycsb-e", .usual = scan, .other = insert, .other_share = 0.05, .is_zipfian = true},
    {.name = "transfer", .usual = transfer},
};

// The run

static double now(void) { return (double)bson_get_monotonic_time() / 1e6; }

static void *run_client(void *context) {
    Client *client = context;
    client->driver = mongoc_client_pool_pop(pool);
    client->collection = mongoc_client_get_collection(client->driver, "bench", "records");
    bson_t *ping = BCON_NEW("ping", BCON_INT32(1));
    bson_error_t error;
    for (int n = 0; n < CONNECTING_PINGS; n++) {
        if (!mongoc_client_command_simple(client->driver, "admin", ping, NULL, NULL, &error)) {
            errx(1, "ping: %s", error.message);
        }
    }
    bson_destroy(ping);

    pthread_barrier_wait(&all_connected);
    client->began = now();
    double end = workload->usual == load ? INFINITY : client->began + seconds;
    Operation *operation;
    do {
        operation = erand48(client->random) < workload->other_share ? workload->other : workload->usual;
    } while (operation(client) && now() < end);
    client->ended = now();

    mongoc_collection_destroy(client->collection);
    mongoc_client_pool_push(pool, client->driver);
    return NULL;
}

static void make_tables(void) {
    unsigned short random[3] = {0};
    for (size_t n = 0; n < sizeof text; n++) text[n] = (char)('a' + nrand48(random) % 26);
    zipf_sums = bson_malloc(loaded_records * sizeof *zipf_sums);
    double sum = 0;
    for (int64_t rank = 0; rank < loaded_records; rank++) zipf_sums[rank] = sum += pow(rank + 1, -ZIPF_EXPONENT);
}

int main(int count, char **words) {
    if (count != 8) errx(2, "arguments: URI WORKLOAD CLIENTS SECONDS LOADED_RECORDS NEXT_ID SEED");
    for (size_t n = 0; n < sizeof WORKLOADS / sizeof *WORKLOADS; n++) {
        if (strcmp(WORKLOADS[n].name, words[2]) == 0) workload = &WORKLOADS[n];
    }
    int client_count = atoi(words[3]), seed = atoi(words[7]);
    seconds = atof(words[4]);
    loaded_records = atoll(words[5]);
    next_id = atoll(words[6]);
    if (!workload) errx(2, "there is no workload %s", words[2]);
    if (client_count < 1 || loaded_records < SCAN_MAX) errx(2, "it takes a client and %d records or more", SCAN_MAX);
    make_tables();

    mongoc_init();
    // The driver warns of every transaction that a conflict has aborted. Failures reach the caller as errors.
    mongoc_log_set_handler(NULL, NULL);
    bson_error_t error;
    mongoc_uri_t *uri = mongoc_uri_new_with_error(words[1], &error);
    if (!uri) errx(2, "%s", error.message);
    pool = mongoc_client_pool_new(uri);
    mongoc_client_pool_max_size(pool, client_count);
    pthread_barrier_init(&all_connected, NULL, client_count);
    Client *clients = bson_malloc0(client_count * sizeof *clients);
    unsigned short seeds[3] = {0, 0, (unsigned short)seed};
    for (int n = 0; n < client_count; n++) {
        for (int part = 0; part < 3; part++) clients[n].random[part] = (unsigned short)nrand48(seeds);
        if (pthread_create(&clients[n].thread, NULL, run_client, &clients[n])) errx(1, "no thread for client %d", n);
    }

    Client total = {0};
    double began = INFINITY, ended = 0;
    for (int n = 0; n < client_count; n++) {
        pthread_join(clients[n].thread, NULL);
        began = fmin(began, clients[n].began);
        ended = fmax(ended, clients[n].ended);
        total.operations += clients[n].operations;
        total.inserts += clients[n].inserts;
        total.updates += clients[n].updates;
    }
    printf(
        "{\"operations\": %" PRId64 ", \"inserts\": %" PRId64 ", \"updates\": %" PRId64 ", \"seconds\": %f}\n",
        total.operations, total.inserts, total.updates, ended - began
    );
    // This ends the sessions, which the server would else keep during the runs that follow.
    mongoc_client_pool_destroy(pool);
    mongoc_uri_destroy(uri);
    mongoc_cleanup();
    return 0;
}
