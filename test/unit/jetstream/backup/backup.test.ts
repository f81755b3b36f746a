import { describe, expect, test } from "bun:test";
import * as fc from "fast-check";
import { atOnce } from "../../../../src/base/gradual.ts";
import { archiveHead, archiveMagic } from "../../../../src/formats/archive-head.ts";
import type {
  ApiConsumer,
  ApiStream,
  StreamRestore,
} from "../../../../src/jetstream/api/api-context.ts";
import { type ApiError, apiErrors } from "../../../../src/jetstream/api-error.ts";
import { BackupReader } from "../../../../src/jetstream/backup/backup-reader.ts";
import { BackupWriter } from "../../../../src/jetstream/backup/backup-writer.ts";
import type { RestoredConsumer } from "../../../../src/jetstream/backup/restored-messages.ts";
import type { ConsumerBackup } from "../../../../src/jetstream/consumer/state/consumer-backup.ts";
import { MemoryStore } from "../../../../src/jetstream/store/memory/memory-store.ts";
import { messageTag, runOfOne } from "../../../../src/jetstream/store/message-store.ts";
import { MessageView } from "../../../../src/jetstream/store/message-view.ts";
import { SubjectFilter } from "../../../../src/jetstream/store/subject-filter.ts";
import { headerBlock } from "../../../../src/protocol/headers.ts";
import { newMessage } from "../../../contract/message-store/message-store-contract.ts";
import { anyText, validText } from "../../../support/any-text.ts";
import { s2 } from "../../../support/compression.ts";
import { natsHashOf } from "../../../support/nats-hash.ts";
import { askedConfig } from "../consumer/consumer-rig.ts";
import { plainConfig } from "../stream/stream-rig.ts";
import { blockOf, compressed, tarOf } from "./old-backup.ts";

const text = (words: string): Uint8Array => new TextEncoder().encode(words);
const time = 1_700_000_000_000_000;

function emptyStore(): MemoryStore {
  return new MemoryStore({ cost: "file", firstSequence: 1, onWritten: () => undefined });
}

class Restored implements StreamRestore {
  expectedBytes = 0;
  origins = new Uint8Array(0);
  onPersisted = (): null => null;
  onRemoved = (): void => undefined;
  readonly config: StreamRestore["config"] = { ...plainConfig, name: "S", allowMessageTtl: true };
  readonly store: MemoryStore = emptyStore();
  readonly maxPayload = 1_000_000;
  createdNanos: bigint | null = null;
  readonly consumers: RestoredConsumer[] = [];
  full: ApiError | null = null;

  addConsumer(consumer: RestoredConsumer): void {
    this.consumers.push(consumer);
  }

  refusal(): ApiError | null {
    return this.full;
  }

  readonly natsHashOf: StreamRestore["natsHashOf"] = natsHashOf;

  finish(): void {}

  abandon(): void {}
}

function reading(restored: Restored, first = 0, last = 0): BackupReader {
  return new BackupReader(
    restored,
    {
      firstSequence: first,
      lastSequence: last,
      nowMicros: time + 1_000_000_000,
    },
    s2,
  );
}

function read(restored: Restored, bytes: Uint8Array, step = 1000, first = 0, last = 0): void {
  const reader = reading(restored, first, last);
  for (let at = 0; at < bytes.length; at += step) {
    reader.write(bytes.slice(at, at + step));
  }
  atOnce(reader.end());
}

function refusalOf(restored: Restored, bytes: Uint8Array, first = 0, last = 0): string {
  try {
    read(restored, bytes, 1000, first, last);
    return "";
  } catch (failure) {
    return failure instanceof Error ? failure.message : String(failure);
  }
}

function contents(store: MemoryStore): readonly unknown[] {
  const view = new MessageView();
  const all: unknown[] = [];
  for (let at = 1; store.next(SubjectFilter.all, at, view); at = view.sequence + 1) {
    const decoder = new TextDecoder("latin1");
    const { sequence, subject, timeNanos } = view;
    all.push([
      sequence,
      subject,
      timeNanos,
      decoder.decode(view.headers),
      decoder.decode(view.body),
    ]);
  }
  return all;
}

