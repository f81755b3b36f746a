// Makes the background calls of node:fs that read or change files. They use the runtime's pool if
// it has threads to spare, and otherwise threads that do nothing else, which cost more memory
// (decision 0089).

import { ptr } from "bun:ffi";
import fs from "node:fs";
import { constants } from "node:os";
import { errnoFunction, libraryName } from "../c-library.ts";
import { hasFreeDescriptor } from "../open-limit.ts";
import { poolHasStorageThreads } from "../shared-pool.ts";
import { noFullSync } from "../system/macos.ts";
import { system } from "../system/system.ts";
import { errnoName, systemError } from "./disk-failure.ts";
import { syncBlocking, syncsReachDisk } from "./file-sync.ts";

/** The threads for disk I/O outside the runtime's pool. */
const maxDiskThreads = 8;
/**
 * Another thread starts when a call has waited this long, which is more than a thread needs to
 * start.
 */
const maxQueueMillis = 20;

type Transfer = (
  descriptor: number,
  bytes: Uint8Array,
  start: number,
  length: number,
  position: number,
) => number;

export type VolumeStats = Pick<fs.StatsFs, "type" | "bsize" | "blocks" | "bfree" | "bavail">;

interface Calls {
  open: (path: string, flags: string) => number;
  close: (descriptor: number) => void;
  read: Transfer;
  write: Transfer;
  fsync: (descriptor: number) => void;
  fdatasync: (descriptor: number) => void;
  stat: (path: string) => Pick<fs.Stats, "size" | "mode" | "dev" | "blocks">;
  statfs: (path: string) => VolumeStats;
  readdir: (path: string, options: { readonly recursive: true }) => readonly string[];
  rm: (path: string, options: fs.RmOptions) => void;
}

interface Job {
  readonly name: keyof Calls;
  /** Also keeps a buffer alive while a thread uses its address. */
  readonly values: readonly unknown[];
  readonly onDone: (cause: unknown, result: never) => void;
}

/**
 * The source of a disk thread, whose first message reports that it is ready. A buffer is passed by
 * address, because a copy would lose the alignment of a direct write.
 */
const threadSource = `
  import { dlopen, read, toArrayBuffer } from "bun:ffi";
  const fs = require("node:fs");
  const decode = (value) => value?.address ? new Uint8Array(toArrayBuffer(value.address, 0, value.length)) : value;
  const fields = { stat: ["size", "mode", "dev", "blocks"], statfs: ["type", "bsize", "frsize", "blocks", "bfree", "bavail"] };
  let library, errnoAddress;
  const tryFullSync = (descriptor, command) => {
    library ??= dlopen("${libraryName}", {
      fcntl: { args: ["i32", "i32"], returns: "i32" },
      ${errnoFunction}: { args: [], returns: "ptr" },
    }).symbols;
    errnoAddress ??= library.${errnoFunction}();
    while (library.fcntl(descriptor, command) === -1) {
      const code = read.i32(errnoAddress, 0);
      if ([${noFullSync}].includes(code)) return false;
      if (code !== ${constants.errno.EINTR}) throw { code };
    }
    return true;
  };
  self.onmessage = ({ data: [name, values, fullSyncCommand] }) => {
    try {
      if (fullSyncCommand !== null && tryFullSync(values[0], fullSyncCommand)) {
        return postMessage([null]);
      }
      const result = fs[name + "Sync"](...values.map(decode));
      postMessage([null, name in fields ? Object.fromEntries(fields[name].map((key) => [key, result[key]])) : result]);
    } catch ({ code = "EIO" }) {
      postMessage([code]);
    }
  };
  postMessage([]);`;

class DiskThreads {
  /** Bounded by the callers, each of which waits for its call. */
  readonly #waiting: { readonly job: Job; readonly sinceMillis: number }[] = [];
  /** The threads that are ready, with their running calls. */
  readonly #threads: Map<Worker, Job | null> = new Map();
  #state: "steady" | "starting" | "failed" = "steady";
  #timer: ReturnType<typeof setTimeout> | undefined;

  add(job: Job): void {
    this.#waiting.push({ job, sinceMillis: performance.now() });
    this.#dispatch();
  }

