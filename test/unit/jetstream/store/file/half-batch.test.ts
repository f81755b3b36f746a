// Tests that a crash leaves all of an atomic batch or none of it, wherever the file is truncated.

import { afterAll, expect, test } from "bun:test";
import {
  copyFileSync,
  cpSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  truncateSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path/posix";
import { BunClock, BunTimers } from "../../../../../src/host/bun-clock.ts";
import { BunRandom } from "../../../../../src/host/crypto/bun-random.ts";
import { BunDisk } from "../../../../../src/host/disk/bun-disk.ts";
import { SilentLog } from "../../../../../src/host/logging/silent-log.ts";
import { openFileStores } from "../../../../../src/jetstream/store/file/file-stores.ts";
import { MemoryStores } from "../../../../../src/jetstream/store/memory/memory-stores.ts";
import {
  type MessageStore,
  messageTag,
  type NewMessage,
  runOfOne,
} from "../../../../../src/jetstream/store/message-store.ts";
import { MessageView } from "../../../../../src/jetstream/store/message-view.ts";
import type { Stores } from "../../../../../src/jetstream/store/stores.ts";
import { compression } from "../../../../support/compression.ts";

const directory = mkdtempSync(join(tmpdir(), "midge-half-batch-"));
const checksumModule = new WebAssembly.Module(
  readFileSync(`${import.meta.dir}/../../../../../wasm/checksum.wasm`),
);
const messages = "A/streams/S/messages";
const none = new Uint8Array(0);

afterAll(() => rmSync(directory, { recursive: true }));

function openStores(path: string): Stores {
  return openFileStores({
    disk: new BunDisk(),
    clock: new BunClock(),
    timers: new BunTimers(),
    random: new BunRandom(),
    log: new SilentLog(),
    checksumModule,
    compression,
    directory: path,
    syncIntervalMillis: 0,
    sealers: null,
    wake: () => undefined,
    memory: new MemoryStores({ wake: () => undefined }),
  });
}

function openMessages(stores: Stores): MessageStore {
  const location = { account: "A", stream: "S" };
  return stores.openMessages(location, {
    storage: "file",
    compression: "none",
    firstSequence: 1,
    isAsync: false,
  });
}

function message(sequence: number, tags: number): NewMessage {
  const body = new TextEncoder().encode(`message ${sequence}`);
  return {
    sequence,
    timeMicros: 1_700_000_000_000_000 + sequence,
    restNanos: 0,
    subject: "s.a",
    headerBytes: none,
    headerStart: 0,
    headerLength: 0,
    bodyBytes: body,
    bodyStart: 0,
    bodyLength: body.length,
    expiresMicros: 0,
    tags,
  };
}

async function commit(stores: Stores, store: MessageStore): Promise<void> {
  while (store.durable < store.written) {
    stores.commitTurn();
    await new Promise((resolve) => setImmediate(resolve));
  }
}

/** Two messages, one removed, then a batch of three that pushes another one out. */
async function makeLog(path: string): Promise<{ readonly before: number; readonly file: string }> {
  const stores = openStores(path);
  const store = openMessages(stores);
  store.append(runOfOne(message(1, 0)));
  store.append(runOfOne(message(2, 0)));
  await commit(stores, store);
  const name = readdirSync(join(path, messages)).find((one) => one !== "index") ?? "";
  const file = join(path, messages, name);
  const before = statSync(file).size;
  store.append(runOfOne(message(3, messageTag.batchContinues)));
  store.append(runOfOne(message(4, messageTag.batchContinues)));
  store.remove(1, false);
  store.append(runOfOne(message(5, 0)));
  store.append(runOfOne(message(6, 0)));
  await commit(stores, store);
  copyFileSync(file, `${path}.log`);
  await store.close();
  await stores.close();
  rmSync(join(path, messages, "index"), { force: true });
  copyFileSync(`${path}.log`, file);
  return { before, file };
}

test("a file truncated inside a batch has none of the batch, and one truncated after it has all", async () => {
  const origin = join(directory, "origin");
  const { before, file } = await makeLog(origin);
  const size = statSync(file).size;
  const found = new Set<string>();
  for (let end = before; end <= size; end += 5) {
    const path = join(directory, `cut-${end}`);
    cpSync(origin, path, { recursive: true });
    truncateSync(join(path, file.slice(origin.length)), end);
    const stores = openStores(path);
    const store = openMessages(stores);
    const view = new MessageView();
    const stored = [1, 2, 3, 4, 5, 6].filter((sequence) => store.read(sequence, view));
    found.add(stored.join(" "));
    await store.close();
    await stores.close();
    rmSync(path, { recursive: true });
  }
  // The removal of the first message is written after the batch, so it may be missing.
  for (const stored of found) {
    expect(["1 2", "1 2 3 4 5", "1 2 3 4 5 6", "2 3 4 5 6"]).toContain(stored);
  }
  expect(found).toContain("1 2");
  expect(found).toContain("2 3 4 5 6");
});