function isSame(one: MemoryStore, other: MemoryStore): boolean {
  return Bun.deepEquals(contents(one), contents(other));
}

function fill(store: MemoryStore, count: number): void {
  for (let sequence = 3; sequence < count + 3; sequence++) {
    const headers =
      sequence % 4 === 0 ? text(`NATS/1.0\r\nNats-Msg-Id: ${sequence}\r\n\r\n`) : text("");
    const body = text(`body ${sequence} `.repeat(sequence % 30));
    store.append(
      runOfOne(
        newMessage({
          sequence: sequence * 2,
          timeMicros: time + sequence,
          restNanos: sequence % 1000,
          subject: `s.${sequence % 7}.${["e", "é", "上", "\udce9"][sequence % 4]}`,
          headerBytes: headers,
          headerLength: headers.length,
          bodyBytes: body,
          bodyLength: body.length,
        }),
      ),
    );
  }
}

const state: ConsumerBackup = {
  deliveredConsumer: 9,
  deliveredStream: 20,
  floorConsumer: 5,
  floorStream: 12,
  pending: [
    { sequence: 14, consumerSequence: 6, timeMillis: 1_700_000_000_123 },
    { sequence: 18, consumerSequence: 8, timeMillis: 1_700_000_000_456 },
  ],
  redelivered: new Map([[18, 2]]),
};

function streamOf(
  store: MemoryStore,
  consumers: readonly string[] = [],
  config = plainConfig,
  backedUp: ConsumerBackup = state,
): ApiStream {
  const made = consumers.map((name) => ({
    name,
    config: { ...askedConfig, name, durable: name },
    offlineReason: "",
    backup: () => backedUp,
  }));
  const stream: Pick<ApiStream, "consumers"> & {
    access: Pick<ApiStream["access"], "store" | "config">;
  } = {
    access: { store, config },
    consumers: () => made as Iterable<unknown> as Iterable<ApiConsumer>,
  };
  return stream as unknown as ApiStream;
}

function written(stream: ApiStream, step = 4096, hasConsumers = true): Uint8Array {
  const { firstSequence, lastSequence } = stream.access.store.state;
  const described = { first_seq: firstSequence, last_seq: lastSequence, consumer_count: 99 };
  const writer = new BackupWriter(stream, described, hasConsumers, 5n, s2);
  const chunks: Uint8Array[] = [];
  do {
    chunks.push(writer.take(step).slice());
  } while (chunks.at(-1)?.length === step);
  return new Uint8Array(Buffer.concat(chunks));
}

