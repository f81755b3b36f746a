import { afterAll, expect, test } from "bun:test";
import { closeSync, mkdtempSync, openSync, rmSync } from "node:fs";
import { constants, tmpdir } from "node:os";
import { join } from "node:path";
import type { DiskError } from "../../../../src/base/server-error.ts";
import { BunDiskFile } from "../../../../src/host/disk/bun-disk-file.ts";
import { alignedBytes } from "../../../../src/host/disk/direct-writes.ts";
import {
  KernelSyncs,
  openSyncQueue,
  type SyncQueue,
} from "../../../../src/host/disk/kernel-syncs.ts";
import { LoneClient } from "../../../../src/host/disk/lone-client.ts";
import { OpenLimit } from "../../../../src/host/open-limit.ts";

const directory = mkdtempSync(join(tmpdir(), "midge-kernel-syncs-"));
afterAll(() => rmSync(directory, { recursive: true }));

const nextTurn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

/** A queue whose syncs stall until the test ends them. */
class StalledQueue implements SyncQueue {
  readonly signals: ReadableStream<Uint8Array>;
  readonly running: number[] = [];
  isRejecting = false;
  /** The number of calls that would have blocked the event loop. */
  waits = 0;
  readonly #ended: [id: number, errno: number][] = [];
  #controller: ReadableStreamDefaultController<Uint8Array> | undefined;

  constructor() {
    this.signals = new ReadableStream({
      start: (controller) => {
        this.#controller = controller;
      },
    });
  }

  submit(_descriptor: number, id: number): boolean {
    return !this.isRejecting && this.running.push(id) > 0;
  }

  collect(shouldWait: boolean, onEnded: (id: number, errno: number) => void): void {
    if (shouldWait) {
      this.waits++;
      this.#ended.push([this.running.shift() ?? -1, 0]);
    }
    for (const [id, errno] of this.#ended.splice(0)) {
      onEnded(id, errno);
    }
  }

  signal(): void {
    this.#controller?.enqueue(new Uint8Array(8));
  }

  end(index: number, errno = 0): Promise<void> {
    this.#ended.push([this.running.splice(index, 1)[0] ?? -1, errno]);
    this.signal();
    return nextTurn();
  }

  breakSignals(): void {
    this.#controller?.error(new Error("broken"));
  }
}

async function stage(): Promise<{ queue: StalledQueue; syncs: KernelSyncs }> {
  const queue = new StalledQueue();
  const syncs = new KernelSyncs(() => queue);
  expect(syncs.start(1, () => undefined)).toBe(false);
  await nextTurn();
  await nextTurn();
  return { queue, syncs };
}

function fileOf(name: string, syncs: KernelSyncs): BunDiskFile {
  return new BunDiskFile(join(directory, name), "create", new OpenLimit(256), syncs);
}

function synced(file: BunDiskFile): Promise<DiskError | null> {
  return new Promise((resolve) => file.sync(resolve));
}

test("a stalled sync delays neither the event loop nor a later sync", async () => {
  const { queue, syncs } = await stage();
  const results: string[] = [];
  syncs.start(1, (errno) => results.push(`stalled ${errno}`));
  syncs.start(2, (errno) => results.push(`quick ${errno}`));
  queue.signal();
  await nextTurn();
  expect(results).toEqual([]);
  await queue.end(1);
  expect(results).toEqual(["quick 0"]);
  await queue.end(0);
  expect(results).toEqual(["quick 0", "stalled 0"]);
  expect(queue.waits).toBe(0);
});

test("a failed sync reports the kernel's error", async () => {
  const { queue, syncs } = await stage();
  using file = fileOf("failing", syncs);
  const result = synced(file);
  await queue.end(0, constants.errno.ENOSPC);
  expect((await result)?.code).toBe("ENOSPC");
});

function allocatedFile(name: string, syncs: KernelSyncs): BunDiskFile {
  const file = new BunDiskFile(
    join(directory, name),
    "create",
    new OpenLimit(256),
    syncs,
    new LoneClient(),
  );
  file.writeAll([new Uint8Array(4096)], 0);
  file.syncNow();
  return file;
}

