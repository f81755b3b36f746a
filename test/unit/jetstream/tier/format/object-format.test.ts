import { describe, expect, test } from "bun:test";
import * as fc from "fast-check";
import { concatBytes, utf8Text } from "../../../../../src/base/bytes.ts";
import { recordLayout } from "../../../../../src/base/delivery-batch.ts";
import { utf8Length } from "../../../../../src/base/text.ts";
import { unknownNeighbour } from "../../../../../src/jetstream/store/index/message-index.ts";
import { messageCost } from "../../../../../src/jetstream/store/message-cost.ts";
import { MessageView } from "../../../../../src/jetstream/store/message-view.ts";
import { headerTrait, headerTraitsOf } from "../../../../../src/jetstream/stream/header-traits.ts";
import {
  isIndexOf,
  maxObjectIndexBytes,
  maxObjectMessages,
  ObjectWriter,
  openBlock,
  openIndex,
} from "../../../../../src/jetstream/tier/format/object-format.ts";
import { ObjectIndex } from "../../../../../src/jetstream/tier/format/object-index.ts";
import { SealError } from "../../../../../src/storage/crypto/sealing.ts";
import { fieldOffset, recordKind } from "../../../../../src/storage/log/record.ts";
import { SimulatedRandom } from "../../../../simulation/host/simulated-random.ts";
import { anyText } from "../../../../support/any-text.ts";
import { seeds } from "../../../../support/seeds.ts";
import {
  formatDeps,
  objectOf,
  RemoteRig,
  range,
  recordOf,
  type Sample,
} from "../download/remote-rig.ts";

function decoded(bytes: Uint8Array): ObjectIndex {
  const index = ObjectIndex.decode(bytes);
  if (index === null) {
    throw new Error("the index is malformed");
  }
  return index;
}

/** Runs of equal messages alternate with messages in which any field may change. */
function randomSamples(random: SimulatedRandom, count: number): Required<Sample>[] {
  const samples: Required<Sample>[] = [];
  let sequence = random.pick([0, 2 ** 31 - 50, 2 ** 45]);
  let timeMicros = 1_800_000_000_000_000;
  while (samples.length < count) {
    const key = random.below(random.pick([2, 500]));
    const subject = `s.${key}${["", "é", "上", "\udce9"][key % 4]}`;
    const body = "b".repeat(random.pick([0, 3, 200, 200, random.isOne(30) ? 70_000 : 9]));
    const headers = random.pick(["", "NATS/1.0\r\nA: b\r\n\r\n"]);
    const [tags, back] = [random.below(16), random.pick([0, 1, 1, 0xffff_ffff])];
    const lifetime = random.pick([null, null, -5, 0, 1e6, 2 ** 53]);
    sequence += random.pick([0, 0, 0, 1, 2 ** 33]);
    timeMicros += random.pick([0, 1, 1e13 / count, -3].map(Math.floor));
    for (
      let run = random.pick([1, 1, 1, 5, 300]), at = 0;
      at < (body.length > 999 ? 1 : run);
      at++
    ) {
      const expiresMicros = lifetime === null ? 0 : Math.min(timeMicros + lifetime, 2 ** 53 - 1);
      const numbers = { timeMicros, restNanos: (990 + at) % 1000, expiresMicros, tags, back };
      samples.push({ sequence: ++sequence, subject, body, headers, ...numbers });
    }
  }
  return samples;
}

const plain = (sequence: number): Sample => ({
  sequence,
  subject: "s",
  body: "secret ".repeat(30),
});

