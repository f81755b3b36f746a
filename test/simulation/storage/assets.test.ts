// Creates, updates and deletes streams and consumers during power losses. Acknowledged changes must
// persist, and unacknowledged ones must be applied completely or not at all.

import { expect, test } from "bun:test";
import { BunCiphers } from "../../../src/host/crypto/bun-ciphers.ts";
import type { Stores, StreamLocation } from "../../../src/jetstream/store/stores.ts";
import { KeyedSealers } from "../../../src/storage/crypto/keyed-sealers.ts";
import { s2 } from "../../support/compression.ts";
import { seeds } from "../../support/seeds.ts";
import { SimulatedDisk } from "../host/simulated-disk.ts";
import { SimulatedRandom } from "../host/simulated-random.ts";
import { SimulatedTime } from "../host/simulated-time.ts";
import { openStores, type StoreVariety } from "./store-stage.ts";

const encoder: TextEncoder = new TextEncoder();
const decoder: TextDecoder = new TextDecoder();

/**
 * The stored configurations that an asset may have; null means that it does not exist. The last was
 * requested most recently.
 */
type Possible = (string | null)[];

class AssetStage {
  readonly random: SimulatedRandom;
  readonly #variety: StoreVariety;
  #time: SimulatedTime;
  #disk: SimulatedDisk;
  #stores: Stores;
  readonly #assets: Map<string, Possible> = new Map();
  /**
   * Assets with a request in progress. As in JetStream, the next request waits for it to complete.
   */
  readonly #busy: Set<string> = new Set();
  #count = 0;

  constructor(seed: number) {
    this.random = new SimulatedRandom(seed);
    // Limits so small that the journal of stored configurations is rewritten constantly.
    const smallFilesBytes = this.random.pick([0, 300, 1 << 20]);
    this.#variety = {
      smallFilesBytes,
      ...(this.random.isOne(2) ? { sealers: this.#keyed() } : {}),
    };
    this.#time = new SimulatedTime();
    this.#disk = new SimulatedDisk({ random: this.random, timers: this.#time });
    this.#disk.makeDirectory("/data");
    this.#disk.syncDirectoryNow("/");
    this.#stores = openStores(this.#disk, this.#time, this.random, this.#variety);
  }

  #keyed(): KeyedSealers {
    const { random } = this;
    const ciphers = new BunCiphers();
    const cipher = "aes-256-gcm";
    return new KeyedSealers({ ciphers, random, s2, key: "secret", previousKey: null, cipher });
  }

  async live(): Promise<void> {
    const { random } = this;
    const location = { account: random.pick(["A", "b/c"]), stream: `S${random.below(3)}` };
    const consumer = random.isOne(2) ? null : `C${random.below(2)}`;
    const kind = random.below(10);
    if (kind < 5) {
      this.#describe(location, consumer);
    } else if (kind < 7) {
      this.#remove(location, consumer);
    } else {
      await this.#time.run(random.below(40));
    }
  }

