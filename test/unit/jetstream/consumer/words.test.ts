// Tests the byte formats that consumers parse and write: acknowledgement subjects and bodies, pull
// requests, and saved state. Parsing must not throw on any input.

import { expect, test } from "bun:test";
import {
  ackArgument,
  ackVerbOf,
  delayOf,
} from "../../../../src/jetstream/consumer/ack/ack-handler.ts";
import {
  AckNumbers,
  AckSubject,
  ackPattern,
  flowControlPrefix,
} from "../../../../src/jetstream/consumer/ack/ack-subject.ts";
import { parsePullRequest } from "../../../../src/jetstream/consumer/receive/pull-spec.ts";
import { ChangeWriter, replay } from "../../../../src/jetstream/consumer/state/consumer-changes.ts";
import { ConsumerLedger } from "../../../../src/jetstream/consumer/state/consumer-ledger.ts";
import {
  readSnapshot,
  snapshotOf,
} from "../../../../src/jetstream/consumer/state/consumer-state.ts";
import { MessageView } from "../../../../src/jetstream/store/message-view.ts";

const encoder = new TextEncoder();
const decoder = new TextDecoder();
const names = { stream: "S", consumer: "C", domain: "", accountHash: "HASH", namesDomain: false };

function random(seed: number): (bound: number) => number {
  let state = seed;
  return (bound) => {
    state = (Math.imul(state, 1_664_525) + 1_013_904_223) >>> 0;
    return (state >>> 8) % bound;
  };
}

function written(subject: AckSubject, sequence: number, pending: number): string {
  const view = new MessageView();
  view.sequence = sequence;
  view.timeMicros = 1_795_390_340_000_001;
  view.restNanos = 7;
  subject.write(view, 3, 12_345_678_901, pending);
  return textOf(subject);
}

function textOf({ bytes, start, length }: AckSubject): string {
  return decoder.decode(bytes.subarray(start, start + length));
}

test("the subject of an acknowledgement has nine tokens", () => {
  const subject = new AckSubject(names);
  expect(written(subject, 42, 0)).toBe("$JS.ACK.S.C.3.42.12345678901.1795390340000001007.0");
  expect(written(subject, 99_999_999, 100_000_000)).toBe(
    "$JS.ACK.S.C.3.99999999.12345678901.1795390340000001007.100000000",
  );
  expect(written(subject, Number.MAX_SAFE_INTEGER, 10)).toContain(".9007199254740991.");
  expect(ackPattern(names)).toBe("$JS.ACK.S.C.*.*.*.*.*");
  expect(flowControlPrefix(names)).toBe("$JS.FC.S.C.");
});

test("a reused ack subject always contains the current message's numbers", () => {
  const subject = new AckSubject(names);
  const view = new MessageView();
  const below = random(7);
  let [sequence, consumer, micros, pending] = [1, 1, 1_795_390_340_000_000, 0];
  for (let round = 0; round < 20_000; round++) {
    const jumps = below(50) === 0;
    sequence = jumps ? 10 ** below(16) + below(200) : sequence + 1;
    consumer = jumps ? 10 ** below(16) + below(200) : consumer + below(3);
    micros += jumps ? below(300_000_000) : below(40);
    pending = jumps ? 10 ** below(7) + below(200) : Math.max(0, pending - 1);
    view.sequence = sequence;
    view.timeMicros = jumps && below(2) === 0 ? below(1000) : micros;
    view.restNanos = below(1000);
    const deliveries = below(20) === 0 ? below(200) : 1;
    subject.write(view, deliveries, consumer, pending);
    expect(textOf(subject)).toBe(
      `$JS.ACK.S.C.${deliveries}.${sequence}.${consumer}.${view.timeNanos}.${pending}`,
    );
  }
});

