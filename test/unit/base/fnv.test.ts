// These hashes are stored or sent between servers. The expected values are those of release 1.7.0,
// and must never change.

import { expect, test } from "bun:test";
import { fnvOfBytes, fnvOfCodeUnits } from "../../../src/base/fnv.ts";
import { leafHoldKey } from "../../../src/base/holds.ts";
import { bytesAsLatin1 } from "../../../src/base/latin1-text.ts";
import { utf8Bytes } from "../../../src/base/text.ts";
import { digestOf } from "../../../src/jetstream/replica/repair/range-inventory.ts";
import { IdHash } from "../../../src/jetstream/stream/publish/id-hash.ts";
import { hashOf } from "../../../src/jetstream/tier/format/subject-dictionary.ts";
import { unorderedDigest } from "../../../src/replication/state-digest.ts";
import { partitionOf } from "../../../src/subjects/transform.ts";

const texts: readonly string[] = ["", "orders.new", "größe.注文.🦟"];

test("both functions give the published FNV-1a hash of ASCII text", () => {
  expect(fnvOfCodeUnits("foobar")).toBe(0xbf9cf968);
  expect(fnvOfBytes(utf8Bytes("foobar"), 0, 6)).toBe(0xbf9cf968 | 0);
});

test("the hash of a name in a hold key stays the same", () => {
  const hashes = texts.map((text) => fnvOfCodeUnits(text));
  expect(hashes).toEqual([2166136261, 4160623248, 1690986186]);
});

test("the hash of a leaf cluster's hold key stays the same", () => {
  const hashes = texts.map((text) => leafHoldKey(12345, text));
  expect(hashes).toEqual([1092398588, 2013143721, 1206749979]);
});

test("the hash of a partition stays the same", () => {
  const hashes = texts.map((text) => partitionOf(text, 1_000_000_007));
  expect(hashes).toEqual([166136247, 160623220, 354245901]);
});

test("the hash of a replica's state stays the same", () => {
  const hashes = texts.map((text) => unorderedDigest([text, "other"]));
  expect(hashes).toEqual([3875837630, 2103291406, 2993933828]);
});

test("the hash of a subject in tiered storage stays the same", () => {
  const hashes = texts.map((text) => hashOf(utf8Bytes(`<${text}>`), 1, utf8Bytes(text).length));
  expect(hashes).toEqual([-2128764932, -134218388, -940821255]);
});

test("the hash of a subject in an MQTT mark stays the same", () => {
  const hashes = texts.map((text) => fnvOfCodeUnits(bytesAsLatin1(text), 0));
  expect(hashes).toEqual([0, 151164857, 2322542925]);
});

test("the hash of a message ID stays the same", () => {
  const hashes = texts.map((text) => {
    const hash = new IdHash();
    hash.ofText(text);
    return hash.one;
  });
  expect(hashes).toEqual([-1840726352, -1531535110, -95973561]);
});

test("the digest of a range of messages stays the same", () => {
  const inventory = {
    below: 2 ** 40,
    present: [1, 2],
    lost: [3, 4],
    hashes: [7, 0xfedcba98],
    readBytes: 0,
  };
  expect(digestOf(inventory)).toBe(3613929115869542);
});
