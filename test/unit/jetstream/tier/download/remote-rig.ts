// Builds remote objects in a simulated bucket, and reads them through a RemoteReader without a file
// store.

import { copyBytes } from "../../../../../src/base/bytes.ts";
import { utf8Bytes } from "../../../../../src/base/text.ts";
import { TextBytes } from "../../../../../src/base/text-bytes.ts";
import { defaultTieredStorageOptions } from "../../../../../src/config/options/tiered-storage-options.ts";
import { BunCiphers } from "../../../../../src/host/crypto/bun-ciphers.ts";
import { checksumModule } from "../../../../../src/host/wasm-modules.ts";
import { fillView } from "../../../../../src/jetstream/store/index/record-view.ts";
import { emptyMessage } from "../../../../../src/jetstream/store/message-store.ts";
import { MessageView } from "../../../../../src/jetstream/store/message-view.ts";
import type { Archive, RemoteObject } from "../../../../../src/jetstream/store/store-tier.ts";
import type { SubjectFilter } from "../../../../../src/jetstream/store/subject-filter.ts";
import { attemptRead } from "../../../../../src/jetstream/store/unreadable.ts";
import { DownloadCache } from "../../../../../src/jetstream/tier/download/download-cache.ts";
import { RemoteReader } from "../../../../../src/jetstream/tier/download/remote-reader.ts";
import type { RemoteSource } from "../../../../../src/jetstream/tier/download/remote-scan.ts";
import type { ObjectFormatDeps } from "../../../../../src/jetstream/tier/format/object-format.ts";
import {
  ObjectWriter,
  type WrittenObject,
} from "../../../../../src/jetstream/tier/format/object-format.ts";
import { ObjectIndex } from "../../../../../src/jetstream/tier/format/object-index.ts";
import { objectKey, TieredStorage } from "../../../../../src/jetstream/tier/tiered-storage.ts";
import type { Sealer } from "../../../../../src/storage/crypto/sealing.ts";
import { messageLength, writeMessage } from "../../../../../src/storage/log/record.ts";
import { RecordChecksum } from "../../../../../src/storage/log/record-checksum.ts";
import { Checksum } from "../../../../../src/wasm/checksum.ts";
import { SimulatedObjectStore } from "../../../../simulation/host/simulated-object-store.ts";
import { SimulatedRandom } from "../../../../simulation/host/simulated-random.ts";
import { SimulatedTime } from "../../../../simulation/host/simulated-time.ts";
import { s2 } from "../../../../support/compression.ts";
import { KeptLog } from "../../../broker/broker-rig.ts";

export const formatDeps: ObjectFormatDeps = {
  s2,
  checksum: new RecordChecksum(Checksum.shared(checksumModule())),
  copyBytes,
};

export interface Sample {
  readonly sequence: number;
  readonly subject: string;
  readonly body: string;
  readonly headers?: string;
  readonly timeMicros?: number;
  readonly restNanos?: number;
  readonly expiresMicros?: number;
  readonly tags?: number;
  readonly back?: number;
}

/** Returns a view of the message as a file store's read would. */
export function recordOf({
  subject,
  body,
  headers = "",
  back = 0,
  ...numbers
}: Sample): MessageView {
  const [headerBytes, bodyBytes] = [utf8Bytes(headers), utf8Bytes(body)];
  const lengths = { headerLength: headerBytes.length, bodyLength: bodyBytes.length };
  const content = { ...emptyMessage(), ...numbers, headerBytes, bodyBytes, ...lengths };
  const text = new TextBytes().set(subject);
  const bytes = new Uint8Array(messageLength(content, text));
  const data = new DataView(bytes.buffer);
  writeMessage(bytes, data, 0, content, text, 0, back, copyBytes);
  const view = new MessageView();
  fillView(view, bytes, data, 0);
  return view;
}

export function objectOf(
  samples: readonly Sample[],
  sealer: Sealer | null,
  name = "a",
): WrittenObject {
  const writer = new ObjectWriter(formatDeps);
  writer.begin(sealer);
  for (const sample of samples) {
    writer.add(recordOf(sample));
  }
  return writer.finish(name, samples[0]?.sequence ?? 0, writer.lastSequence);
}

export class RemoteRig implements RemoteSource {
  readonly name = "'A > S'";
  readonly time: SimulatedTime = new SimulatedTime();
  readonly random: SimulatedRandom = new SimulatedRandom(1);
  readonly bucket: SimulatedObjectStore = new SimulatedObjectStore(this.time, this.random);
  readonly log: KeptLog = new KeptLog();
  readonly storage: TieredStorage;
  readonly cache: DownloadCache;
  readonly objects: RemoteObject[] = [];
  archive: Archive;
  reader: RemoteReader;
  firstLocalSequence = 1;
  readonly #indexes: Map<RemoteObject, ObjectIndex | null> = new Map();
  readonly #cacheBytes: number;

