// Tests that the queued disk behaves like any other, wherever a stall begins and ends, and that
// stores confirm nothing during one.

import { afterAll, describe, expect, test } from "bun:test";
import { mkdtempSync, readdirSync, rmSync, statSync } from "node:fs";
import { constants, tmpdir } from "node:os";
import { join } from "node:path";
import { required } from "../../../src/base/assert.ts";
import { failureOf } from "../../../src/base/server-error.ts";
import { BunHost } from "../../../src/host/bun-host.ts";
import {
  type CallRunner,
  openCallThread,
  type SystemCall,
} from "../../../src/host/disk/call-thread.ts";
import { ChangeQueue } from "../../../src/host/disk/change-queue.ts";
import { FileRemoval } from "../../../src/host/disk/file-removal.ts";
import { QueuedDisk } from "../../../src/host/disk/queued-disk.ts";
import { OpenLimit } from "../../../src/host/open-limit.ts";
import { openFileStores } from "../../../src/jetstream/store/file/file-stores.ts";
import { MemoryStores } from "../../../src/jetstream/store/memory/memory-stores.ts";
import type { Disk, DiskFile } from "../../../src/ports/disk.ts";
import { SimulatedRandom } from "../../simulation/host/simulated-random.ts";
import { seeds } from "../../support/seeds.ts";
import { diskContract, fileContract } from "./disk-contract.ts";

const host = new BunHost();
const root = mkdtempSync(join(tmpdir(), "midge-queued-"));
const newDirectory = (): string => mkdtempSync(join(root, "d"));
const thread = openCallThread();
const turn = (): Promise<unknown> => new Promise(setImmediate);

/** Makes the calls itself, and reports them as running while `isStalled` returns true. */
class StalledCalls implements CallRunner {
  isStalled = (): boolean => false;
  /** Whether a call takes effect before it stalls. */
  isEarly = (): boolean => false;
  readonly mayHaveJournal = (): boolean => true;
  failing: SystemCall[0] | null = null;
  code: "ENOSPC" | "EDQUOT" = "ENOSPC";
  #result = (): number => 0;
  #tick = 0;

  runHere(call: SystemCall): number {
    return call[0] === this.failing
      ? -constants.errno[this.code]
      : required(thread, "no thread").runHere(call);
  }

  start(call: SystemCall): void {
    const early = this.isEarly() ? this.runHere(call) : null;
    this.#result = (): number => early ?? this.runHere(call);
  }

  resultWithin(): number | null {
    return this.isStalled() ? null : this.#result();
  }

  fileTimeTick(): number {
    return ++this.#tick;
  }

  [Symbol.dispose](): void {
    // There is no thread to stop.
  }
}

/** Its clock runs so fast that only the first calls after a sync skip the runner. */
function queuedDisk(runner: CallRunner, limit = new OpenLimit()): QueuedDisk {
  let readings = 0;
  const queue = new ChangeQueue(runner, () => 2 * readings++);
  queue.start();
  return new QueuedDisk(host.disk, queue, limit, new FileRemoval(1024));
}

/**
 * Makes random changes and reads. Returns their results, and the final contents of the directory.
 */
function exercise(disk: Disk, seed: number, between: () => void): unknown[] {
  const random = new SimulatedRandom(seed);
  const top = newDirectory();
  const directory = (): string => `${top}/d${random.below(3)}`;
  const path = (): string => `${directory()}/f${random.below(2)}`;
  const files: DiskFile[] = [];
  const file = (): DiskFile | undefined => files[random.below(files.length || 1)];
  const bytes = new Uint8Array(20);
  const actions: (() => unknown)[] = [
    () => disk.makeDirectory(directory()),
    () =>
      disk.rename(directory(), random.below(4) === 0 ? `${top}/g${random.below(9)}` : `${top}/e`),
    () => disk.rename(`${top}/e`, directory()),
    () => disk.rename(`${directory()}/f0`, `${directory()}/f1`),
    () => disk.remove(path()),
    () => files.push(disk.openFile(path(), "create")),
    () => files.push(disk.openFile(path(), "update")),
    () => files.splice(random.below(3), 1)[0]?.[Symbol.dispose](),
    () => file()?.write(bytes.fill(random.below(256)), 1, 9, random.below(40)),
    () => file()?.writeAll([random.bytes(3), random.bytes(0), random.bytes(8)], random.below(40)),
    () => file()?.truncate(random.below(40)),
    () => [file()?.read(bytes, 2, 15, random.below(40)), bytes.toHex(), file()?.size()],
    () => disk.readBytes(path()).toHex(),
    () => [disk.exists(path()), disk.isDirectory(directory()), disk.list(top)],
    () => [disk.list(directory()), disk.size(path())],
  ];
  const results: unknown[] = [];
  for (let step = 0; step < 400; step++) {
    results.push(failureOf(() => results.push(actions[random.below(actions.length)]?.()))?.code);
    between();
  }
  for (const open of files) {
    open[Symbol.dispose]();
  }
  disk.queue?.close();
  const names = readdirSync(top, { recursive: true, encoding: "utf8" }).sort();
  return [
    ...results,
    ...names.map((name) => [name, name.includes("/") && host.disk.readBytes(join(top, name))]),
  ];
}

