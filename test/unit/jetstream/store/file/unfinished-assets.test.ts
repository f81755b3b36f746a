// Tests that a crash while creating a stream or consumer leaves nothing that blocks a retry. An
// asset that lost its stored configuration in any other way must be kept and reported.

import { afterEach, beforeEach, expect, test } from "bun:test";
import {
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { BunClock, BunTimers } from "../../../../../src/host/bun-clock.ts";
import { BunRandom } from "../../../../../src/host/crypto/bun-random.ts";
import { BunDisk } from "../../../../../src/host/disk/bun-disk.ts";
import { SilentLog } from "../../../../../src/host/logging/silent-log.ts";
import { openFileStores } from "../../../../../src/jetstream/store/file/file-stores.ts";
import { MemoryStores } from "../../../../../src/jetstream/store/memory/memory-stores.ts";
import type { Stores } from "../../../../../src/jetstream/store/stores.ts";
import { compression } from "../../../../support/compression.ts";

const checksumModule: WebAssembly.Module = new WebAssembly.Module(
  readFileSync(join(import.meta.dir, "../../../../../wasm/checksum.wasm")),
);
const location = { account: "A", stream: "S" };
const description: Uint8Array = new TextEncoder().encode("{}");

let directory = "";

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "midge-unfinished-"));
});

afterEach(() => {
  rmSync(directory, { recursive: true });
});

function openStores(): Stores {
  return openFileStores({
    disk: new BunDisk(),
    clock: new BunClock(),
    timers: new BunTimers(),
    random: new BunRandom(),
    log: new SilentLog(),
    checksumModule,
    compression,
    directory,
    syncIntervalMillis: 0,
    sealers: null,
    wake: () => undefined,
    memory: new MemoryStores({ wake: () => undefined }),
  });
}

async function described(): Promise<void> {
  const stores = openStores();
  for (const name of ["", "c"]) {
    const done = Promise.withResolvers<string | null>();
    if (name === "") {
      stores.describeStream(location, description, done.resolve);
    } else {
      stores.describeConsumer(location, name, description, done.resolve);
    }
    expect(await done.promise).toBeNull();
  }
  await stores.close();
}

async function found(): Promise<string> {
  const stores = openStores();
  const told = stores.find().map((stream) => {
    const consumers = Array.from(
      stream.consumers,
      (one) => `${one.name} ${one.description === null ? "damaged" : "well"}`,
    );
    return [stream.description === null ? "damaged" : "well", ...consumers].join(", ");
  });
  await stores.close();
  return told.join("; ");
}

test("a stream whose configuration was never fully written does not exist", async () => {
  for (const entries of [[], ["meta.tmp"], ["key"], ["key", "meta.tmp"]]) {
    const stream = join(directory, "A", "streams", "S");
    mkdirSync(stream, { recursive: true });
    for (const entry of entries) {
      writeFileSync(join(stream, entry), "half");
    }
    expect(await found()).toBe("");
    expect(existsSync(stream)).toBe(false);
    await described();
    expect(await found()).toBe("well, c well");
    rmSync(join(directory, "A"), { recursive: true });
  }
});

test("a consumer whose configuration was never fully written does not exist, even if it has state", async () => {
  await described();
  const consumer = join(directory, "A", "streams", "S", "consumers", "d");
  mkdirSync(consumer);
  writeFileSync(join(consumer, "meta.tmp"), "half");
  writeFileSync(join(consumer, "state.1"), "state");
  expect(await found()).toBe("well, c well");
  expect(existsSync(consumer)).toBe(false);
});

test("a consumer does not exist if a crash has kept only its initial state", async () => {
  await described();
  const stores = openStores();
  const journal = stores.openConsumer(location, "d");
  journal.replace(description);
  await journal.close();
  const running = directory;
  directory = `${running}-crashed`;
  cpSync(running, directory, { recursive: true });
  await stores.close();
  rmSync(running, { recursive: true });
  const consumer = join(directory, "A", "streams", "S", "consumers", "d");
  expect(existsSync(join(consumer, "first"))).toBe(true);
  expect(await found()).toBe("well, c well");
  expect(existsSync(consumer)).toBe(false);
});

test("a fully created asset that lost its configuration is kept and reported", async () => {
  await described();
  const stream = join(directory, "A", "streams", "S");
  rmSync(join(stream, "consumers", "c", "meta"));
  writeFileSync(join(stream, "consumers", "c", "state.1"), "state");
  expect(await found()).toBe("well, c damaged");
  writeFileSync(join(stream, "meta.tmp"), "half");
  rmSync(join(stream, "meta"));
  expect(await found()).toBe("damaged, c damaged");
  expect(existsSync(join(stream, "consumers", "c", "state.1"))).toBe(true);
});

test("scanning one account's streams does not touch assets being created in another", async () => {
  const stream = join(directory, "A", "streams", "S");
  mkdirSync(stream, { recursive: true });
  writeFileSync(join(stream, "meta.tmp"), "half");
  const stores = openStores();
  expect(stores.find("B")).toEqual([]);
  expect(existsSync(stream)).toBe(true);
  expect(stores.find("A")).toEqual([]);
  expect(existsSync(stream)).toBe(false);
  await stores.close();
});