  /** Completes all requests and shuts down cleanly. */
  async end(): Promise<void> {
    await this.#time.until(() => this.#busy.size === 0);
    let isClosed = false;
    void this.#stores.close().then(() => {
      isClosed = true;
    });
    await this.#time.until(() => isClosed);
  }

  /**
   * Recovered assets become certain only once they are synced and served. The power may fail before
   * that.
   */
  async restart(): Promise<void> {
    this.#begin();
    while (this.random.isOne(4)) {
      await this.#time.run(this.random.below(5));
      this.#begin();
    }
    let isSynced = false;
    this.#stores.syncFound(() => {
      isSynced = true;
    });
    await this.#time.until(() => isSynced);
    for (const [key, text] of this.#found()) {
      this.#assets.set(key, [text]);
    }
  }

  #begin(): void {
    this.#time.forget();
    this.#time = new SimulatedTime();
    const { random } = this;
    const disk = this.#disk;
    this.#disk = random.isOne(4) ? disk.killProcess(this.#time) : disk.losePower(this.#time);
    this.#stores = openStores(this.#disk, this.#time, random, this.#variety);
    this.#check();
    this.#busy.clear();
  }

  #describe(location: StreamLocation, consumer: string | null): void {
    const key = keyOf(location, consumer);
    // A consumer can only be created in an existing stream.
    if (
      this.#isBusy(location, key) ||
      (consumer !== null && !this.#isThere(keyOf(location, null)))
    ) {
      return;
    }
    this.#count++;
    const text = `description ${this.#count}`;
    const done = this.#ask(key, text);
    if (consumer === null) {
      this.#stores.describeStream(location, encoder.encode(text), done);
    } else {
      this.#stores.describeConsumer(location, consumer, encoder.encode(text), done);
    }
  }

  #remove(location: StreamLocation, consumer: string | null): void {
    const key = keyOf(location, consumer);
    const isBusy = [...this.#busy].some((other) => other.startsWith(keyOf(location, null)));
    if (isBusy || !this.#isThere(key)) {
      return;
    }
    const done = this.#ask(key, null);
    if (consumer === null) {
      const own = [...this.#assets.keys()].filter((other) => other.startsWith(`${key}/`));
      const others = own.map((other) => this.#ask(other, null));
      this.#stores.removeStream(location, (failure) => {
        for (const other of [done, ...others]) {
          other(failure);
        }
      });
    } else {
      this.#stores.removeConsumer(location, consumer, done);
    }
  }

  #isBusy(location: StreamLocation, key: string): boolean {
    return this.#busy.has(key) || this.#busy.has(keyOf(location, null));
  }

  #isThere(key: string): boolean {
    const last = this.#assets.get(key)?.at(-1);
    return last !== undefined && last !== null;
  }

  #ask(key: string, text: string | null): (failure: string | null) => void {
    const possible = this.#assets.get(key) ?? [null];
    this.#assets.set(key, [...possible, text]);
    this.#busy.add(key);
    return (failure) => {
      expect(failure).toBeNull();
      this.#assets.set(key, [text]);
      this.#busy.delete(key);
    };
  }

  #check(): void {
    for (const [key, text] of this.#found()) {
      const possible = this.#assets.get(key) ?? [];
      if (!possible.includes(text)) {
        throw new Error(`${key} is ${text}, and not one of ${JSON.stringify(possible)}`);
      }
    }
  }

  /**
   * Returns the stored configuration of every asset that ever existed, or null for those that are
   * absent.
   */
  #found(): ReadonlyMap<string, string | null> {
    const found = new Map<string, string>();
    for (const { location, description, consumers } of this.#stores.find()) {
      note(found, keyOf(location, null), description);
      for (const consumer of consumers) {
        note(found, keyOf(location, consumer.name), consumer.description);
      }
    }
    const all = new Set([...this.#assets.keys(), ...found.keys()]);
    return new Map([...all].map((key) => [key, found.get(key) ?? null]));
  }
}

function keyOf(location: StreamLocation, consumer: string | null): string {
  return `${location.account}:${location.stream}${consumer === null ? "" : `/${consumer}`}`;
}

function note(found: Map<string, string>, key: string, description: Uint8Array | null): void {
  if (description === null) {
    throw new Error(`the description of ${key} cannot be read`);
  }
  found.set(key, decoder.decode(description));
}

test("acknowledged changes to streams and consumers survive any power failure", async () => {
  for (const seed of seeds(400)) {
    try {
      const stage = new AssetStage(seed);
      for (let life = 0; life < 4; life++) {
        for (let steps = stage.random.below(40); steps >= 0; steps--) {
          await stage.live();
        }
        if (stage.random.isOne(5)) {
          await stage.end();
        }
        await stage.restart();
      }
    } catch (failure) {
      throw new Error(`seed ${seed}`, { cause: failure });
    }
  }
}, 600_000);