describe("a backup", () => {
  test.each([1, 100, 5000])("is restored unchanged from chunks of %d bytes", (step) => {
    const store = emptyStore();
    fill(store, step === 1 ? 60 : 3000);
    store.remove(10, false);
    store.skipTo(store.state.lastSequence + 5);
    const restored = new Restored();
    read(restored, written(streamOf(store, ["C", "D"])), step);
    expect(contents(restored.store)).toEqual([...contents(store)]);
    expect({ ...restored.store.state }).toEqual({ ...store.state });
    expect(restored.consumers.map(({ name }) => name)).toEqual(["C", "D"]);
    expect(restored.consumers[0]?.state).toEqual(state);
    expect(restored.consumers[0]?.config.durable).toBe("C");
    let tagged = 0;
    restored.store.index.eachTagged(messageTag.messageId, 1, () => {
      tagged++;
      return true;
    });
    expect(tagged).toBeGreaterThan(5);
  });

  test.each([7, 4096, 20_000])("has the same bytes when taken in chunks of %d bytes", (step) => {
    const store = emptyStore();
    fill(store, 3000);
    const whole = written(streamOf(store), 2 ** 30);
    expect(whole.length).toBeGreaterThan(2 * step);
    expect(written(streamOf(store), step)).toEqual(whole);
  });

  test("encodes a consumer with many pending messages in short steps", () => {
    const pending = Array.from({ length: 6 * 4096 }, (_, at) => ({
      sequence: at + 13,
      consumerSequence: at + 6,
      timeMillis: 1_700_000_000_000 + at,
    }));
    const redelivered = new Map(pending.slice(0, 5000).map(({ sequence }) => [sequence, 2]));
    const large = { ...state, deliveredStream: 30_000, pending, redelivered };
    let reads = 0;
    const counted = pending.map((one) => ({
      ...one,
      get timeMillis(): number {
        reads++;
        return one.timeMillis;
      },
    }));
    const stream = streamOf(emptyStore(), ["C", "D"], plainConfig, { ...large, pending: counted });
    const writer = new BackupWriter(stream, {}, true, 5n, s2);
    for (let isReady = false; !isReady; reads = 0) {
      isReady = writer.prepare(2 ** 30);
      expect(reads).toBeLessThanOrEqual(4096);
    }
    const restored = new Restored();
    read(restored, writer.take(2 ** 30), 65_536);
    expect(restored.consumers.map((consumer) => consumer.state)).toEqual([large, large]);
  });

  test.each([
    ["nats-server keeps", "limits", [6, 8, 10, 12, 16, 18, 20]],
    ["this server does not keep", "workqueue", [18]],
  ] as const)("of %s the jobs that their consumer has passed", (_, retention, kept) => {
    const store = emptyStore();
    fill(store, 10);
    const restored = new Restored();
    Object.assign(restored.config, { retention: "workqueue" });
    // Only the backup of a work queue differs from nats-server's.
    const tracked = { ...state, trackedFrom: 1 };
    read(restored, written(streamOf(store, ["C"], { ...plainConfig, retention }, tracked)));
    expect(new Set(restored.consumers[0]?.state.redelivered.keys())).toEqual(new Set(kept));
  });

  test("keeps any text in subjects, headers and consumer names", async () => {
    const names = validText.filter((name) => text(name).length <= 255);
    await fc.assert(
      fc.property(anyText, anyText, names, (subject, id, name) => {
        const store = emptyStore();
        const headerBytes = headerBlock([["Nats-Msg-Id", id]]);
        store.append(
          runOfOne(newMessage({ subject, headerBytes, headerLength: headerBytes.length })),
        );
        const restored = new Restored();
        read(restored, written(streamOf(store, [name])));
        expect(contents(restored.store)).toEqual([...contents(store)]);
        expect(restored.consumers).toMatchObject([{ name, config: { durable: name } }]);
      }),
    );
  });

  test("of an empty stream keeps its sequence numbers", () => {
    const store = emptyStore();
    store.removeBelow(500);
    const restored = new Restored();
    read(restored, written(streamOf(store)));
    expect(restored.store.state.firstSequence).toBe(500);
    expect(restored.store.state.lastSequence).toBe(499);
  });

  test("omits consumers on request", () => {
    const restored = new Restored();
    read(restored, written(streamOf(emptyStore(), ["C"]), 100, false));
    expect(restored.consumers).toEqual([]);
  });

  test("is restored without expired messages, but keeps their sequence numbers", () => {
    const store = emptyStore();
    for (const [index, ttl] of ["10s", "never", "1h"].entries()) {
      const headers = text(`NATS/1.0\r\nNats-TTL: ${ttl}\r\n\r\n`);
      store.append(
        runOfOne(
          newMessage({
            sequence: index + 1,
            timeMicros: time,
            headerBytes: headers,
            headerLength: headers.length,
          }),
        ),
      );
    }
    const restored = new Restored();
    read(restored, written(streamOf(store)));
    expect(contents(restored.store).length).toBe(2);
    expect(restored.store.state.firstSequence).toBe(2);
    expect(restored.store.index.nextExpiryMicros).toBe(time + 3_600_000_000);
  });

  test("that is truncated anywhere is rejected", () => {
    const store = emptyStore();
    fill(store, 40);
    const whole = written(streamOf(store, ["C"]));
    for (let length = 0; length < whole.length; length += 37) {
      expect(refusalOf(new Restored(), whole.subarray(0, length))).not.toBe("");
    }
  });

  test("with a corrupted byte is either rejected or restored unchanged", () => {
    const store = emptyStore();
    fill(store, 20);
    const whole = written(streamOf(store, ["C"]));
    for (let at = 0; at < whole.length; at += 11) {
      const changed = whole.slice();
      changed[at] = (changed[at] ?? 0) ^ 0x10;
      const restored = new Restored();
      const refusal = refusalOf(restored, changed);
      // A changed back-reference may point to identical bytes, which leaves the result the same.
      expect([at, refusal !== "" || isSame(restored.store, store)]).toEqual([at, true]);
    }
  });

  test("fails to restore when the account's storage is full", () => {
    const store = emptyStore();
    fill(store, 20);
    const restored = new Restored();
    restored.full = apiErrors.storageResourcesExceeded;
    expect(refusalOf(restored, written(streamOf(store)))).toBe(
      apiErrors.storageResourcesExceeded.description,
    );
  });
});