describe("the index of an object", () => {
  test.each(seeds(12))("describes every message, and sums up each subject (seed %d)", (seed) => {
    const samples = randomSamples(new SimulatedRandom(seed), 1500);
    const { object, index: bytes } = objectOf(samples, null);
    const index = decoded(bytes);
    expect(isIndexOf(object, index)).toBe(true);
    const view = new MessageView();
    const found = samples.map(({ sequence }, position) => {
      const after = (samples[position - 1]?.sequence ?? -1) + 1;
      index.describe(index.find(sequence), view);
      const { subject, timeMicros, restNanos, expiresMicros, headerLength, bodyLength } = view;
      const links = [index.findFrom(after), index.find(after) >= 0, index.previousAt(position)];
      const lengths = [headerLength, bodyLength, index.tagsAt(position)];
      return [view.sequence, subject, timeMicros, restNanos, expiresMicros, ...lengths, ...links];
    });
    const expected = samples.map((one, position) => {
      const { sequence, subject, timeMicros, restNanos, expiresMicros, back } = one;
      const previous = back > 1 ? unknownNeighbour : back && sequence - 1;
      const links = [position, (samples[position - 1]?.sequence ?? -1) + 1 === sequence, previous];
      const lengths = [one.headers.length, one.body.length, one.tags];
      return [sequence, subject, timeMicros, restNanos, expiresMicros, ...lengths, ...links];
    });
    expect(found).toEqual(expected);
    expect(index.findFrom(object.lastSequence + 1)).toBe(samples.length);
    const { messages, costs, firstSequences, lastSequences } = index.subjects;
    const totals = [...Map.groupBy(samples, ({ subject }) => subject).values()].map((own) => [
      own.length,
      own.reduce(
        (sum, one) =>
          sum + messageCost("file", utf8Length(one.subject), one.headers.length, one.body.length),
        0,
      ),
      own[0]?.sequence,
      own.at(-1)?.sequence,
    ]);
    expect(
      [...messages].map((count, id) => [count, costs[id], firstSequences[id], lastSequences[id]]),
    ).toEqual(totals);
  });

  test("keeps any text in subjects", async () => {
    const view = new MessageView();
    await fc.assert(
      fc.property(fc.array(anyText, { minLength: 1 }), (subjects) => {
        const samples = subjects.map((subject, at) => ({ ...plain(at + 1), subject }));
        const index = decoded(objectOf(samples, null).index);
        for (const [at, subject] of subjects.entries()) {
          index.describe(at, view);
          expect(view.subject).toBe(subject);
        }
      }),
    );
  });

  test("takes less than a byte per message for a run of similar messages", () => {
    expect(objectOf([...range(1, 10_000)].map(plain), null).index.length).toBeLessThan(2000);
  });

  test("keeps the header traits that expiry needs, apart from the tags", () => {
    const writer = new ObjectWriter(formatDeps, headerTraitsOf);
    writer.begin(null);
    for (const [at, line] of ["Nats-TTL: never", "KV-Operation: PURGE", "A: b"].entries()) {
      writer.add(recordOf({ ...plain(at + 1), tags: 1, headers: `NATS/1.0\r\n${line}\r\n\r\n` }));
    }
    const index = decoded(writer.finish("a", 1, 3).index);
    const view = new MessageView();
    const traits = [0, 1, 2].map((position) => {
      index.describe(position, view);
      return [headerTraitsOf(view), index.tagsAt(position)];
    });
    expect(traits).toEqual([
      [headerTrait.neverExpires, 1],
      [headerTrait.isMarker, 1],
      [0, 1],
    ]);
  });

  test.each(seeds(4))(
    "is rejected or searched without an exception after random changes (seed %d)",
    (seed) => {
      const random = new SimulatedRandom(seed);
      const { object, index: intact } = objectOf(randomSamples(random, 300), null);
      const view = new MessageView();
      let rejected = 0;
      for (let round = 0; round < 1000; round++) {
        const bytes = intact.slice(0, random.isOne(10) ? random.below(intact.length) : undefined);
        for (let changes = 1 + random.below(3); changes > 0; changes--) {
          bytes[random.below(bytes.length || 1)] = random.pick([0, 0x7f, 0xff, random.below(256)]);
        }
        const index = ObjectIndex.decode(bytes);
        rejected += isIndexOf(object, index) ? 0 : 1;
        index?.describe(index.findFrom(object.firstSequence + random.below(400)), view);
      }
      expect(rejected).toBeGreaterThan(300);
    },
  );
});

