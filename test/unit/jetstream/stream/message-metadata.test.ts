import { expect, test } from "bun:test";
import { goTime } from "../../../../src/formats/go-time.ts";
import {
  MessageMetadata,
  type MetadataPurpose,
} from "../../../../src/jetstream/stream/message-metadata.ts";

const encoder = new TextEncoder();
const decoder = new TextDecoder();
const none = new Uint8Array(0);

test("metadata headers are appended after the message's own headers", () => {
  const metadata = new MessageMetadata("S");
  const own = encoder.encode("..NATS/1.0\r\nA: b\r\n\r\n..");
  metadata.begin(own, 2, own.length - 4, "get");
  metadata.subject(encoder.encode("xs.a"), 1, 3);
  metadata.sequence(42);
  metadata.line("Nats-Num-Pending: ", 0);
  metadata.end();
  expect(decoder.decode(metadata.block)).toBe(
    "NATS/1.0\r\nA: b\r\nNats-Stream: S\r\nNats-Subject: s.a\r\nNats-Sequence: 42\r\nNats-Num-Pending: 0\r\n\r\n",
  );
});

test("metadata replaces message headers with the same keys", () => {
  const metadata = new MessageMetadata("S");
  const before =
    "Nats-Stream: A\r\nNats-Msg-Size: 3\r\nNats-Last-Sequence: 7\r\nNats-Streams: x\r\n";
  const own = encoder.encode(`NATS/1.0\r\n${before}nats-stream: y\r\nNats-Time-Stamp:z\r\n\r\n`);
  const kept = (purpose: MetadataPurpose): string => {
    metadata.begin(own, 0, own.length, purpose);
    return decoder.decode(metadata.block);
  };
  const [size, last] = ["Nats-Msg-Size: 3\r\n", "Nats-Last-Sequence: 7\r\n"];
  const rest = "Nats-Streams: x\r\nnats-stream: y\r\nNats-Stream: S\r\n";
  expect(kept("get")).toBe(`NATS/1.0\r\n${size}${last}${rest}`);
  expect(kept("batch")).toBe(`NATS/1.0\r\n${size}${rest}`);
  expect(kept("republish")).toBe(`NATS/1.0\r\n${size}${rest}`);
  expect(kept("bare")).toBe(`NATS/1.0\r\n${rest}`);
});

test("timestamps use the standard format", () => {
  const metadata = new MessageMetadata("S");
  const times: readonly (readonly [number, number])[] = [
    [0, 0],
    [1_795_390_341_000_000, 0],
    [1_795_390_341_120_000, 0],
    [1_795_390_341_000_001, 7],
    [951_868_799_999_999, 999],
    [1_709_164_800_000_000, 1],
    [4_102_444_800_000_000, 500],
  ];
  for (const [micros, rest] of times) {
    metadata.begin(none, 0, 0, "get");
    metadata.time(micros, rest);
    metadata.end();
    const text = goTime(BigInt(micros) * 1000n + BigInt(rest));
    expect(decoder.decode(metadata.block)).toBe(
      `NATS/1.0\r\nNats-Stream: S\r\nNats-Time-Stamp: ${text}\r\n\r\n`,
    );
  }
});

test("the buffer grows to fit its input", () => {
  const metadata = new MessageMetadata("S");
  const subject = "s.".padEnd(5000, "x");
  metadata.begin(none, 0, 0, "get");
  metadata.subjectText(subject);
  metadata.end();
  expect(decoder.decode(metadata.block)).toBe(
    `NATS/1.0\r\nNats-Stream: S\r\nNats-Subject: ${subject}\r\n\r\n`,
  );
});
