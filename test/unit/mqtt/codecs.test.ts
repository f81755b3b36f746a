// Tests that every record that MQTT servers store or exchange keeps any text in each of its fields.

import { expect, test } from "bun:test";
import * as fc from "fast-check";
import { textOfBytes, utf8Bytes } from "../../../src/base/text.ts";
import { entriesOf, HeaderLookup, type Message } from "../../../src/mqtt/message/message.ts";
import { type Codec, decode, encode } from "../../../src/mqtt/store/record-codec.ts";
import { anyText as text, validText } from "../../support/any-text.ts";
import { internalsOf } from "../../support/module-internals.ts";

type Any = fc.Arbitrary<unknown>;

const count = fc.maxSafeNat();
const flag = fc.boolean();
const qos = fc.constantFrom(0, 1, 2);
const format = fc.constant(1);
const list = (item: Any): Any => fc.array(item, { maxLength: 4 });
const optional = (item: Any): Any => fc.option(item, { nil: undefined });
const variants = (shapes: Record<string, Record<string, Any>>): Any =>
  fc.oneof(
    ...Object.entries(shapes).map(([kind, shape]) =>
      fc.record({ kind: fc.constant(kind), ...shape }),
    ),
  );

const message: fc.Arbitrary<Message> = fc.record({
  subject: text,
  reply: text,
  lines: text,
  payload: fc.uint8Array({ minLength: 1 }),
  qos,
  retain: flag,
  expiresAtMillis: fc.nat(),
});
const will = fc.option(
  fc.record({ message, delaySeconds: count, expirySeconds: fc.option(count) }),
);
const terms = fc.record({ qos, retain: flag, ids: list(count), queue: text });
const turns = { served: list(text), passed: optional(list(text)) };
const publish = { message, from: text, ...turns, group: optional(text) };
const login = { will, user: optional(validText), login: optional(list(text)) };
const client = { client: text, expirySeconds: count };
const writer = { server: text, number: count, atMillis: count };
const subscription = { filter: text, options: count, id: count };
const session = count;
const operation = variants({
  attach: { ...client, connection: count, cleanStart: flag, ...login },
  detach: { ...client, connection: count, unsent: count, keepsWill: flag },
  abandon: { server: text },
  remove: { client: text },
  subscribe: { session, ...subscription },
  unsubscribe: { session, filter: text },
  publish,
  enqueue: { session, message, terms },
  hold: { session, packetId: count, message },
  release: { session, packetId: count, subject: text, ...turns },
});
const fields = fc.record({
  ...client,
  ...login,
  number: count,
  owner: fc.option(fc.record({ server: text, serverName: validText, connection: count })),
  isResumed: flag,
  detachedAtMillis: count,
  unsent: count,
  dropped: count,
});
const snapshotRecord = variants({
  writer: { ...writer, pending: optional(fc.record({ client: text, will })) },
  session: { fields, first: count },
  subscription,
  held: { packetId: count, message },
  message: { message },
  delivery: { message: count, terms, isReleased: flag },
});

async function codecOf(file: string, name: string): Promise<Codec<unknown>> {
  return (await internalsOf(`src/mqtt/${file}.ts`))[name] as Codec<unknown>;
}

test.each<[string, string, Any]>([
  [
    "entryCodec",
    "store/operations",
    fc.record({ format, ...writer, serverName: validText, operations: list(operation) }),
  ],
  ["chunkCodec", "store/snapshot", list(snapshotRecord)],
  [
    "headCodec",
    "store/snapshot",
    fc.record({ format, upTo: count, subject: text, chunks: count, bytes: count }),
  ],
  [
    "noticeCodec",
    "store/peer-notices",
    fc.record({
      server: text,
      applied: count,
      arrivals: list(fc.record({ client: text, atMillis: count })),
    }),
  ],
  [
    "announcementCodec",
    "session/shared-groups",
    fc.record({ server: text, groups: list(fc.record({ queue: text, members: count })) }),
  ],
  ["transferCodec", "session/shared-groups", fc.record({ queue: text, message, mayTravel: flag })],
])("%s reads what it wrote", async (name, file, values) => {
  const codec = await codecOf(file, name);
  await fc.assert(
    fc.property(values, (value) => {
      expect(decode(codec, encode(codec, value))).toEqual(value);
    }),
  );
});

test("a notice of release 2.0 is read without the flag at its end", async () => {
  const codec = await codecOf("store/peer-notices", "noticeCodec");
  const stored = new Uint8Array([0x94, 0xa1, 0x61, 7, 0x90, 0xc3]);
  expect(decode(codec, stored)).toEqual({ server: "a", applied: 7, arrivals: [] });
});

test("the fast path of a publish writes the same bytes as the general path", async () => {
  const fast = await codecOf("store/operations", "operationCodec");
  const general = await codecOf("store/operations", "operationVariants");
  await fc.assert(
    fc.property(variants({ publish }), (value) => {
      expect(encode(fast, value)).toEqual(encode(general, value));
    }),
  );
});

test("a header that is looked up has the last value of the split block", async () => {
  const piece = fc.constantFrom("A", "AB", "B", ":", " ", "\t", "\r", "\n", "\r\n", "\r\nA:", "ü");
  await fc.assert(
    fc.property(
      fc.array(piece, { maxLength: 20, size: "max" }),
      fc.constantFrom("A", "AB"),
      (pieces, name) => {
        const block = pieces.join("");
        const end = block.indexOf("\r\n");
        const split = new Map(end < 0 ? [] : entriesOf(block.slice(end + 2)));
        expect(new HeaderLookup(block).get(name)).toBe(split.get(name));
      },
    ),
    { numRuns: 2000 },
  );
});

test("a retained message is read back from its headers", async () => {
  const { linesOf, retainedOf } = await internalsOf<{
    linesOf(write: object, nowMillis: number): string;
    retainedOf(stored: object): Message;
  }>("src/mqtt/store/retained-messages.ts");
  await fc.assert(
    fc.property(message, (sent) => {
      const lines = textOfBytes(utf8Bytes(linesOf({ message: sent, time: "" }, 0)));
      const stored = {
        subject: `$MQTT.rmsgs.${sent.subject}`,
        headers: new HeaderLookup(`NATS/1.0\r\n${lines}\r\n`),
        body: sent.payload,
      };
      expect(retainedOf(stored)).toEqual({ ...sent, retain: true });
    }),
  );
});