describe("an object", () => {
  const samples = [...range(1, 600)].map(plain);

  test("is compressed and encrypted, including its subjects", () => {
    const { storage, archive } = new RemoteRig(0, "key");
    const sealer = storage.sealerOf(archive, "s2");
    const named = samples.map((one) => ({ ...one, subject: "secret.subject" }));
    const { object, bytes, index } = objectOf(named, sealer);
    expect(utf8Text(bytes)).not.toContain("secret");
    expect(object.size).toBeLessThan(object.messageBytes / 5);
    expect(openIndex(formatDeps, sealer, object, bytes.subarray(-object.indexSize))).toEqual(index);
  });

  test("has an index that fails with any changed byte, and under another name", () => {
    const { object, bytes } = objectOf(samples, null);
    const tail = bytes.slice(-object.indexSize);
    expect(() => openIndex(formatDeps, null, { ...object, name: "b" }, tail)).toThrow("checksum");
    for (let at = 0; at < tail.length; at++) {
      const changed = tail.with(at, (tail[at] ?? 0) ^ 4);
      expect(() => openIndex(formatDeps, null, object, changed)).toThrow(SealError);
      expect(() => openIndex(formatDeps, null, object, tail.subarray(0, at))).toThrow(SealError);
    }
  });

  test("rejects a block of the same size from another object", () => {
    const own = objectOf(samples, null);
    const other = objectOf(
      samples.map((one) => ({ ...one, subject: "t" })),
      null,
    );
    const { blocks } = decoded(own.index);
    const open = (bytes: Uint8Array): Uint8Array =>
      openBlock(formatDeps, null, blocks, 1, bytes.subarray(blocks.offsets[1], blocks.offsets[2]));
    expect(open(own.bytes).length).toBe(blocks.recordBytes[1] ?? -1);
    expect(() => open(other.bytes)).toThrow("wrong checksum");
  });
});

describe("the object writer", () => {
  test("takes a range of records up to a limit, a gap or a cut record", () => {
    const bytes = concatBytes(
      [1, 2, 3, 4, 6, 7].map((sequence) => recordOf(plain(sequence)).bytes),
    );
    const size = bytes.length / 6;
    const writer = new ObjectWriter(formatDeps);
    writer.begin(null);
    const lastAfter = (start: number, end: number, upTo: number): number => {
      writer.addRecords({ layout: recordLayout.file, bytes, start, end }, upTo);
      return writer.lastSequence;
    };
    expect(lastAfter(0, bytes.length, 2)).toBe(2);
    expect(lastAfter(size, bytes.length, 9)).toBe(4);
    expect(lastAfter(4 * size, bytes.length - 1, 9)).toBe(6);
    expect(writer.finish("a", 1, 6).bytes).toEqual(
      objectOf([1, 2, 3, 4, 6].map(plain), null).bytes,
    );
  });

  test("leaves out other records, and writes the same bytes as for single messages", () => {
    const samples = randomSamples(new SimulatedRandom(1), 2000).map((one, at) => ({
      ...one,
      sequence: at + 1,
    }));
    const marker = recordOf(plain(0)).bytes.with(fieldOffset.kind, recordKind.mark);
    const bytes = concatBytes(
      samples.flatMap((one, at) => [recordOf(one).bytes, ...(at % 97 === 0 ? [marker] : [])]),
    );
    const writer = new ObjectWriter(formatDeps);
    writer.begin(null);
    writer.addRecords(
      { layout: recordLayout.file, bytes, start: 0, end: bytes.length },
      samples.length,
    );
    expect(writer.finish("a", 1, samples.length).bytes).toEqual(objectOf(samples, null).bytes);
  });

  test("is full at its limits on bytes, messages and the size of the index", () => {
    const writer = new ObjectWriter(formatDeps);
    const fill = (subjectOf: (sequence: number) => string, maxBytes?: number): number => {
      writer.begin(null, maxBytes);
      for (let sequence = 1; !writer.isFull; sequence++) {
        writer.add(recordOf({ sequence, subject: subjectOf(sequence), body: "" }));
      }
      return writer.messages;
    };
    expect(fill(() => "s", 530)).toBe(10);
    expect(fill(() => "s")).toBe(maxObjectMessages);
    expect(fill((sequence) => `${sequence}`.padEnd(1000, "s"))).toBeLessThan(1100);
    expect(writer.finish("a", 1, 2000).index.length).toBeLessThan(maxObjectIndexBytes * 1.1);
  });
});