describe("an archive that is not a valid backup", () => {
  const entry = (name: string, sequence: number, content: string, nanos = 0n): Uint8Array => {
    const head = { timeNanos: nanos, sequence, headerLength: 0, bodyLength: content.length };
    return new Uint8Array(Buffer.concat([archiveHead(text(name), head), text(content)]));
  };
  const archive = (...entries: readonly Uint8Array[]): Uint8Array =>
    compressed(new Uint8Array(Buffer.concat([archiveMagic, ...entries])));
  const described = entry("state.json", 0, `{"first_seq":1,"last_seq":9,"consumer_count":1}`);
  const plain = entry("state.json", 0, `{"first_seq":1,"last_seq":9,"consumer_count":0}`);
  const ending = entry("", 0, "");

  test.each([
    ["begins with another entry", archive(ending), "expected state.json first"],
    ["has an invalid state", archive(entry("state.json", 0, "x")), "error in state.json"],
    ["lacks a consumer", archive(described, entry("s", 1, "")), 'expected consumer, found "s"'],
    [
      "has a consumer without a state",
      archive(described, entry("consumers/C", 0, `{"config":{}}`)),
      'consumer "C" is missing state',
    ],
    [
      "has a name where a message should be",
      archive(plain, entry("s", 0, "x")),
      "expected message",
    ],
    [
      "has messages out of order",
      archive(plain, entry("s", 5, ""), entry("s", 5, "")),
      "message sequence 5 out of order",
    ],
    [
      "has too long a subject",
      archive(plain, entry("s".repeat(70_000), 5, "")),
      "the subject or header of message sequence",
    ],
    ["does not end", archive(plain, entry("s", 5, "")), "backup was truncated"],
    [
      "has a message above the payload",
      archive(plain, entry("s", 5, "x".repeat(1_000_001))),
      "message sequence 5 exceeds maximum payload size",
    ],
    [
      "has a name without end",
      archive(plain, new Uint8Array([0xff, 0xff, 0xff, 0x7f, 0, 0, 0, 0])),
      "archive: invalid archive stream",
    ],
    ["has too long a number", archive(new Uint8Array(20).fill(0xff)), "archive: invalid"],
    [
      "has a sequence above 2^53",
      archive(plain, new Uint8Array([0, 0, ...new Array(8).fill(0xff), 0x7f, 0, 0])),
      "exceeds the maximum that this server supports",
    ],
  ])("is rejected if it %s", (_, bytes, refusal) => {
    expect(refusalOf(new Restored(), bytes)).toContain(refusal);
  });

  test("data after the end of the archive is ignored", () => {
    const restored = new Restored();
    read(restored, archive(plain, entry("s", 5, "x"), ending, entry("s", 5, "y")));
    expect(restored.store.state.messages).toBe(1);
    expect(restored.store.state.lastSequence).toBe(9);
  });
});

