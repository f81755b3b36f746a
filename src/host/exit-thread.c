// Runs a thread that has no sockets and exits after all others, so that it is the one that releases the process's memory (decision 0090).
// It is written in C because the thread must give up all descriptors, which the event loop of a worker needs.

enum {
  // With fewer watches, the kernel often releases them at once.
  watchCount = 256,
  // The time that the reader gets to enter `read`. If it is late, the attempt is repeated.
  readerStartMicros = 20000,
};

// These values are the same on x64 and arm64.
enum { SYS_close_range = 436, CLOSE_RANGE_UNSHARE = 2, SIG_BLOCK = 0, PR_SET_NAME = 15, IN_MOVE_SELF = 0x800, EBADF = 9 };

// The machine may have no headers and no library to link with, so `startExitThread` looks these up.
static long (*syscall)(long, ...);
static int (*prctl)(int, ...);
static int (*snprintf)(char *, unsigned long, const char *, ...);
static int *(*__errno_location)(void);
static int (*sigfillset)(void *);
static int (*pthread_sigmask)(int, void *, void *);
static int (*pthread_create)(unsigned long *, void *, void *(*)(void *), void *);
static int (*pthread_join)(unsigned long, void **);
static int (*memfd_create)(const char *, unsigned);
static int (*inotify_init1)(int);
static int (*inotify_add_watch)(int, const char *, unsigned);
static long (*read)(int, void *, unsigned long);
static int (*close)(int);
static int (*usleep)(unsigned);

// No event ever arrives. Returns the errno value, which is EBADF when the call is restarted after SIGSTOP or under a debugger.
static void *readForever(void *inotify) {
  char event[64];
  return (void *)(long)(read((int)(long)inotify, event, sizeof event) < 0 ? *__errno_location() : 0);
}

// Adds watches for anonymous files, as far as the system's limits allow.
static void addWatches(int inotify) {
  for (int count = 0; count < watchCount; count++) {
    char path[48];
    snprintf(path, sizeof path, "/proc/thread-self/fd/%d", memfd_create("midge-exit", 0));
    if (inotify_add_watch(inotify, path, IN_MOVE_SELF) < 0) {
      return;
    }
  }
}

// Leaves a reader with the only reference to an inotify instance, and replaces it whenever it has been interrupted.
static void *superviseReader(void *unused) {
  // The runtime's signal handlers use descriptors.
  unsigned long signals[16];
  sigfillset(signals);
  pthread_sigmask(SIG_BLOCK, signals, 0);
  prctl(PR_SET_NAME, "midge-exit");
  void *failure;
  do {
    // This gives the thread a separate, empty descriptor table, which the reader shares.
    if (syscall(SYS_close_range, 0L, 0xffffffffL, (long)CLOSE_RANGE_UNSHARE) != 0) {
      return 0;
    }
    unsigned long reader;
    int inotify = inotify_init1(0);
    if (inotify < 0 || pthread_create(&reader, 0, readForever, (void *)(long)inotify) != 0) {
      return 0;
    }
    addWatches(inotify);
    usleep(readerStartMicros);
    close(inotify);
    pthread_join(reader, &failure);
  } while ((long)failure == EBADF);
  return 0;
}

#define FIND(name) (name = dlsym(0, #name))

void startExitThread(void *(*dlsym)(void *, const char *)) {
  unsigned long supervisor;
  if (FIND(syscall) && FIND(prctl) && FIND(snprintf) && FIND(__errno_location) && FIND(sigfillset) && FIND(pthread_sigmask) &&
      FIND(pthread_create) && FIND(pthread_join) && FIND(memfd_create) && FIND(inotify_init1) && FIND(inotify_add_watch) &&
      FIND(read) && FIND(close) && FIND(usleep)) {
    pthread_create(&supervisor, 0, superviseReader, 0);
  }
}