  constructor(cacheBytes: number = 256 << 20, key: string | null = null) {
    this.#cacheBytes = cacheBytes;
    this.bucket.latencyMillis = 30;
    this.storage = this.storageWith(key, null);
    this.cache = DownloadCache.shared(this.storage, this.time);
    this.archive = this.storage.nextArchive({ account: "A", stream: "S" }, null);
    this.reader = this.readerOn(this.storage);
  }

  /** The tiered storage of another server with the same bucket. */
  storageWith(key: string | null, previousKey: string | null): TieredStorage {
    const options = { ...defaultTieredStorageOptions, cacheBytes: this.#cacheBytes };
    const { random, time } = this;
    return new TieredStorage({
      bucket: this.bucket.portOf("server", time).open(() => options),
      url: "s3://bucket",
      formatDeps,
      settings: () => options,
      sealing: { ciphers: new BunCiphers(), s2, random, key, previousKey, cipher: "aes-256-gcm" },
    });
  }

  readerOn(storage: TieredStorage | null): RemoteReader {
    const { time, random, log } = this;
    return new RemoteReader(
      storage,
      { ...formatDeps, clock: time, timers: time, random, log },
      this,
    );
  }

  isCurrentAt(): boolean {
    return true;
  }

  /** Adds an object whose bodies begin with their sequence, and returns its key. */
  upload(
    count: number,
    bodyBytes: number,
    subjectOf: (sequence: number) => string = () => "s",
  ): string {
    const samples = Array.from({ length: count }, (_, at) => {
      const sequence = this.firstLocalSequence + at;
      return {
        sequence,
        subject: subjectOf(sequence),
        body: `${sequence} `.padEnd(bodyBytes, "x"),
      };
    });
    const sealer = this.storage.sealerOf(this.archive, "none");
    const { object, bytes, index } = objectOf(samples, sealer, `o${this.objects.length}`);
    const key = objectKey(this.archive, object.name);
    this.bucket.objects.set(key, bytes);
    this.objects.push(object);
    this.#indexes.set(object, ObjectIndex.decode(index));
    this.firstLocalSequence += count;
    return key;
  }

  objectFrom(sequence: number): RemoteObject | null {
    return this.objects.find(({ lastSequence }) => lastSequence >= sequence) ?? null;
  }

  decodedIndex(object: RemoteObject): ObjectIndex {
    return this.#indexes.get(object) ?? fail("no such index");
  }

  nextPresent(from: number): number {
    return from < this.firstLocalSequence ? from : Number.POSITIVE_INFINITY;
  }

  /** Reads a message and checks its body. Returns false if the read has to be repeated. */
  tryRead(sequence: number, filter?: SubjectFilter): boolean {
    const view = new MessageView();
    const object = this.objectFrom(sequence) ?? fail("no such object");
    if (attemptRead(() => this.reader.read(object, sequence, view, filter)) === "unavailable") {
      return false;
    }
    const start = String.fromCharCode(...view.body.subarray(0, 12));
    return Number.parseInt(start, 10) === sequence || fail(`message ${sequence} is "${start}"`);
  }

  /**
   * Reads the messages in order, waiting for downloads. Resolves to false at the first read that
   * has nothing to wait for.
   */
  async read(sequences: Iterable<number>, filter?: SubjectFilter): Promise<boolean> {
    for (const sequence of sequences) {
      while (!this.tryRead(sequence, filter)) {
        const { promise, resolve } = Promise.withResolvers<void>();
        if (this.reader.whenReadable(resolve) === null) {
          return false;
        }
        await promise;
      }
    }
    return true;
  }

  /** Advances the simulated time until the promise has settled. */
  async finish<T>(promise: Promise<T>): Promise<T> {
    let isDone = false;
    const end = (): void => {
      isDone = true;
    };
    promise.then(end, end);
    const limit = this.time.monotonicMillis() + 600_000;
    await this.time.until(() => isDone || this.time.monotonicMillis() > limit);
    return isDone ? promise : fail("the readers are stuck");
  }
}

export function* range(first: number, last: number, step = 1): Generator<number> {
  for (let sequence = first; sequence <= last; sequence += step) {
    yield sequence;
  }
}

function fail(reason: string): never {
  throw new Error(reason);
}
