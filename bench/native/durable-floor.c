// Does the least that a NATS server must do to acknowledge a JetStream publish after a sync: it
// parses the publish, writes it, syncs and replies. It is a baseline for the Go client's workload
// "publish-1" and not a server: it has no index, checksums or rules, and serves each client with a
// blocking thread. bench/go-client starts it as "durable-floor -c CONFIG". The configuration's
// "sync_method" is append, overwrite or direct.
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <netinet/tcp.h>
#include <pthread.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { MAX_PAYLOAD = 32 << 10, BUFFER_BYTES = 2 * MAX_PAYLOAD, FILE_BYTES = 8 << 20, SECTOR = 512, PAGE = 4096 };
static enum { APPEND, OVERWRITE, DIRECT } method;

static pthread_mutex_t storing = PTHREAD_MUTEX_INITIALIZER;
static int file;
static char *record;
static off_t offset;
// A direct write covers whole blocks of this size.
static size_t alignment = 1;
static long sequence;

static void check(int ok, const char *what) {
  if (!ok) perror(what), exit(1);
}

static void open_store(const char *directory) {
  char path[PAGE];
  snprintf(path, sizeof path, "%s/floor", directory);
  check(mkdir(directory, 0700) == 0 || errno == EEXIST, directory);
  check((file = open(path, O_CREAT | O_TRUNC | O_WRONLY, 0600)) >= 0, path);
  record = memset(aligned_alloc(PAGE, BUFFER_BYTES), 0, BUFFER_BYTES);
  if (method == APPEND) return;
  // Small writes keep the cached pages small, so that a later sync writes no more than it must.
  for (int at = 0; at < FILE_BYTES; at += PAGE) check(write(file, record, PAGE) == PAGE, "preallocate");
  check(fsync(file) == 0, "preallocate");
  if (method == OVERWRITE) return;
  check((file = open(path, O_WRONLY | O_DIRECT | O_DSYNC)) >= 0, "O_DIRECT");
  alignment = pwrite(file, record, SECTOR, 0) == SECTOR ? SECTOR : PAGE;
}

// Returns the message's sequence once it is durable.
static long store(const char *message, size_t length) {
  pthread_mutex_lock(&storing);
  memcpy(record, message, length);
  ssize_t padded = (length + alignment - 1) / alignment * alignment;
  if (method != APPEND && offset + padded > FILE_BYTES) offset = 0;
  check(pwrite(file, record, padded, offset) == padded, "write");
  check(method == DIRECT || fdatasync(file) == 0, "sync");
  offset += padded;
  long stored = ++sequence;
  pthread_mutex_unlock(&storing);
  return stored;
}

static void reply(int peer, const char *to, int to_length, int sid, const char *body) {
  char frame[BUFFER_BYTES];
  int length = snprintf(frame, sizeof frame, "MSG %.*s %d %zu\r\n%s\r\n", to_length, to, sid, strlen(body), body);
  send(peer, frame, length, MSG_NOSIGNAL);
}

// Handles the operation at `line`, and returns its length, or 0 if it is incomplete. Every publish
// has a reply subject, which belongs to the client's latest subscription.
static size_t handle(int peer, int *sid, const char *line, size_t available) {
  const char *end = memchr(line, '\n', available);
  if (end == NULL) return 0;
  size_t length = end + 1 - line;
  const char *last = memrchr(line, ' ', length);
  if (strncmp(line, "PING", 4) == 0) send(peer, "PONG\r\n", 6, MSG_NOSIGNAL);
  if (strncmp(line, "SUB ", 4) == 0) *sid = atoi(last);
  if (strncmp(line, "PUB ", 4) != 0 && strncmp(line, "HPUB ", 5) != 0) return length;
  size_t size = atoi(last);
  if (length + size + 2 > available) return 0;
  const char *subject = strchr(line, ' ') + 1, *to = strchr(subject, ' ') + 1;
  char body[MAX_PAYLOAD + 64];
  if (strncmp(subject, "$JS.API.", 8) == 0) {
    snprintf(body, sizeof body, "{\"config\":%.*s}", (int)size, end + 1);
  } else {
    snprintf(body, sizeof body, "{\"stream\":\"S\",\"seq\":%ld}", store(end + 1, size));
  }
  reply(peer, to, strchr(to, ' ') - to, *sid, body);
  return length + size + 2;
}

static void *serve_client(void *socket) {
  int peer = (intptr_t)socket, sid = 0, on = 1;
  setsockopt(peer, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
  dprintf(peer, "INFO {\"server_id\":\"FLOOR\",\"version\":\"2.15.0\",\"proto\":1,\"headers\":true,\"max_payload\":%d}\r\n", MAX_PAYLOAD);
  char input[BUFFER_BYTES];
  size_t used = 0;
  for (ssize_t got; (got = recv(peer, input + used, sizeof input - used, 0)) > 0;) {
    size_t at = 0;
    used += got;
    for (size_t length; (length = handle(peer, &sid, input + at, used - at)) > 0;) at += length;
    memmove(input, input + at, used -= at);
  }
  close(peer);
  return NULL;
}

static void *serve_health_checks(void *listener) {
  for (char request[PAGE];;) {
    int peer = accept((intptr_t)listener, NULL, NULL);
    if (recv(peer, request, sizeof request, 0) > 0) dprintf(peer, "HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n");
    close(peer);
  }
  return NULL;
}

static const char *setting(const char *config, const char *prefix) {
  const char *found = strstr(config, prefix);
  check(found != NULL, prefix);
  return found + strlen(prefix);
}

static intptr_t listen_on(const char *port) {
  struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK), .sin_port = htons(atoi(port))};
  int listener = socket(AF_INET, SOCK_STREAM, 0), on = 1;
  setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
  check(bind(listener, (struct sockaddr *)&address, sizeof address) == 0 && listen(listener, 16) == 0, "listen");
  return listener;
}

int main(int argc, char **argv) {
  if (argc != 3) return fputs("usage: durable-floor -c CONFIG\n", stderr), 2;
  static char config[BUFFER_BYTES];
  check(read(open(argv[2], O_RDONLY), config, sizeof config - 1) > 0, argv[2]);
  const char *name = setting(config, "sync_method: "), *directory = setting(config, "store_dir: \"");
  method = strncmp(name, "direct", 6) == 0 ? DIRECT : strncmp(name, "overwrite", 9) == 0 ? OVERWRITE : APPEND;
  open_store(strndup(directory, strcspn(directory, "\"")));
  intptr_t clients = listen_on(setting(config, "listen: \"127.0.0.1:"));
  pthread_t thread;
  pthread_create(&thread, NULL, serve_health_checks, (void *)listen_on(setting(config, "http: \"127.0.0.1:")));
  for (intptr_t peer; (peer = accept(clients, NULL, NULL)) >= 0; pthread_detach(thread)) {
    check(pthread_create(&thread, NULL, serve_client, (void *)peer) == 0, "thread");
  }
  return 1;
}
