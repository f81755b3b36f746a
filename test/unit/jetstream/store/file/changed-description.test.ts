// Tests that existing messages are unaffected when a stream's first sequence or compression setting
// changes.

import { expect, test } from "bun:test";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { BunClock, BunTimers } from "../../../../../src/host/bun-clock.ts";
import { BunCiphers } from "../../../../../src/host/crypto/bun-ciphers.ts";
import { BunRandom } from "../../../../../src/host/crypto/bun-random.ts";
import { BunDisk } from "../../../../../src/host/disk/bun-disk.ts";
import { SilentLog } from "../../../../../src/host/logging/silent-log.ts";
import { openFileStores } from "../../../../../src/jetstream/store/file/file-stores.ts";
import { MemoryStores } from "../../../../../src/jetstream/store/memory/memory-stores.ts";
import { type MessageStore, runOfOne } from "../../../../../src/jetstream/store/message-store.ts";
import { MessageView } from "../../../../../src/jetstream/store/message-view.ts";
import type { StreamStoreOptions } from "../../../../../src/jetstream/store/stores.ts";
import { KeyedSealers } from "../../../../../src/storage/crypto/keyed-sealers.ts";
import { compression as codecs, s2 } from "../../../../support/compression.ts";

const checksumModule: WebAssembly.Module = new WebAssembly.Module(
  readFileSync(join(import.meta.dir, "../../../../../wasm/checksum.wasm")),
);
const none: Uint8Array = new Uint8Array(0);

async function withStore(
  directory: string,
  { firstSequence = 1, compression = "none" }: Partial<StreamStoreOptions>,
  work: (store: MessageStore) => void,
): Promise<void> {
  const stores = openFileStores({
    disk: new BunDisk(),
    clock: new BunClock(),
    timers: new BunTimers(),
    random: new BunRandom(),
    log: new SilentLog(),
    checksumModule,
    compression: codecs,
    directory,
    syncIntervalMillis: 0,
    sealers: new KeyedSealers({
      ciphers: new BunCiphers(),
      s2,
      random: new BunRandom(),
      key: null,
      previousKey: null,
      cipher: "chacha20-poly1305",
    }),
    wake: () => undefined,
    memory: new MemoryStores({ wake: () => undefined }),
  });
  const location = { account: "A", stream: "S" };
  const store = stores.openMessages(location, {
    storage: "file",
    compression,
    firstSequence,
    isAsync: false,
  });
  work(store);
  stores.commitTurn();
  await store.close();
  await stores.close();
}

function append(store: MessageStore, sequence: number): void {
  store.append(
    runOfOne({
      sequence,
      timeMicros: 1_700_000_000_000_000 + sequence,
      restNanos: 0,
      subject: "s.a",
      headerBytes: none,
      headerStart: 0,
      headerLength: 0,
      bodyBytes: none,
      bodyStart: 0,
      bodyLength: 0,
      expiresMicros: 0,
      tags: 0,
    }),
  );
}

test.each([1000, 2, 1])(
  "messages are kept when the configured first sequence changes to %d",
  async (other) => {
    const directory = mkdtempSync(join(tmpdir(), "midge-first-"));
    try {
      await withStore(directory, {}, (store) => {
        append(store, 1);
        append(store, 2);
        append(store, 3);
        store.remove(1, false);
      });
      // Once with the saved index and once without it.
      for (let round = 0; round < 2; round += 1) {
        await withStore(directory, { firstSequence: other }, (store) => {
          expect(store.state).toMatchObject({ messages: 2, firstSequence: 2, lastSequence: 3 });
          expect(store.read(2, new MessageView())).toBe(true);
          expect(store.failure).toBeNull();
        });
        rmSync(join(directory, "A", "streams", "S", "messages", "index"), { force: true });
      }
    } finally {
      rmSync(directory, { recursive: true });
    }
  },
);

test.each([
  ["s2", "none"],
  ["none", "s2"],
] as const)(
  "messages are kept when the compression changes from %s to %s",
  async (before, after) => {
    const directory = mkdtempSync(join(tmpdir(), "midge-compression-"));
    try {
      const sequences: number[] = [];
      for (const [round, compression] of [before, after, before, after].entries()) {
        await withStore(directory, { compression }, (store) => {
          expect(store.lost).toBeNull();
          for (const sequence of sequences) {
            expect(store.read(sequence, new MessageView())).toBe(true);
          }
          for (let more = 1; more <= 40; more += 1) {
            sequences.push(round * 40 + more);
            append(store, round * 40 + more);
          }
        });
        rmSync(join(directory, "A", "streams", "S", "messages", "index"), { force: true });
      }
    } finally {
      rmSync(directory, { recursive: true });
    }
  },
);
