// Measures the least time in which any server can acknowledge a durable message: receive it, write
// it, sync, reply. Build: cc -O2 durable-floor.c -o durable-floor. Usage: durable-floor DIR [PORT]
// With PORT it is only the client, for another server that answers each 1,024 bytes with one byte.
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <fcntl.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

enum { SIZE = 1024, ROUNDS = 6000, FILE_BYTES = 8 << 20, MAX_MICROS = 1000000 };
enum method { NO_SYNC, APPEND, OVERWRITE, DIRECT, METHODS };
static const char *names[] = {"no sync", "append, fdatasync", "overwrite, fdatasync", "overwrite, O_DIRECT|O_DSYNC"};

static void check(int ok, const char *what) { if (!ok) { perror(what); exit(1); } }
static double micros(void) { struct timespec t; clock_gettime(CLOCK_MONOTONIC, &t); return t.tv_sec * 1e6 + t.tv_nsec / 1e3; }
static int ascending(const void *a, const void *b) { return (*(double *)a > *(double *)b) - (*(double *)a < *(double *)b); }
static void no_delay(int fd) { int on = 1; setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on); }

static void serve(int listener, const char *path, enum method method) {
  char *buffer = aligned_alloc(4096, FILE_BYTES);
  memset(buffer, 0, FILE_BYTES);
  int file = open(path, O_CREAT | O_TRUNC | O_WRONLY, 0600);
  check(file >= 0, path);
  if (method >= OVERWRITE) check(write(file, buffer, FILE_BYTES) == FILE_BYTES && fsync(file) == 0, "preallocate");
  if (method == DIRECT) check((file = open(path, O_WRONLY | O_DIRECT | O_DSYNC)) >= 0, "O_DIRECT");
  int peer = accept(listener, NULL, NULL);
  no_delay(peer);
  for (off_t at = 0; recv(peer, buffer, SIZE, MSG_WAITALL) == SIZE; at += SIZE) {
    check(pwrite(file, buffer, SIZE, at) == SIZE, "write");
    if (method == APPEND || method == OVERWRITE) check(fdatasync(file) == 0, "sync");
    check(send(peer, "+", 1, 0) == 1, "send");
  }
  unlink(path);
  exit(0);
}

static void round_trip(int server, char *message) {
  check(send(server, message, SIZE, 0) == SIZE && recv(server, message, 1, 0) == 1, "round trip");
}

static void measure(struct sockaddr_in address, const char *name) {
  static double waits[ROUNDS];
  char message[SIZE] = {0};
  int server = socket(AF_INET, SOCK_STREAM, 0);
  check(connect(server, (struct sockaddr *)&address, sizeof address) == 0, "connect");
  no_delay(server);
  // The first reply waits for the server to prepare its file.
  round_trip(server, message);
  int rounds = 0;
  double total = 0;
  while (rounds < ROUNDS && total < MAX_MICROS) {
    double began = micros();
    round_trip(server, message);
    total += waits[rounds++] = micros() - began;
  }
  close(server);
  qsort(waits, rounds, sizeof *waits, ascending);
  printf("%s: rate %.0f /s, p50 %.0f us, p99 %.0f us\n", name, rounds * 1e6 / total, waits[rounds / 2], waits[rounds * 99 / 100]);
  fflush(stdout);
}

int main(int argc, char **argv) {
  if (argc < 2) return fputs("usage: durable-floor DIR [PORT]\n", stderr), 2;
  struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK), .sin_port = htons(argc > 2 ? atoi(argv[2]) : 0)};
  if (argc > 2) return measure(address, "server"), 0;
  char path[4096];
  snprintf(path, sizeof path, "%s/durable-floor-%d", argv[1], getpid());
  int listener = socket(AF_INET, SOCK_STREAM, 0);
  socklen_t length = sizeof address;
  check(bind(listener, (struct sockaddr *)&address, length) == 0 && listen(listener, 1) == 0, "listen");
  getsockname(listener, (struct sockaddr *)&address, &length);
  for (enum method method = 0; method < METHODS; method++) {
    if (fork() == 0) serve(listener, path, method);
    measure(address, names[method]);
    wait(NULL);
  }
}