function hasDirectWrites(): boolean {
  using file = allocatedFile("probed", new KernelSyncs(() => null));
  return file.canOverwrite() === true;
}

test.skipIf(!hasDirectWrites())(
  "a failed direct write is reported, and a refused one is written and synced instead",
  async () => {
    const { queue, syncs } = await stage();
    using file = allocatedFile("direct", syncs);
    expect(file.canOverwrite()).toBe(true);
    const results: unknown[] = [];
    for (const errno of [constants.errno.EIO, constants.errno.EINVAL]) {
      file.overwrite(alignedBytes(4096).fill(7), 4096, 0, (failure) =>
        results.push(failure?.code ?? null),
      );
      await queue.end(0, errno);
    }
    expect(results).toEqual(["EIO"]);
    await queue.end(0);
    expect([results, file.canOverwrite()]).toEqual([["EIO", null], false]);
    expect(await Bun.file(file.path).bytes()).toEqual(new Uint8Array(4096).fill(7));
  },
);

test("the thread pool takes large syncs, rejected ones, and those beyond the queue's size", async () => {
  const { queue, syncs } = await stage();
  using file = fileOf("pooled", syncs);
  file.writeAll([new Uint8Array(1 << 20)], 0);
  expect(await synced(file)).toBeNull();
  queue.isRejecting = true;
  expect(await synced(file)).toBeNull();
  queue.isRejecting = false;
  expect(queue.running).toEqual([]);
  const started = Array.from({ length: 100 }, () => syncs.start(1, () => undefined));
  expect(started).toContain(false);
  expect(new Set(queue.running).size).toBe(started.indexOf(false));
  expect(await synced(file)).toBeNull();
  while (queue.running.length > 0) {
    await queue.end(0);
  }
});

test("the thread pool takes all syncs where there is no queue", async () => {
  using file = fileOf("portable", new KernelSyncs(() => null));
  expect([await synced(file), await synced(file)]).toEqual([null, null]);
});

test("a lone client's sync ends in the same turn, after the caller has returned", async () => {
  const { queue, syncs } = await stage();
  const lone = new LoneClient();
  lone.onSyncStarted = () => true;
  using file = new BunDiskFile(join(directory, "lone"), "create", new OpenLimit(256), syncs, lone);
  const results: (DiskError | null)[] = [];
  file.sync((failure) => results.push(failure));
  expect(results).toEqual([]);
  await Promise.resolve();
  expect([results, queue.running]).toEqual([[null], []]);
});

test("running syncs still end if the signals fail", async () => {
  const { queue, syncs } = await stage();
  const result = new Promise((resolve) => syncs.start(1, resolve));
  queue.breakSignals();
  expect(await result).toBe(0);
  expect(syncs.start(1, () => undefined)).toBe(false);
});

const realQueue = openSyncQueue();

test.skipIf(realQueue === null)("Linux syncs a file and rejects a closed one", async () => {
  const syncs = new KernelSyncs(() => realQueue);
  const descriptor = openSync(join(directory, "real"), "w");
  const { promise, resolve } = Promise.withResolvers<number>();
  while (!syncs.start(descriptor, resolve)) {
    await nextTurn();
  }
  expect(await promise).toBe(0);
  closeSync(descriptor);
  expect(syncs.start(-1, resolve)).toBe(false);
});

test.skipIf(realQueue === null)("a process waits for its syncs, and exits after them", async () => {
  const source = join(import.meta.dir, "../../../../src/host/disk/kernel-syncs.ts");
  const program = `
    const { kernelSyncs } = require(${JSON.stringify(source)});
    const descriptor = require("node:fs").openSync(${JSON.stringify(join(directory, "child"))}, "w");
    const sync = (then) => kernelSyncs.start(descriptor, then) || setImmediate(sync, then);
    sync(() => setTimeout(sync, 100, console.log));`;
  const child = Bun.spawn([process.execPath, "-e", program], { stdout: "pipe" });
  expect([await child.stdout.text(), await child.exited]).toEqual(["0\n", 0]);
});