test("the destination subject is written just before the ack subject if it fits", () => {
  const subject = new AckSubject(names);
  written(subject, 1, 0);
  for (const receiver of ["inbox.longer", "a", "x".repeat(128)]) {
    const place = subject.offsetOf(encoder.encode(receiver));
    const end = subject.start + subject.length;
    expect(decoder.decode(subject.bytes.subarray(place, end))).toBe(
      `${receiver}$JS.ACK.S.C.3.1.12345678901.1795390340000001007.0`,
    );
  }
  expect(subject.offsetOf(new Uint8Array(129))).toBe(-1);
  expect(textOf(subject)).toStartWith("$JS.ACK.S.C.3.1.");
});

test("the long ack subject includes the domain and account hash, and allows extra tokens", () => {
  const longer = { ...names, namesDomain: true };
  expect(written(new AckSubject(longer), 1, 0)).toStartWith("$JS.ACK._.HASH.S.C.3.1.");
  expect(ackPattern({ ...longer, domain: "hub" })).toBe("$JS.ACK.hub.HASH.S.C.*.*.*.*.>");
  expect(flowControlPrefix(longer)).toBe("$JS.FC._.HASH.S.C.");
});

test("numbers are parsed from an ack subject, and invalid ones are rejected", () => {
  const numbers = new AckNumbers();
  const read = (text: string): boolean => numbers.read(encoder.encode(text), 0, text.length);
  expect(read("3.42.7.1.0")).toBe(true);
  expect([numbers.deliveries, numbers.streamSequence, numbers.consumerSequence]).toEqual([
    3, 42, 7,
  ]);
  for (const text of [
    "",
    "1",
    "1.2",
    "1..3",
    "1.x.3",
    "1.0.3",
    "1.-2.3",
    "1.99999999999999999999.3",
  ]) {
    expect(read(text)).toBe(false);
  }
});

test("ack verbs are matched by prefix or exactly, depending on the verb", () => {
  const verb = (text: string): string => ackVerbOf(encoder.encode(text), 0, text.length);
  expect(["", "+ACK", "+OK"].map(verb)).toEqual(["ack", "ack", "ack"]);
  expect(["-NAK", "-NAK 5s", "-NAKx"].map(verb)).toEqual(["nak", "nak", "nak"]);
  expect(["+NXT", "+NXT 5", "+TERM", "+TERM why", "+WPI"].map(verb)).toEqual([
    "next",
    "next",
    "term",
    "term",
    "progress",
  ]);
  expect(["+ACK ", "+WPI ", "-NA", "+", "hello", "+O", "+TER"].map(verb)).toEqual(
    Array(7).fill("unknown"),
  );
  expect(ackArgument(encoder.encode("+TERM  why not "), "term")).toBe("why not");
});

test("a delay is JSON or a duration", () => {
  expect(delayOf('{"delay": 1500000000}')).toBe(1500);
  expect(delayOf('{"Delay": 1000000}')).toBe(1);
  expect(delayOf("{}")).toBe(0);
  expect(delayOf("1m0.5s")).toBe(60_500);
  for (const text of ['{"delay": "x"}', "{", "soon", "5"]) {
    expect(delayOf(text)).toBeNull();
  }
});

test("a pull request is a number, JSON, or empty for one message", () => {
  const batch = (text: string): number | string => {
    const parsed = parsePullRequest(text);
    return parsed.ok ? parsed.value.batch : parsed.refusal;
  };
  expect(["", " ", "5", "x", "-1", "{}", '{"batch": 7}', '{"BATCH": 8}'].map(batch)).toEqual([
    1, 1, 5, 1, -1, 0, 7, 8,
  ]);
  expect(batch('{"batch": "x"}')).toBe(
    "json: cannot unmarshal string into Go struct field .batch of type int",
  );
  expect(batch("{")).toBe("unexpected end of JSON input");
});

test("arbitrary acknowledgement and request payloads never throw", () => {
  const below = random(11);
  const numbers = new AckNumbers();
  const seeds = [
    "$JS.ACK.S.C.1.2.3.4.5",
    '-NAK {"delay": 5}',
    '{"batch":1,"expires":5}',
    "+TERM x",
  ];
  for (let round = 0; round < 20_000; round++) {
    const bytes = encoder.encode(seeds[below(seeds.length)]).slice();
    for (let flips = 1 + below(4); flips > 0; flips--) {
      bytes[below(bytes.length)] = below(256);
    }
    const cut = bytes.subarray(0, below(bytes.length + 1));
    numbers.read(cut, Math.min(12, cut.length), cut.length);
    const verb = ackVerbOf(cut, 0, cut.length);
    delayOf(ackArgument(cut, verb));
    parsePullRequest(decoder.decode(cut));
  }
  expect(numbers).toBeDefined();
});

