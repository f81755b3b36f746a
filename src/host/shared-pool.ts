// Counts the threads of the runtime's pool that name lookups and password checks may occupy, so
// that disk I/O uses that pool only while it cannot have to wait for them (decision 0089).

/** Disk I/O leaves the runtime's pool unless this many of its threads are free of other work. */
const minStorageThreads = 64;

/** Without this variable the pool is small, and a program that embeds the server may fill it. */
const poolThreads: number = Number(process.env["UV_THREADPOOL_SIZE"] ?? 0);
/** The number of running jobs for each key. */
const jobs: Map<unknown, number> = new Map();

/**
 * Returns `job`, which may occupy a thread until it settles. Jobs with one key share a thread, as
 * the dials of one name do.
 */
export function occupyingThread<T>(job: Promise<T>, key: unknown = job): Promise<T> {
  const release = (): void => {
    const left = (jobs.get(key) ?? 0) - 1;
    if (left > 0) {
      jobs.set(key, left);
    } else {
      jobs.delete(key);
    }
  };
  jobs.set(key, (jobs.get(key) ?? 0) + 1);
  job.then(release, release);
  return job;
}

export function poolHasStorageThreads(): boolean {
  return poolThreads - jobs.size >= minStorageThreads;
}
