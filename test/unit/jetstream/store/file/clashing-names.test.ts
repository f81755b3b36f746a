// Tests that accounts, streams and consumers keep separate directories on a file system that
// ignores case and Unicode normalization, and that reserves the names which Windows reserves.

import { afterEach, beforeEach, expect, test } from "bun:test";
import { cpSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { utf8Text } from "../../../../../src/base/bytes.ts";
import { utf8Bytes } from "../../../../../src/base/text.ts";
import { BunHost } from "../../../../../src/host/bun-host.ts";
import { SilentLog } from "../../../../../src/host/logging/silent-log.ts";
import { openFileStores } from "../../../../../src/jetstream/store/file/file-stores.ts";
import { MemoryStores } from "../../../../../src/jetstream/store/memory/memory-stores.ts";
import type { Stores } from "../../../../../src/jetstream/store/stores.ts";
import type { Disk } from "../../../../../src/ports/disk.ts";
import { AssetDirectories } from "../../../../../src/storage/asset-directories.ts";
import { SimulatedRandom } from "../../../../simulation/host/simulated-random.ts";

const host = new BunHost();
let root = "";
let directory = "";

beforeEach(() => {
  root = host.disk.absolute(mkdtempSync(join(tmpdir(), "midge-names-")));
  directory = `${root}/store`;
});
afterEach(() => rmSync(root, { recursive: true, force: true, maxRetries: 5 }));

/** Resolves each part of a path to the existing entry that matches it in any case. */
function foldedPath(path: string): string {
  let found = root;
  for (const part of path.slice(root.length + 1).split("/")) {
    expect(part).not.toMatch(/^con$|\.$/i);
    const entries = host.disk.isDirectory(found) ? readdirSync(found) : [];
    found += `/${entries.find((one) => one.toLowerCase() === part.toLowerCase()) ?? part}`;
  }
  return found;
}

const foldingDisk: Disk = new Proxy(host.disk, {
  get(disk, key) {
    const member = Reflect.get(disk, key);
    const fold = (value: unknown): unknown =>
      typeof value === "string" && value.startsWith(`${root}/`) ? foldedPath(value) : value;
    // A background removal would race with the copy that stands for a crash.
    if (key === "removeInBackground") {
      return () => undefined;
    }
    return typeof member === "function"
      ? (...values: unknown[]) => member.apply(disk, values.map(fold))
      : member;
  },
});

function open(disk: Disk = foldingDisk): Stores {
  const { clock, timers, random, checksumModule, compression } = host;
  const wake = (): void => undefined;
  const ports = {
    disk,
    clock,
    timers,
    random,
    checksumModule,
    compression,
    log: new SilentLog(),
    wake,
  };
  const memory = new MemoryStores({ wake });
  return openFileStores({ ...ports, directory, syncIntervalMillis: 0, sealers: null, memory });
}

/** Continues with a copy of the files of the running store, whose journal is then replayed. */
async function crash(stores: Stores): Promise<Stores> {
  const filter = (path: string): boolean => !path.includes(".gone-");
  cpSync(directory, `${directory}+`, { recursive: true, filter });
  directory += "+";
  await stores.close();
  return open();
}

/** `asset` is "account/stream" or "account/stream/consumer", and is also stored as its content. */
function create(stores: Stores, asset: string): Promise<string | null> {
  const [account = "", stream = "", consumer] = asset.split("/");
  return new Promise((resolve) =>
    consumer === undefined
      ? stores.describeStream({ account, stream }, utf8Bytes(asset), resolve)
      : stores.describeConsumer({ account, stream }, consumer, utf8Bytes(asset), resolve),
  );
}

function remove(stores: Stores, asset: string): Promise<string | null> {
  const [account = "", stream = "", consumer] = asset.split("/");
  return new Promise((resolve) =>
    consumer === undefined
      ? stores.removeStream({ account, stream }, resolve)
      : stores.removeConsumer({ account, stream }, consumer, resolve),
  );
}

function assetsOf(stores: Stores): Set<string> {
  const found = new Set<string>();
  const add = (asset: string, content: Uint8Array | null): void => {
    expect(content && utf8Text(content)).toBe(asset);
    found.add(asset);
  };
  for (const { location, description, consumers } of stores.find()) {
    add(`${location.account}/${location.stream}`, description);
    for (const consumer of consumers) {
      add(`${location.account}/${location.stream}/${consumer.name}`, consumer.description);
    }
  }
  return found;
}

test("random creations, deletions and crashes never affect an asset with a similar name", async () => {
  const random = new SimulatedRandom(1);
  let expected = new Set<string>();
  let stores = open();
  for (let step = 1; step <= 60; step++) {
    const stream = `${random.pick(["a", "A", "a."])}/${random.pick(["con", "CON", "s", "S"])}`;
    const asset = stream + (expected.has(stream) ? random.pick(["", "/c", "/C"]) : "");
    if (expected.has(asset)) {
      expect(await remove(stores, asset)).toBeNull();
      expected = new Set([...expected].filter((one) => !`${one}/`.startsWith(`${asset}/`)));
    } else {
      expect(await create(stores, asset)).toBeNull();
      expected.add(asset);
    }
    if (step % 20 === 0) {
      stores = await crash(stores);
      expect(assetsOf(stores)).toEqual(expected);
    }
  }
  await stores.close();
});

test("streams that are created in one turn stay separate, also on another file system", async () => {
  const assets = ["A/orders", "A/ORDERS", "A/Orders", "a/orders"];
  const stores = open();
  await Promise.all(assets.map((asset) => create(stores, asset)));
  await stores.close();
  expect(host.disk.list(`${directory}/A/streams`)).toEqual(["%_ORDERS_1", "%_Orders_2", "orders"]);
  const moved = open(host.disk);
  expect(assetsOf(moved)).toEqual(new Set(assets));
  await moved.close();
});

test("replaying a deletion spares a later stream whose name differs only in case", async () => {
  const stores = open();
  await create(stores, "A/orders");
  await create(stores, "A/orders/c");
  await remove(stores, "A/orders/c");
  await remove(stores, "A/orders");
  await create(stores, "A/ORDERS");
  await create(stores, "A/ORDERS/c");
  expect(host.disk.list(`${directory}/A/streams`)).toContain("ORDERS");
  const recovered = await crash(stores);
  expect(assetsOf(recovered)).toEqual(new Set(["A/ORDERS", "A/ORDERS/c"]));
  await recovered.close();
});

test("a clashing name that is too long for an alternate directory is refused", async () => {
  const [first, second] = [`A/${"s".repeat(255)}`, `A/${"S".repeat(255)}`];
  const stores = open();
  expect(await create(stores, first)).toBeNull();
  expect(await create(stores, second)).toContain("choose a shorter name");
  expect(await remove(stores, second)).toBeNull();
  expect(assetsOf(stores)).toEqual(new Set([first]));
  await stores.close();
});

test("where case is respected, only names that differ in normalization get an alternate", () => {
  const directories = new AssetDirectories(host.disk, false, () => false);
  const entries = ["s", "S", "CON", "\u00e9", "e\u0301"].map((name) =>
    directories.pathOf(root, name).slice(root.length + 1),
  );
  expect(entries).toEqual(["s", "S", "CON", "\u00e9", "%_e\u0301_1"]);
});
