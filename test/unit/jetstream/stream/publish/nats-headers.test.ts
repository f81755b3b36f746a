import { expect, test } from "bun:test";
import {
  lineStop,
  NatsHeaders,
  natsHeader,
  natsHeaderNames,
} from "../../../../../src/jetstream/stream/publish/nats-headers.ts";
import { headerBlock } from "../../../../../src/protocol/headers.ts";

const encoder = new TextEncoder();

function read(block: string): NatsHeaders {
  const bytes = encoder.encode(`..${block}..`);
  const headers = new NatsHeaders();
  headers.read(bytes, 2, bytes.length - 4);
  return headers;
}

test("every header the server knows is found by its name", () => {
  const headers = new NatsHeaders();
  for (const [header, name] of Object.values(natsHeader).map(
    (n) => [n, natsHeaderNames[n] ?? ""] as const,
  )) {
    const block = headerBlock([
      ["Other", "x"],
      [name, `value of ${name}`],
    ]);
    headers.read(block, 0, block.length);
    expect([headers.hasOnly(header), headers.text(header)]).toEqual([true, `value of ${name}`]);
  }
});

test("names are case-sensitive, the first occurrence wins, and spaces before a value are ignored", () => {
  const headers = read("NATS/1.0\r\nnats-ttl: 1\r\nNats-TTL:   2 \r\nNats-TTL: 3\r\n\r\n");
  expect([headers.hasOnly(natsHeader.ttl), headers.text(natsHeader.ttl)]).toEqual([true, "2 "]);
  expect(headers.text(natsHeader.messageId)).toBe("");
});

test("numbers must be digits, and an invalid number is distinguished from a missing one", () => {
  const of = (value: string): number | null =>
    read(`NATS/1.0\r\nNats-Expected-Last-Sequence: ${value}\r\n\r\n`).number(
      natsHeader.expectedLastSequence,
    );
  expect([of("12"), of("0"), of(""), of("-1"), of("1x"), of("9".repeat(30))]).toEqual([
    12,
    0,
    null,
    -1,
    -1,
    -1,
  ]);
  expect(read("NATS/1.0\r\n\r\n").number(natsHeader.ttl)).toBeNull();
});

test("an empty value is distinguished from a missing header", () => {
  const headers = read("NATS/1.0 503 Busy\r\nNats-Rollup:\r\n\r\n");
  expect([headers.has(natsHeader.rollup), headers.hasValue(natsHeader.rollup)]).toEqual([
    true,
    false,
  ]);
});

test("header blocks truncated at any point are parsed without throwing", () => {
  const whole = "NATS/1.0 503 Busy\r\nNats-Rollup: sub\r\nNats-Msg-Id: a:b\r\n\r\n";
  for (let length = 0; length <= whole.length; length++) {
    expect(read(whole.slice(0, length)).has(natsHeader.rollup)).toBe(length > whole.indexOf(":"));
  }
  expect(read(whole).text(natsHeader.messageId)).toBe("a:b");
});

test("a line ends at its first CRLF, whatever single CRs and LFs surround it", () => {
  for (let pattern = 0; pattern < 3 ** 6; pattern++) {
    const text = [...pattern.toString(3).padStart(6, "0")]
      .map((digit) => "x\r\n"[Number(digit)])
      .join("");
    const bytes = encoder.encode(`\r${text}\n`);
    const at = text.indexOf("\r\n");
    expect(lineStop(bytes, 1, 7)).toBe(at < 0 ? 7 : at + 1);
  }
});

test("a value is not confused with the previous one of the same header", () => {
  const values = [
    "ab",
    "ab",
    "ac",
    "a",
    "é",
    "é",
    "éa",
    "abc",
    "",
    "x".repeat(200),
    "y".repeat(200),
  ];
  const textOf = (value: string): string =>
    read(`NATS/1.0\r\nNats-Msg-Id: ${value}\r\n\r\n`).text(natsHeader.messageId);
  expect(values.map(textOf)).toEqual(values);
});
