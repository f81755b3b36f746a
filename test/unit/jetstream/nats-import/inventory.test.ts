import { expect, test } from "bun:test";
import { decode, encode } from "../../../../src/jetstream/codec.ts";
import { inventoryCodec, namesByPeer } from "../../../../src/jetstream/nats-import/inventory.ts";

const found = {
  account: "A",
  name: "S",
  description: Uint8Array.of(7),
  lastSequence: 10,
  messages: 9,
  isDamaged: false,
  consumers: [],
};

const consumer = {
  name: "C",
  description: Uint8Array.of(8),
  snapshot: null,
  logIndex: 4,
  deliveries: 3,
  deliveredSequence: 2,
  pending: 1,
};

test("an inventory of release 1.0.0 is read, without sizes and checkpoints", () => {
  expect(decode(inventoryCodec, Uint8Array.fromHex("0101016100010141015301070a090000"))).toEqual({
    peers: ["a"],
    assignments: null,
    streams: [{ ...found, bytes: 0, checkpoints: [], unstoredMessages: 0 }],
  });
});

test("an inventory keeps each stream's size, checkpoints and unstored messages, and the Raft terms", () => {
  const streams = [1, 2].map((bytes) => ({
    ...found,
    bytes,
    unstoredMessages: 20 + bytes,
    consumers: [{ ...consumer, logTerm: 10 + bytes }],
    checkpoints: [{ sequence: 10, messages: 9, sum: 2 ** 32 - bytes }],
  }));
  const inventory = { peers: ["a"], assignments: { term: 3, index: 9, streams: [] }, streams };
  expect(decode(inventoryCodec, encode(inventoryCodec, inventory))).toEqual(inventory);
});

test.each([
  ["alpha", "alpha"],
  ["nats-1", "nats-12"],
  ["eu1-node01-a", "eu1-node07-a"],
])("the hint %s recovers the server name %s", (hint, name) => {
  expect(namesByPeer([hint], (text) => `#${text}`).get(`#${name}`)).toBe(name);
});