afterAll(() => rmSync(root, { recursive: true, force: true }));

describe.skipIf(thread === null)("with a thread", () => {
  const disk = queuedDisk(thread ?? new StalledCalls());
  const directory = newDirectory();
  afterAll(() => disk.queue.close());
  diskContract("a queued disk", disk, () => directory);
  fileContract("files of a queued disk", disk, () => directory);

  test("a call that blocks in the kernel returns, and later writes and syncs follow it", async () => {
    const word = new Uint8Array(new ArrayBuffer(4));
    const [path, text] = [`${directory}/late`, "0123456".repeat(200_000)];
    disk.queue.call(["futex", word, 0, 0], () => undefined);
    disk.writeText(path, text);
    using file = disk.openFile(path, "update");
    const synced = new Promise((resolve) => file.sync(resolve));
    await turn();
    expect([host.disk.exists(path), disk.readText(path) === text]).toEqual([false, true]);
    thread?.runHere(["futex", word.fill(1), 1, 1]);
    expect([await synced, host.disk.readText(path) === text]).toEqual([null, true]);
  });
});

describe.skipIf(thread === null)("during a stall", () => {
  test.each(seeds(20))("results are those of a plain disk, seed %d", (seed) => {
    const [calls, random] = [new StalledCalls(), new SimulatedRandom(seed + 1000)];
    const disk = queuedDisk(calls);
    calls.isStalled = (): boolean => random.below(3) === 0;
    calls.isEarly = (): boolean => random.below(2) === 0;
    const advance = (): void => disk.queue.waitWhile(() => random.below(10) < seed % 6);
    expect(exercise(disk, seed, advance)).toEqual(exercise(host.disk, seed, () => undefined));
  });

  test("a failed write cancels the rename after it, and fails syncs and reads", async () => {
    const calls = new StalledCalls();
    const [disk, path] = [queuedDisk(calls), `${newDirectory()}/state`];
    disk.writeText(path, "old");
    using file = disk.openFile(`${path}.tmp`, "create");
    calls.isStalled = (): boolean => true;
    file.writeAll([Buffer.from("new")], 0);
    disk.rename(file.path, path);
    const synced = new Promise((resolve) => file.sync(resolve));
    calls.failing = "pwrite64";
    calls.isStalled = (): boolean => false;
    expect(await synced).toMatchObject({ code: "ENOSPC" });
    expect(host.disk.readText(path)).toBe("old");
    expect(() => file.read(new Uint8Array(3), 0, 3, 0)).toThrow("no space left");
  });

  test("a queued write that finds the volume full is repeated after space was freed", async () => {
    const calls = new StalledCalls();
    const [disk, path] = [queuedDisk(calls), `${newDirectory()}/state`];
    using file = disk.openFile(path, "create");
    calls.isStalled = (): boolean => true;
    file.writeAll([Buffer.from("new")], 0);
    calls.failing = "pwrite64";
    disk.queue.freeSpace = (attempt, isQuota): boolean => {
      expect(isQuota).toBe(attempt > 0);
      calls.code = "EDQUOT";
      calls.failing = attempt < 2 ? "pwrite64" : null;
      return true;
    };
    calls.isStalled = (): boolean => false;
    expect(await new Promise((resolve) => file.sync(resolve))).toBeNull();
    expect(host.disk.readText(path)).toBe("new");
  });

  test("a new handle does not report that the file system refuses direct writes", () => {
    const calls = new StalledCalls();
    const [disk, path] = [queuedDisk(calls), `${newDirectory()}/log`];
    disk.writeText(path, "x".repeat(4096));
    calls.isStalled = (): boolean => true;
    disk.writeText(`${path}.other`, "stalls");
    using file = disk.openFile(path, "update");
    expect(file.canOverwrite()).toBeNull();
    calls.isStalled = (): boolean => false;
    disk.queue.close();
    expect(file.canOverwrite()).toBeBoolean();
  });

  test("only the owner can enter new directories, with or without the queue", () => {
    const queued = queuedDisk(new StalledCalls());
    const paths = [queued, host.disk].flatMap((disk) => {
      const store = `${newDirectory()}/jetstream`;
      disk.makeDirectory(`${store}/ACME`);
      return [store, `${store}/ACME`];
    });
    queued.queue.close();
    expect(paths.map((path) => statSync(path).mode & 0o777)).toEqual(paths.map(() => 0o700));
  });

  test("a name that is too long is rejected at once, and fails no other change", () => {
    const calls = new StalledCalls();
    const [disk, path] = [queuedDisk(calls), `${newDirectory()}/streams`];
    calls.isStalled = (): boolean => true;
    expect(() => disk.makeDirectory(`${path}/${"é".repeat(128)}`)).toThrow("ENAMETOOLONG");
    disk.makeDirectory(`${path}/${"x".repeat(255)}`);
    calls.isStalled = (): boolean => false;
    disk.queue.close();
    expect([disk.queue.failure, readdirSync(path)]).toEqual([null, ["x".repeat(255)]]);
  });

  test.each([null, "mkdirat"] as const)(
    "a queued creation occupies a descriptor (failing call: %p)",
    (failing) => {
      const calls = new StalledCalls();
      const [disk, path] = [queuedDisk(calls), `${newDirectory()}/streams`];
      const placeholders = (): number =>
        readdirSync("/proc/self/fd").filter((name) =>
          statSync(`/proc/self/fd/${name}`, { throwIfNoEntry: false })?.isCharacterDevice(),
        ).length;
      const before = placeholders();
      calls.failing = failing;
      calls.isStalled = (): boolean => true;
      disk.makeDirectory(path);
      for (const name of ["a", "b", "c"]) {
        disk.writeText(`${path}/${name}`, name);
      }
      const during = placeholders();
      calls.isStalled = (): boolean => false;
      disk.queue.close();
      expect([during, placeholders()]).toEqual([before + 3, before]);
    },
  );

  test("without a free descriptor, a creation reports its error at once", () => {
    const calls = new StalledCalls();
    const disk = queuedDisk(calls, Object.assign(new OpenLimit(), { hasFree: () => false }));
    calls.isStalled = (): boolean => true;
    calls.failing = "openat";
    expect(() => disk.openFile(`${newDirectory()}/new`, "create")).toThrow("no space left");
    expect([disk.queue.isStalled, disk.queue.failure]).toEqual([false, null]);
  });

  test("the caller waits once the queue is full", () => {
    const calls = new StalledCalls();
    const disk = queuedDisk(calls);
    using file = disk.openFile(`${newDirectory()}/full`, "create");
    let waits = 0;
    calls.isStalled = (): boolean => ++waits === 1;
    const part = new Uint8Array(1 << 20);
    for (let count = 0; count <= 64; count++) {
      file.writeAll([part], 0);
      expect(host.disk.size(file.path) > 0).toBe(count >= 63);
    }
    disk.queue.close();
  });

  test("stores whose queue has failed can be closed, and opened again with a new one", async () => {
    const [calls, directory] = [new StalledCalls(), newDirectory()];
    const wake = (): void => host.timers.endOfTurn(() => stores.commitTurn());
    const open = (disk: Disk) =>
      openFileStores({
        ...host,
        checksumModule: host.checksumModule,
        disk,
        directory,
        syncIntervalMillis: 0,
        sealers: null,
        memory: new MemoryStores({ wake }),
        wake,
      });
    const create = (stream: string): Promise<string | null> =>
      new Promise((done) =>
        stores.describeStream({ account: "A", stream }, Uint8Array.of(1), done),
      );
    const full = queuedDisk(calls);
    let stores = open(full);
    expect(await create("A")).toBeNull();
    calls.isStalled = (): boolean => true;
    full.queue.call(["close", -1], () => undefined);
    full.writeText(`${newDirectory()}/late`, "x");
    calls.failing = "pwrite64";
    calls.isStalled = (): boolean => false;
    expect(await create("B")).toContain("no space left");
    expect(full.queue.failure?.code).toBe("ENOSPC");
    await stores.close();
    full.queue.close();
    stores = open(queuedDisk(new StalledCalls()));
    expect(await create("C")).toBeNull();
    expect(stores.find().map(({ location }) => location.stream)).toEqual(["A", "C"]);
    await stores.close();
  });

  test("stores with a sync interval confirm a change only when the kernel has it", async () => {
    const calls = new StalledCalls();
    const wake = (): void => host.timers.endOfTurn(() => stores.commitTurn());
    const stores = openFileStores({
      ...host,
      checksumModule: host.checksumModule,
      disk: queuedDisk(calls),
      directory: newDirectory(),
      syncIntervalMillis: 3_600_000,
      sealers: null,
      memory: new MemoryStores({ wake }),
      wake,
    });
    const location = { account: "A", stream: "S" };
    const store = stores.openMessages(location, {
      storage: "file",
      compression: "none",
      isAsync: false,
      firstSequence: 0,
    });
    const journal = stores.openOrigins(location, "file");
    calls.isStalled = (): boolean => true;
    for (const next of [5, 9]) {
      store.skipTo(next);
      journal.append(Uint8Array.of(next));
      stores.commitTurn();
      await turn();
    }
    expect([store.durable, journal.durable]).toEqual([0, 0]);
    calls.isStalled = (): boolean => false;
    await new Promise((resolve) => {
      store.onDurable = (): unknown =>
        store.durable === 2 && journal.durable === 2 && resolve(null);
      journal.onDurable = store.onDurable;
    });
    await Promise.all([store.close(), journal.close()]);
    await stores.close();
  });
});
