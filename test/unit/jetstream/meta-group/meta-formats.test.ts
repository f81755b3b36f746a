// Pins the bytes of the meta group's entries and messages, which servers of earlier releases must
// be able to read.

import { expect, test } from "bun:test";
import { encodeMetaEntry, readMetaEntry } from "../../../../src/jetstream/meta-group/meta-entry.ts";
import {
  encodeMetaMessage,
  readMetaMessage,
} from "../../../../src/jetstream/meta-group/meta-message.ts";

const stream = {
  group: "g",
  account: "A",
  name: "S",
  initialMembers: ["r"],
  isInMemory: true,
  maxBytes: 9,
  description: Uint8Array.of(7),
};

test.each<[string, object]>([
  [
    "01000161016e01430101740506",
    {
      kind: "server",
      server: { peer: "a", name: "n", cluster: "C", tags: ["t"], fileBytes: 5, memoryBytes: 6 },
    },
  ],
  ["01010161", { kind: "serverGone", peer: "a" }],
  ["010201670141015301017201090107", { kind: "stream", stream }],
  ["01030167", { kind: "streamGone", group: "g" }],
  [
    "0104016701017201016108",
    { kind: "replicas", group: "g", replicas: ["r"], avoided: ["a"], atMillis: 8 },
  ],
  ["01050167017203", { kind: "release", group: "g", replica: "r", placement: 3 }],
  ["01060172", { kind: "erased", replica: "r" }],
  ["0107016701720173", { kind: "replaced", group: "g", replica: "r", by: "s" }],
  ["010801670141015301017201090107", { kind: "brought", stream }],
  ["01090161", { kind: "serverLeaving", peer: "a" }],
  ["010a0161", { kind: "serverLeft", peer: "a" }],
  ["010c016701610162", { kind: "reclaimed", group: "g", replica: "a", by: "b" }],
  ["010b016703", { kind: "settled", group: "g", placement: 3 }],
])("the entry %s keeps its meaning", (hex, expected) => {
  const entry = readMetaEntry(Uint8Array.fromHex(hex));
  expect<object | null>(entry).toEqual(expected);
  expect(entry && encodeMetaEntry(entry).toHex()).toBe(hex);
});

test.each<[string, object]>([
  ["0100", { kind: "ask" }],
  ["0101014d0100", { kind: "tell", group: "M", isFree: true, isAlone: false }],
  ["0102014d010161", { kind: "propose", bootstrap: { id: "M", peers: ["a"] } }],
  ["0103014d0172", { kind: "promise", id: "M", replica: "r" }],
  ["0104014d010161010172", { kind: "found", group: { id: "M", peers: ["a"], replicas: ["r"] } }],
  ["0105014d010161", { kind: "askVoid", bootstrap: { id: "M", peers: ["a"] } }],
  ["0106014d", { kind: "voided", id: "M" }],
  ["0164014d0172", { kind: "join", group: "M", replica: "r" }],
  ["0165014d0401060172", { kind: "report", group: "M", entry: { kind: "erased", replica: "r" } }],
])("the message %s keeps its meaning", (hex, expected) => {
  const message = readMetaMessage(Uint8Array.fromHex(hex));
  expect<object | null>(message).toEqual(expected);
  expect(message && encodeMetaMessage(message).toHex()).toBe(hex);
});

test("a storage limit beyond 2^53 is stored as the largest safe integer, and read so from an earlier release's log", () => {
  const entry = (limit: number): never =>
    ({
      kind: "server",
      server: { peer: "a", name: "n", cluster: "C", tags: [], fileBytes: limit, memoryBytes: 6 },
    }) as never;
  const earlier = Uint8Array.fromHex(`01000161016e014300${"80".repeat(9)}0106`);
  expect(readMetaEntry(earlier)).toEqual(entry(Number.MAX_SAFE_INTEGER));
  expect(encodeMetaEntry(entry(2 ** 63))).toEqual(encodeMetaEntry(entry(Number.MAX_SAFE_INTEGER)));
});
