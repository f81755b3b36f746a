import { expect, test } from "bun:test";
import { headerEntries } from "../../../../../src/protocol/headers.ts";
import { StreamRig } from "../stream-rig.ts";

test("a stored message is republished with its sequence and the previous sequence on its subject", () => {
  const rig = new StreamRig({ republish: { src: "s.>", dest: "copy.>", headersOnly: false } });
  const heard = rig.listen("copy.>");
  rig.publish("s.a", "one");
  rig.publish("s.b", "two", { A: "1" });
  rig.publish("s.a", "three");
  expect(
    heard.map(({ subject, headers, body }) => [
      subject,
      Object.fromEntries(headerEntries(headers)),
      new TextDecoder().decode(body),
    ]),
  ).toEqual([
    ["copy.a", facts("s.a", 1, 0), "one"],
    ["copy.b", { A: "1", ...facts("s.b", 2, 0) }, "two"],
    ["copy.a", facts("s.a", 3, 1), "three"],
  ]);
});

test("an already republished message gets only the new stream's republish headers", () => {
  const rig = new StreamRig({ republish: { src: "s.>", dest: "copy.>", headersOnly: false } });
  const heard = rig.listen("copy.>");
  rig.publish("s.a", "one", { A: "1", ...facts("old", 7, 6), "Nats-Stream": "OLD" });
  const entries = headerEntries(heard[0]?.headers ?? new Uint8Array(0));
  expect(entries).toEqual(Object.entries({ A: "1", ...facts("s.a", 1, 0) }));
});

test("headers-only republishing reports the size of the omitted body", () => {
  const rig = new StreamRig({ republish: { src: ">", dest: "copy.>", headersOnly: true } });
  const heard = rig.listen("copy.>");
  rig.publish("s.a", "one");
  expect(heard.map(({ body }) => body.length)).toEqual([0]);
  expect(headerEntries(heard[0]?.headers ?? new Uint8Array(0)).at(-1)).toEqual([
    "Nats-Msg-Size",
    "3",
  ]);
});

test("a message is republished once durable, before the acknowledgement, and only if it matches", () => {
  const rig = new StreamRig({ republish: { src: "s.a", dest: "copy", headersOnly: false } });
  const heard = rig.listen("copy");
  rig.delaysWrites = true;
  rig.ask("s.a");
  rig.ask("s.b");
  rig.time.turn();
  expect(heard).toHaveLength(0);
  rig.release();
  expect(heard).toHaveLength(1);
});

test("a failed store republishes nothing", () => {
  const rig = new StreamRig({ republish: { src: "s.a", dest: "copy", headersOnly: false } });
  const heard = rig.listen("copy");
  rig.delaysWrites = true;
  rig.ask("s.a");
  rig.store.break("gone");
  expect(heard).toHaveLength(0);
});

function facts(subject: string, sequence: number, last: number): Record<string, string> {
  return {
    "Nats-Stream": "S",
    "Nats-Subject": subject,
    "Nats-Sequence": String(sequence),
    "Nats-Time-Stamp": "2026-11-22T23:32:21Z",
    "Nats-Last-Sequence": String(last),
  };
}