describe("a backup in the version 1 format", () => {
  const meta = `{"Created":"2026-11-23T03:26:00.5Z","name":"S","subjects":["s.>"]}`;
  const files = (
    stored: readonly (readonly [string, Uint8Array])[],
    ...more: readonly (readonly [string, Uint8Array | string])[]
  ): Uint8Array => compressed(tarOf([["meta.inf", meta], ["meta.sum", "00"], ...stored, ...more]));
  const first = blockOf("S", 1, [
    { sequence: 1, subject: "s.a", body: "gone below the first" },
    { sequence: 2, subject: "s.a", body: "two" },
    { sequence: 3, mark: "erased", subject: "", body: "noise" },
    { sequence: 4, subject: "s.b", headers: "NATS/1.0\r\nK: v\r\n\r\n", body: "four" },
    { sequence: 7, subject: "s.c", body: "seven" },
  ]);
  const second = blockOf("S", 2, [
    { sequence: 7, mark: "deletion" },
    { sequence: 8, subject: "s.a", body: "eight" },
    { sequence: 11, mark: "deletion" },
  ]);
  const blocks = [
    ["msgs/1.blk", first],
    ["msgs/2.blk", second],
    ["msgs/index.db", text("not read")],
  ] as const;

  test("is read wherever its deletion records appear", () => {
    const restored = new Restored();
    read(restored, files(blocks), 700, 2, 12);
    const at = 1_700_000_000_000_000_123n;
    expect(contents(restored.store)).toEqual([
      [2, "s.a", at, "", "two"],
      [4, "s.b", at, "NATS/1.0\r\nK: v\r\n\r\n", "four"],
      [8, "s.a", at, "", "eight"],
    ]);
    expect(restored.store.state.firstSequence).toBe(2);
    expect(restored.store.state.lastSequence).toBe(12);
    expect(restored.createdNanos).toBe(1_795_404_360_500_000_000n);
  });

  const plain = [1, 2, 3, 4, 5].map((sequence) => ({ sequence, subject: `s.${sequence}` }));
  const block = ["msgs/1.blk", blockOf("S", 1, plain)] as const;
  const noHash = new Array<number>(8).fill(0);

  /** Lists the subject s.3, and a block with the sequences 2 to 4 of which 3 is deleted. */
  function indexUpTo(last: number): readonly [string, Uint8Array] {
    const set = [22, 2, 1, 0, 0, 0, 1, 0, 0, 0, ...noHash, 1 << 3, ...new Array(257).fill(0)];
    const subjects = [1, 3, ...text("s.3"), 1, 1];
    const listed = [1, 1, 66, 2, 0, 4, 0, 1, ...set];
    const bytes = Buffer.from([
      11,
      1,
      2,
      66,
      2,
      0,
      last,
      0,
      ...subjects,
      ...listed,
      1,
      ...noHash,
      ...noHash,
    ]);
    bytes.writeBigUInt64LE(natsHashOf("S").of(bytes.subarray(0, -8)), bytes.length - 8);
    return ["msgs/index.db", bytes];
  }

  const blockIndex = Uint8Array.of(22, 1, 3, 99, 2, 0, 5, 0, 1, ...noHash, 1);

  test.each([
    ["index.db", [block, indexUpTo(5)], [2, 4]],
    ["index.db, unless their replacements came too late", [block, indexUpTo(6)], [2, 3, 4]],
    ["the index of a 2.9 block", [["msgs/1.idx", blockIndex] as const, block], [2, 4, 5]],
  ])("omits the messages that are removed according to %s", (_, stored, expected) => {
    const restored = new Restored();
    Object.assign(restored.config, { maxMessagesPerSubject: 1 });
    read(restored, files(stored));
    expect(
      plain.map(({ sequence }) => sequence).filter((at) => restored.store.isPresent(at)),
    ).toEqual([...expected]);
  });

  test("keeps the messages of one block that the set of a later block lists as deleted", () => {
    // The second block has the sequences 4 and 5, and its set has 0 to 4.
    const set = [22, 2, 1, 0, 0, 0, 5, 0, 0, 0, ...noHash, 0b11111, ...new Array(257).fill(0)];
    const listed = [2, ...[1, 99, 1, 0, 3, 0, 0], ...[2, 33, 4, 0, 5, 0, 5, ...set]];
    const index = Buffer.from([11, 1, 4, 99, 1, 0, 5, 0, 0, ...listed, 2, ...noHash, ...noHash]);
    index.writeBigUInt64LE(natsHashOf("S").of(index.subarray(0, -8)), index.length - 8);
    const restored = new Restored();
    read(restored, files([block, ["msgs/index.db", index]]));
    expect([1, 2, 3, 4, 5].filter((at) => restored.store.isPresent(at))).toEqual([1, 2, 3, 5]);
  });

  test("applies its index in short steps, and stops if the restore is abandoned meanwhile", () => {
    const many = Array.from({ length: 3000 }, (_, at) => ({ sequence: at + 1, subject: "s.a" }));
    // The index of a stream that is empty after 3000 messages.
    const index = Buffer.from([11, 1, 0, 0, 0, 0, 0xb8, 0x17, 0, 0, 0, 1, ...noHash, ...noHash]);
    index.writeBigUInt64LE(natsHashOf("S").of(index.subarray(0, -8)), index.length - 8);
    const bytes = files([["msgs/1.blk", blockOf("S", 1, many)]], ["msgs/index.db", index]);
    const restored = new Restored();
    const reader = reading(restored);
    reader.write(bytes);
    const ending = reader.end();
    for (let left = many.length; left > 1000; left = restored.store.state.messages) {
      ending.next();
      expect(left - restored.store.state.messages).toBeWithin(1, 300);
    }
    restored.full = apiErrors.streamNotFound;
    expect(() => ending.next()).toThrow("stream not found");
  });

  test("is refused if a pending sequence is too large to be exact", () => {
    // The floor is 1, and one message is pending 2^53 - 1 after it.
    const stored = Uint8Array.fromHex("1602010102020102ffffffffffffff0f010000");
    const consumer = [
      ["obs/C/meta.inf", '{"durable_name":"C"}'],
      ["obs/C/o.dat", stored],
    ] as const;
    expect(refusalOf(new Restored(), files(blocks, ...consumer), 2, 12)).toContain("corrupt state");
  });

  test.each([
    ["after the third message", "03.5", 2],
    ["before all messages", "00.5", 0],
  ])("starts an unused `last` consumer where it was created, %s", (_, seconds, delivered) => {
    const timed = plain.map((one) => ({ ...one, timeNanos: BigInt(one.sequence * 1e9) }));
    const config = `{"Created":"1970-01-01T00:00:${seconds}Z","durable_name":"C","deliver_policy":"last"}`;
    const consumer = [
      ["obs/C/meta.inf", config],
      ["obs/C/o.dat", Uint8Array.fromHex("1602000000000000")],
    ] as const;
    const restored = new Restored();
    read(restored, files([["msgs/1.blk", blockOf("S", 1, timed)]], ...consumer));
    expect(restored.consumers[0]?.state.deliveredStream).toBe(delivered);
  });

  test("keeps the jobs of a work queue that their consumer has passed without delivering them", () => {
    const config = '{"durable_name":"C","ack_policy":"explicit","filter_subjects":["s.2","s.5"]}';
    // Nothing is pending, and the ack floor and the last delivery are at sequence 4.
    const consumer = [
      ["obs/C/meta.inf", config],
      ["obs/C/o.dat", Uint8Array.fromHex("1602000400040000")],
    ] as const;
    const restored = new Restored();
    Object.assign(restored.config, { retention: "workqueue" });
    read(restored, files([block], ...consumer));
    expect([...(restored.consumers[0]?.state.redelivered.keys() ?? [])]).toEqual([2]);
  });

  test("counts the jobs that a worker has passed as finished if they wait for a copy", () => {
    const copy = '{"durable_name":"A","ack_policy":"flow_control","sourcing":true}';
    // The copy's ack floor is at sequence 2, and the worker's at 4.
    const consumers = [
      ["obs/A/meta.inf", copy],
      ["obs/A/o.dat", Uint8Array.fromHex("1602000200020000")],
      ["obs/W/meta.inf", '{"durable_name":"W","ack_policy":"explicit"}'],
      ["obs/W/o.dat", Uint8Array.fromHex("1602000400040000")],
    ] as const;
    const restored = new Restored();
    Object.assign(restored.config, { retention: "workqueue" });
    read(restored, files([block], ...consumers));
    const [ofCopy, ofWorker] = restored.consumers.map((one) => one.state);
    expect([ofCopy?.trackedFrom, ofCopy?.redelivered.size]).toEqual([undefined, 0]);
    expect([ofWorker?.trackedFrom, ofWorker?.redelivered.has(2)]).toEqual([3, true]);
  });

  test("restores its consumers, including those with long names", () => {
    const long = "c".repeat(120);
    const described = (name: string): string =>
      `{"Created":"2026-11-23T03:26:01Z","Name":"${name}","durable_name":"${name}","ack_policy":"explicit"}`;
    // Written by nats-server: ten messages are pending, and the ack floor is 4.
    const waiting =
      "160200040f140a94c99db00d0404040807040b0a040101040303040505040706040908040a090402020400";
    const restored = new Restored();
    const consumers = [
      ["obs/C/meta.inf", described("C")],
      ["obs/C/meta.sum", "00"],
      ["obs/C/o.dat", new Uint8Array(Buffer.from(waiting, "hex"))],
      [`obs/${long}/meta.inf`, described(long)],
      [`obs/${long}/o.dat`, new Uint8Array(Buffer.from("1602030703070000", "hex"))],
    ] as const;
    read(restored, files(blocks, ...consumers), 5000, 2, 12);
    const [one, other] = restored.consumers;
    expect(one?.name).toBe("C");
    expect(one?.config.ackPolicy).toBe("explicit");
    expect(one?.state).toMatchObject({
      deliveredConsumer: 15,
      deliveredStream: 20,
      floorConsumer: 0,
      floorStream: 4,
    });
    expect(one?.state.pending.map(({ sequence }) => sequence).sort((a, b) => a - b)).toEqual([
      5, 6, 7, 8, 9, 11, 12, 13, 14, 15,
    ]);
    expect(one?.state.pending[0]).toEqual({
      sequence: 8,
      consumerSequence: 4,
      timeMillis: 1_795_404_360_000,
    });
    expect(other?.name).toBe(long);
    expect(other?.state.deliveredStream).toBe(7);
  });

  test.each([
    ["of another stream", compressed(tarOf([["meta.inf", `{"name":"T"}`]])), "names do not match"],
    ["without a description", compressed(tarOf(blocks.slice(0, 2))), "unexpected EOF"],
    ["that its server could not finish", files([], ["errors.txt", "no disk"]), "no disk"],
    [
      "without its end",
      compressed(tarOf([["meta.inf", meta]]).subarray(0, 1024)),
      "unexpected EOF",
    ],
    [
      "of a consumer without a state",
      files([], ["obs/C/meta.inf", "{}"]),
      'error restoring consumer ["C"]: its state is missing',
    ],
    [
      "of a state without a consumer",
      files([], ["obs/C/o.dat", text("x")]),
      'error restoring consumer ["C"]: its configuration is missing',
    ],
    [
      "with an invalid state",
      files([], ["obs/C/meta.inf", "{}"], ["obs/C/o.dat", text("x")]),
      'error restoring consumer ["C"]: corrupt state',
    ],
  ])("%s is refused", (_, bytes, refusal) => {
    expect(refusalOf(new Restored(), bytes)).toContain(refusal);
  });

  test("with a single changed bit in a block is refused", () => {
    // The checksums of nats-server do not cover the lengths of the subject and headers.
    const unchecked = new Set<number>();
    const view = new DataView(first.buffer);
    for (let at = 0; at < first.length; at += view.getUint32(at, true) % 0x8000_0000) {
      unchecked.add(at + 20).add(at + 21);
    }
    const headers = Buffer.from(first).indexOf("NATS/1.0");
    for (let at = headers - 4; at < headers; at++) {
      unchecked.add(at);
    }
    for (let bit = 0; bit < first.length * 8; bit += 5) {
      if (unchecked.has(bit >> 3)) {
        continue;
      }
      const changed = first.slice();
      changed[bit >> 3] = (changed[bit >> 3] ?? 0) ^ (1 << (bit & 7));
      const bytes = files([["msgs/1.blk", changed]]);
      expect(refusalOf(new Restored(), bytes, 1, 12)).toContain("message block 1 is damaged");
    }
  });

  test("with a changed header is refused", () => {
    const tar = tarOf([["meta.inf", meta]]);
    tar[3] = (tar[3] ?? 0) ^ 1;
    expect(refusalOf(new Restored(), compressed(tar))).toBe("archive/tar: invalid tar header");
  });
});