  #dispatch(): void {
    for (const [thread, running] of this.#threads) {
      const job = running === null ? this.#waiting.shift()?.job : undefined;
      if (job !== undefined) {
        this.#threads.set(thread, job);
        thread.ref();
        thread.postMessage([job.name, job.values.map(encode), fullSyncCommandOf(job)]);
      }
    }
    clearTimeout(this.#timer);
    const [oldest] = this.#waiting;
    if (
      oldest === undefined ||
      this.#state === "starting" ||
      this.#threads.size >= maxDiskThreads
    ) {
      return;
    }
    const leftMillis = oldest.sinceMillis + maxQueueMillis - performance.now();
    if (leftMillis > 0 && this.#threads.size > 0) {
      this.#timer = setTimeout(() => this.#dispatch(), leftMillis);
    } else if (!this.#startThread() && this.#threads.size === 0) {
      for (const { job } of this.#waiting.splice(0)) {
        runWithoutThread(job);
      }
    }
  }

  /**
   * Returns false if a limit of the process does not allow another thread. Each has an event loop,
   * which needs descriptors.
   */
  #startThread(): boolean {
    if (this.#state === "failed" || !hasFreeDescriptor()) {
      return false;
    }
    try {
      const source = new Blob([threadSource], { type: "text/javascript" });
      const thread = new Worker(URL.createObjectURL(source), { smol: true });
      thread.onmessage = ({ data: [code, result] }): void => this.#onReply(thread, code, result);
      thread.onerror = (): void => this.#onLost(thread);
      this.#state = "starting";
    } catch {
      this.#state = "failed";
    }
    return this.#state === "starting";
  }

  #onReply(thread: Worker, code: string | number | null, result: unknown): void {
    const job = this.#threads.get(thread);
    if (job === undefined) {
      this.#state = "steady";
    }
    this.#threads.set(thread, null);
    thread.unref();
    this.#dispatch();
    const name = typeof code === "number" ? errnoName(code) : code;
    job?.onDone(name === null ? null : systemError(name), result as never);
  }

  /**
   * The running call is not repeated, because a second sync would not report the failure of the
   * first.
   */
  #onLost(thread: Worker): void {
    const job = this.#threads.get(thread);
    this.#threads.delete(thread);
    this.#state = "failed";
    this.#dispatch();
    job?.onDone(systemError("EIO"), undefined as never);
  }
}

function encode(value: unknown): unknown {
  return value instanceof Uint8Array ? { address: ptr(value), length: value.length } : value;
}

/** The runtime's pool cannot run a job that has such a command. */
function fullSyncCommandOf({ name }: Job): number | null {
  const isSync = name === "fsync" || name === "fdatasync";
  return isSync && syncsReachDisk() ? system.fullSyncCommand : null;
}

function runWithoutThread(job: Job): void {
  if (fullSyncCommandOf(job) === null) {
    runInPool(job);
    return;
  }
  let failure: unknown = null;
  try {
    syncBlocking("fsync", Number(job.values[0]));
  } catch (cause) {
    failure = cause;
  }
  setImmediate(job.onDone, failure, undefined as never);
}

function runInPool({ name, values, onDone }: Job): void {
  Reflect.apply(fs[name], fs, [...values, onDone]);
}

/** All servers of a process share the threads. */
const threads: DiskThreads = new DiskThreads();

/** `onDone` is called in a later turn, with the system error or the result. */
export function startFileCall<Name extends keyof Calls>(
  name: Name,
  values: Parameters<Calls[Name]>,
  onDone: (cause: unknown, result: ReturnType<Calls[Name]>) => void,
): void {
  const job = { name, values, onDone };
  if (poolHasStorageThreads() && fullSyncCommandOf(job) === null) {
    runInPool(job);
  } else {
    threads.add(job);
  }
}

/** Rejects with the system error. */
export function fileCall<Name extends keyof Calls>(
  name: Name,
  ...values: Parameters<Calls[Name]>
): Promise<ReturnType<Calls[Name]>> {
  return new Promise((resolve, reject) =>
    startFileCall(name, values, (cause, result) => (cause ? reject(cause) : resolve(result))),
  );
}