const clock = { now: 5000, wallMillis: 1_795_390_340_000, streamDurable: 0 };

/**
 * Returns a ledger that has had every kind of change, with its snapshot and the changes after it.
 */
function lived(): { ledger: ConsumerLedger; snapshot: Uint8Array; changes: Uint8Array } {
  const ledger = new ConsumerLedger();
  ledger.startAt(1);
  const writer = new ChangeWriter(ledger, clock);
  ledger.recorder = writer;
  for (let sequence = 1; sequence <= 40; sequence += 1 + (sequence % 3)) {
    ledger.deliver(sequence, 4000 + sequence);
  }
  ledger.redeliver(ledger.pending.find(3), 4100);
  ledger.exceed(ledger.pending.find(4));
  const snapshot = snapshotOf(ledger, clock, 17).slice();
  writer.drop();
  ledger.deliver(500, 4900);
  ledger.acknowledge(1);
  ledger.waitFrom(ledger.pending.find(3), 9000);
  ledger.redeliver(ledger.pending.find(500), 4950);
  ledger.exceed(ledger.pending.find(7));
  ledger.forget(4);
  return { ledger, snapshot, changes: writer.take().slice() };
}

function described({ pending, exceeded, ...ledger }: ConsumerLedger): unknown {
  const waiting: number[][] = [];
  for (let index = pending.first(); index !== -1; index = pending.after(index)) {
    waiting.push([
      pending.sequence(index),
      pending.consumerSequence(index),
      pending.deliveries(index),
      Math.round(pending.time(index) / 100),
    ]);
  }
  const { deliveredConsumer, deliveredStream, floorConsumer, floorStream } = ledger;
  return {
    numbers: [deliveredConsumer, deliveredStream, floorConsumer, floorStream],
    exceeded: [...exceeded],
    waiting,
  };
}

test("a ledger is restored from its snapshot and later changes", () => {
  const { ledger, snapshot, changes } = lived();
  const other = new ConsumerLedger();
  expect(readSnapshot(other, snapshot, clock)).toBe(17);
  expect(replay(other, changes, clock)).toBe(true);
  expect(described(other)).toEqual(described(ledger));
});

test("time that passes while the server is down counts towards ack waits", () => {
  const { snapshot, changes } = lived();
  const other = new ConsumerLedger();
  const later = { now: 100, wallMillis: clock.wallMillis + 60_000 };
  readSnapshot(other, snapshot, later);
  replay(other, changes, later);
  const index = other.pending.find(15);
  expect(Math.abs(other.pending.time(index) - (100 - 60_000 - (5000 - 4015)))).toBeLessThan(60);
});

test("setting the clock back does not extend an ack wait", () => {
  const { snapshot } = lived();
  const other = new ConsumerLedger();
  const earlier = { now: 5000, wallMillis: clock.wallMillis - 3_600_000 };
  readSnapshot(other, snapshot, earlier);
  expect(other.pending.time(other.pending.find(15))).toBeLessThanOrEqual(5000);
});

test("damaged bytes are reported without throwing", () => {
  const { snapshot, changes } = lived();
  const below = random(5);
  let refused = 0;
  for (let round = 0; round < 5000; round++) {
    const [damaged, log] = [snapshot.slice(), changes.slice()];
    damaged[below(damaged.length)] = below(256);
    log[below(log.length)] = below(256);
    const ledger = new ConsumerLedger();
    const cut = damaged.subarray(0, below(4) === 0 ? below(damaged.length) : damaged.length);
    const isRead = readSnapshot(ledger, cut, clock) !== null;
    const isReplayed = isRead && replay(ledger, log, clock);
    refused += isReplayed ? 0 : 1;
  }
  expect(refused).toBeGreaterThan(100);
});
