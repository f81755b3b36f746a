// Reads in the ways that nats.c offers, with its default options. other_clients.go starts it and
// describes its input and output.

#include <inttypes.h>
#include <nats/nats.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { wait_millis = 5000, rest_millis = 250, ack_wait_millis = 6000 };
static const int64_t nanos_per_milli = 1000000;

typedef struct {
  char id[64], way[64], url[64], durable[64], filter[64];
  jsCtx *js;
  jsSubOptions options;
  natsSubscription *sub;
} Reader;

static bool is(Reader *r, const char *way) { return strcmp(r->way, way) == 0; }

static bool ok(Reader *r, natsStatus status) {
  if (status != NATS_OK) {
    printf("%s error %s\n", r->id, natsStatus_GetText(status));
    nats_Sleep(rest_millis);
  }
  return status == NATS_OK;
}

// A call that ends without a message is not an error. A stall still shows as a pause.
static bool received(Reader *r, natsStatus status) { return status != NATS_TIMEOUT && status != NATS_NOT_FOUND && ok(r, status); }

static void handle(Reader *r, natsMsg *message) {
  jsMsgMetaData *meta;
  if (!ok(r, natsMsg_GetMetaData(&meta, message))) return;
  printf("%s got %" PRIu64 " %s\n", r->id, meta->Sequence.Stream, natsMsg_GetData(message));
  jsMsgMetaData_Destroy(meta);
  if (!r->options.Ordered) ok(r, natsMsg_Ack(message, NULL));
}

static void on_message(natsConnection *nc, natsSubscription *sub, natsMsg *message, void *reader) {
  handle(reader, message);
  natsMsg_Destroy(message);
}

static void on_error(natsConnection *nc, natsSubscription *sub, natsStatus status, void *reader) {
  printf("%s error %s\n", ((Reader *)reader)->id, natsStatus_GetText(status));
}

static void fetch(Reader *r) {
  if (!ok(r, js_PullSubscribe(&r->sub, r->js, r->filter, r->durable, NULL, &r->options, NULL))) return;
  for (;;) {
    natsMsgList list;
    // A request that waits returns only when its batch is full.
    jsFetchRequest request = {.Batch = is(r, "no-wait") ? 10 : 1, .NoWait = is(r, "no-wait"), .Expires = wait_millis * nanos_per_milli};
    if (received(r, is(r, "fetch") ? natsSubscription_Fetch(&list, r->sub, 10, wait_millis, NULL)
                                   : natsSubscription_FetchRequest(&list, r->sub, &request))) {
      for (int i = 0; i < list.Count; i++) handle(r, list.Msgs[i]);
      natsMsgList_Destroy(&list);
    }
    if (is(r, "no-wait")) nats_Sleep(rest_millis);
  }
}

// The owner lets the library create the durable consumer, and subscribes again when its
// subscription has ended.
static void pull_async(Reader *r) {
  jsOptions options;
  jsOptions_Init(&options);
  if (is(r, "pinned")) options.PullSubscribeAsync.Group = "workers";
  r->options.Config.AckWait = ack_wait_millis * nanos_per_milli;
  do {
    if (!ok(r, js_PullSubscribeAsync(&r->sub, r->js, r->filter, r->durable, on_message, r, &options, &r->options, NULL))) continue;
    while (natsSubscription_IsValid(r->sub)) nats_Sleep(rest_millis);
    ok(r, NATS_INVALID_SUBSCRIPTION);
    natsSubscription_Destroy(r->sub);
  } while (is(r, "async-owner"));
}

static void push_sync(Reader *r) {
  if (!ok(r, js_SubscribeSync(&r->sub, r->js, r->filter, NULL, &r->options, NULL))) return;
  for (natsMsg *message;;) {
    if (received(r, natsSubscription_NextMsg(&message, r->sub, wait_millis))) on_message(NULL, r->sub, message, r);
  }
}

static void watch(Reader *r) {
  kvStore *bucket;
  kvWatcher *watcher;
  if (!ok(r, js_KeyValue(&bucket, r->js, "STATE")) || !ok(r, kvStore_Watch(&watcher, bucket, r->filter, NULL))) return;
  for (kvEntry *entry;;) {
    if (!received(r, kvWatcher_Next(&entry, watcher, wait_millis)) || entry == NULL) continue;
    printf("%s got %" PRIu64 " %s\n", r->id, kvEntry_Revision(entry), kvEntry_ValueString(entry));
    kvEntry_Destroy(entry);
  }
}

static void *run(void *reader) {
  Reader *r = reader;
  natsOptions *options;
  natsConnection *nc;
  if (!ok(r, natsOptions_Create(&options))) return NULL;
  natsOptions_SetURL(options, r->url);
  natsOptions_SetErrorHandler(options, on_error, r);
  while (!ok(r, natsConnection_Connect(&nc, options))) continue;
  if (!ok(r, natsConnection_JetStream(&r->js, nc, NULL))) return NULL;
  jsSubOptions_Init(&r->options);
  r->options.Stream = "JOBS";
  r->options.ManualAck = true;
  r->options.Ordered = is(r, "ordered-push");
  if (!r->options.Ordered && !is(r, "async-owner")) r->options.Consumer = r->durable;
  if (is(r, "queue")) r->options.Queue = "workers";

  if (is(r, "fetch") || is(r, "request") || is(r, "no-wait")) fetch(r);
  else if (is(r, "async") || is(r, "async-owner") || is(r, "pinned")) pull_async(r);
  else if (is(r, "push-sync")) push_sync(r);
  else if (is(r, "watch")) watch(r);
  else ok(r, js_Subscribe(&r->sub, r->js, r->filter, on_message, r, NULL, &r->options, NULL));
  return NULL;
}

int main(void) {
  setvbuf(stdout, NULL, _IOLBF, 0);
  if (nats_Open(-1) != NATS_OK) return 1;
  puts("ready");
  for (pthread_t thread;;) {
    Reader *r = calloc(1, sizeof *r);
    if (scanf("%63s %63s %63s %63s %63s", r->id, r->way, r->url, r->durable, r->filter) != 5) _exit(0);
    if (pthread_create(&thread, NULL, run, r) != 0) _exit(1);
  }
}
