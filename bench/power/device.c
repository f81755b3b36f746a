//go:build ignore

// device MOUNT: a FUSE directory whose file `disk` is a block device in memory, with a volatile
// write cache. A flush makes the writes durable that had ended when it began. Commands, written to
// `control`:
//   latency US   each write takes this long, and up to 30 % more, so that writes end out of order
//   lie          flushes do nothing for the writes of the last 50 ms
//   cut SEED     within 0.3 s, once a few writes are unflushed, a random subset of their sectors
//                becomes durable and all requests hang
//   drain        requests end again without effect, so that the file system can be unmounted
//   on           only what is durable remains
// Reading `control` gives the last cut's unflushed writes, how many were in flight, and how many
// were torn.
#define FUSE_USE_VERSION 31
#include <err.h>
#include <errno.h>
#include <fuse.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

static const off_t SIZE = 2LL << 30;

// A write that is not durable yet. `ended` is 0 while it is in flight.
struct write {
  struct write *next;
  off_t at;
  size_t size;
  double ended;
  char bytes[];
};

static struct write *cache, **last = &cache;
static char *visible, *durable;
static enum { ON, CUT, DRAINING } state;
static int latency_us, cached;
// The power fails when this many writes are cached. It is 0 unless a cut was requested.
static int cut_at;
static int unflushed, in_flight, torn;
static double lie;
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t changed = PTHREAD_COND_INITIALIZER;

static double now(void) {
  struct timespec t;
  clock_gettime(CLOCK_MONOTONIC, &t);
  return t.tv_sec + t.tv_nsec / 1e9;
}

static void sleep_unlocked(int us) {
  pthread_mutex_unlock(&lock);
  usleep(us);
  pthread_mutex_lock(&lock);
}

// Waits for a share of the latency, and for the end of a cut. The caller holds the lock.
static void take_time(double share) {
  int us = state == ON ? latency_us * share * (1 + 0.3 * drand48()) : 0;
  if (us) sleep_unlocked(us);
  while (state == CUT) pthread_cond_wait(&changed, &lock);
}

// Takes the writes that ended before a time out of the cache.
static void settle(double before, int keep) {
  for (last = &cache; *last;) {
    struct write *w = *last;
    if (!w->ended || w->ended > before) {
      last = &w->next;
      continue;
    }
    if (keep) memcpy(durable + w->at, w->bytes, w->size);
    else memcpy(visible + w->at, durable + w->at, w->size);
    *last = w->next;
    cached--;
    free(w);
  }
}

static void cut(void) {
  state = CUT;
  cut_at = unflushed = in_flight = torn = 0;
  for (struct write *w = cache; w; w = w->next) {
    double chance = (double[]){0, 0.5, 0.9, 1}[lrand48() % 4];
    if (w->at < 2048) chance = chance > 0.5; // ext4 does not mount with half of its superblock
    size_t kept = 0;
    for (size_t i = 0; i < w->size; i += 512) {
      if (drand48() >= chance) continue;
      memcpy(durable + w->at + i, w->bytes + i, 512);
      kept += 512;
    }
    unflushed++;
    in_flight += !w->ended;
    torn += kept && kept < w->size;
  }
}

// Waits for up to five cached writes, and for one fewer after every 50 ms.
static void cut_soon(long seed) {
  srand48(seed);
  cut_at = 1 + lrand48() % 5;
  for (int i = 1; i <= 30 && state == ON; i++) {
    sleep_unlocked(10000);
    if (i % 5 == 0 && cut_at > 1) cut_at--;
  }
  if (state == ON) cut();
}

static void run_command(const char *text) {
  sscanf(text, "latency %d", &latency_us);
  if (!strcmp(text, "lie")) lie = 0.05;
  if (!strncmp(text, "cut ", 4)) cut_soon(atol(text + 4));
  if (!strcmp(text, "drain")) state = DRAINING;
  if (!strcmp(text, "on")) {
    settle(now(), 0);
    state = ON;
  }
  pthread_cond_broadcast(&changed);
}

static int on_write(const char *path, const char *from, size_t size, off_t at, struct fuse_file_info *file) {
  if (at + (off_t)size > SIZE) return -ENOSPC;
  pthread_mutex_lock(&lock);
  if (!strcmp(path, "/disk")) {
    struct write *w = malloc(sizeof *w + size);
    *w = (struct write){.at = at, .size = size};
    memcpy(w->bytes, from, size);
    memcpy(visible + at, from, size);
    *last = w;
    last = &w->next;
    if (++cached >= cut_at && cut_at) cut();
    take_time(1);
    w->ended = now();
  } else {
    char text[64] = {0};
    memcpy(text, from, size < 63 ? size : 63);
    run_command(text);
  }
  pthread_mutex_unlock(&lock);
  return size;
}

static int on_fsync(const char *path, int only_data, struct fuse_file_info *file) {
  pthread_mutex_lock(&lock);
  double began = now();
  take_time(0.1);
  if (state == ON) settle(began - lie, 1);
  pthread_mutex_unlock(&lock);
  return 0;
}

static int on_read(const char *path, char *into, size_t size, off_t at, struct fuse_file_info *file) {
  if (strcmp(path, "/disk")) return at ? 0 : snprintf(into, size, "%d %d %d", unflushed, in_flight, torn);
  if (at + (off_t)size > SIZE) return 0;
  memcpy(into, visible + at, size);
  return size;
}

static int on_open(const char *path, struct fuse_file_info *file) {
  file->direct_io = strcmp(path, "/disk") != 0;
  return 0;
}

static int on_getattr(const char *path, struct stat *s, struct fuse_file_info *file) {
  *s = (struct stat){.st_mode = strcmp(path, "/") ? S_IFREG | 0600 : S_IFDIR | 0700, .st_nlink = 1, .st_size = strcmp(path, "/disk") ? 0 : SIZE};
  return 0;
}

static void *on_init(struct fuse_conn_info *connection, struct fuse_config *config) {
  connection->max_background = connection->congestion_threshold = 64;
  return NULL;
}

int main(int count, char **arguments) {
  if (count != 2) errx(2, "usage: device MOUNT");
  visible = mmap(NULL, 2 * SIZE, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
  if (visible == MAP_FAILED) err(1, "mmap");
  durable = visible + SIZE;
  struct fuse_operations operations = {.getattr = on_getattr, .open = on_open, .read = on_read, .write = on_write, .fsync = on_fsync, .init = on_init};
  char *options[] = {arguments[0], "-f", "-o", "max_threads=128", arguments[1]};
  return fuse_main(5, options, &operations, NULL);
}
