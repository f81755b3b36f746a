// Runs the message store contract tests against the file store on a real disk.

import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { BunClock, BunTimers } from "../../../src/host/bun-clock.ts";
import { BunRandom } from "../../../src/host/crypto/bun-random.ts";
import { BunDisk } from "../../../src/host/disk/bun-disk.ts";
import { SilentLog } from "../../../src/host/logging/silent-log.ts";
import { openFileStores } from "../../../src/jetstream/store/file/file-stores.ts";
import { MemoryStores } from "../../../src/jetstream/store/memory/memory-stores.ts";
import type { Stores } from "../../../src/jetstream/store/stores.ts";
import { compression } from "../../support/compression.ts";
import { countContract } from "./count-contract.ts";
import { messageStoreContract, type OpenedStore } from "./message-store-contract.ts";
import { damagedRecordsContract, recordsContract } from "./records-contract.ts";

const checksumModule = new WebAssembly.Module(
  readFileSync(join(import.meta.dir, "../../../wasm/checksum.wasm")),
);

function openStores(directory: string, syncIntervalMillis: number): Stores {
  return openFileStores({
    disk: new BunDisk(),
    clock: new BunClock(),
    timers: new BunTimers(),
    random: new BunRandom(),
    log: new SilentLog(),
    checksumModule,
    compression,
    directory: `${directory}/jetstream`,
    syncIntervalMillis,
    sealers: null,
    wake: () => undefined,
    memory: new MemoryStores({ wake: () => undefined }),
  });
}

let lastDirectory = "";
const location = { account: "A", stream: "S" };

function opener(
  syncIntervalMillis: number,
  keepsIndex: boolean,
): (firstSequence: number) => Promise<OpenedStore> {
  return (firstSequence) => {
    const directory = mkdtempSync(join(tmpdir(), "midge-store-"));
    lastDirectory = directory;
    let stores = openStores(directory, syncIntervalMillis);
    const open = (): OpenedStore["store"] =>
      stores.openMessages(location, {
        storage: "file",
        compression: "none",
        firstSequence,
        isAsync: false,
      });
    let store = open();
    return Promise.resolve({
      store,
      cost: "file",
      commit: async () => {
        while (store.durable < store.written) {
          stores.commitTurn();
          await new Promise((resolve) => setImmediate(resolve));
        }
      },
      reopen: async () => {
        await store.close();
        await stores.close();
        if (!keepsIndex) {
          rmSync(join(directory, "jetstream/A/streams/S/messages/index"));
        }
        stores = openStores(directory, syncIntervalMillis);
        store = open();
        return store;
      },
      dispose: async () => {
        await store.close();
        await stores.close();
        rmSync(directory, { recursive: true });
      },
    });
  };
}

messageStoreContract("files", opener(0, true));
recordsContract("files", opener(0, true));
damagedRecordsContract(opener(0, true), () => {
  const directory = join(lastDirectory, "jetstream/A/streams/S/messages");
  for (const name of readdirSync(directory).filter((one) => one.endsWith(".log"))) {
    const content = readFileSync(join(directory, name), "latin1");
    writeFileSync(join(directory, name), content.replace("<1000>", "<7777>"), "latin1");
  }
});
countContract("files", opener(0, true));
messageStoreContract("files, walked at the start", opener(0, false));
messageStoreContract("files synced now and then", opener(60_000, true));
