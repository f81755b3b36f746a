import { expect, test } from "bun:test";
import * as fc from "fast-check";
import { maxSessionQueueBytes } from "../../../src/mqtt/message/delivery-queue.ts";
import type { Message } from "../../../src/mqtt/message/message.ts";
import {
  type Entry,
  entryCodec,
  type Operation,
  receipt,
} from "../../../src/mqtt/store/operations.ts";
import { decode, encode } from "../../../src/mqtt/store/record-codec.ts";
import { maxEntryOperations, SessionState } from "../../../src/mqtt/store/session-state.ts";
import { SnapshotReader, snapshotChunks } from "../../../src/mqtt/store/snapshot.ts";

const message = (subject: string, payload = Uint8Array.of(1)): Message => ({
  subject,
  reply: "",
  lines: "",
  payload,
  qos: 2,
  retain: false,
  expiresAtMillis: 0,
});
const entry = (number: number, operations: readonly Operation[]): Entry => ({
  format: 1,
  server: "s",
  serverName: "S",
  number,
  atMillis: number * 400,
  operations,
});
const attach = (client: string, cleanStart = false, expirySeconds = 3): Operation => ({
  kind: "attach",
  client,
  connection: 1,
  cleanStart,
  expirySeconds,
  will: { message: message("w"), delaySeconds: 1, expirySeconds: null },
});
const large = message("a.b", new Uint8Array(30_000));
const limits = { sessionBytes: 400_000, accountBytes: 300_000 };
const chunksOf = (state: SessionState): Uint8Array[] => [...Iterator.from(snapshotChunks(state))];

/** Returns an operation for a client, chosen by numbers so that a property test can shrink it. */
function operationOf(state: SessionState, kind: number, client: string, choice: number): Operation {
  const found = state.sessions.get(client);
  const session = found?.number ?? 0;
  const filter = ["a/+", "a/#", "$share/g/a/b", "$share/h/#"][choice] ?? "";
  const number = (found?.queue.first ?? 0) + choice;
  const all: readonly Operation[] = [
    attach(client, choice === 0),
    {
      kind: "detach",
      client,
      connection: 1,
      expirySeconds: choice,
      unsent: number,
      keepsWill: true,
    },
    { kind: "subscribe", session, filter, options: 2, id: 0 },
    { kind: "unsubscribe", session, filter },
    { kind: "publish", message: message("a.b"), from: client, served: [] },
    { kind: "finish", session, numbers: [number] },
    { kind: "received", session, number },
    { kind: "hold", session, packetId: choice, message: message("a.b") },
    { kind: "release", session, packetId: choice, subject: "a.b", served: [] },
    { kind: "due", session },
    { kind: "publish", message: { ...large, qos: 1 }, from: "", served: [] },
    { kind: "publish", message: { ...large }, from: "", served: [], passed: ["g:a.b"] },
    { kind: "publish", message: { ...large }, from: "", served: [], group: "h:>" },
    { kind: "abandon", server: "s" },
  ];
  return all[kind] ?? attach(client);
}

test("a server that starts from a snapshot reaches the same state as one that applies every entry", async () => {
  const step = fc.tuple(
    fc.constantFrom(0, 1, 2, 2, 3, 4, 4, 5, 6, 7, 8, 9, 10, 10, 10, 10, 11, 12, 13),
    fc.constantFrom("x", "y", "z"),
    fc.nat(3),
  );
  const check = (steps: (readonly [number, string, number])[], cut: number): void => {
    const whole = new SessionState();
    const reader = new SnapshotReader();
    const at = cut % steps.length;
    for (const [index, chosen] of steps.entries()) {
      for (const chunk of index === at ? chunksOf(whole) : []) {
        reader.add(chunk);
      }
      const own = { ...entry(index + 1, [operationOf(whole, ...chosen)]), limits };
      whole.apply(own, index + 1);
      const read = decode(entryCodec, encode(entryCodec, own));
      // The second copy stands for an append that was repeated.
      for (const copy of read !== null && index >= at ? [read, read] : []) {
        reader.state.apply(copy, index + 1);
      }
    }
    expect([chunksOf(reader.state), reader.state.bytes]).toEqual([chunksOf(whole), whole.bytes]);
    whole.apply(
      entry(
        1000,
        ["x", "y", "z"].map((client) => ({ kind: "remove", client })),
      ),
      1000,
    );
    expect([whole.bytes, whole.timed.size, whole.owned.size, [...whole.interest.groups]]).toEqual([
      0,
      0,
      0,
      [],
    ]);
  };
  await fc.assert(fc.property(fc.array(step, { minLength: 40, maxLength: 80 }), fc.nat(), check), {
    seed: 1,
    numRuns: 100,
  });
});

test("a full queue drops further messages for that session only", () => {
  const state = new SessionState();
  const subscribe = (at: number, filter: string): Operation => ({
    kind: "subscribe",
    session: maxEntryOperations + at,
    filter,
    options: 1,
    id: 0,
  });
  const publish = (sent: Message): Operation => ({
    kind: "publish",
    message: sent,
    from: "",
    served: [],
  });
  const big = publish(message("big", new Uint8Array(maxSessionQueueBytes / 256)));
  state.apply(
    entry(1, [
      attach("full"),
      attach("other"),
      subscribe(0, "#"),
      subscribe(1, "small"),
      ...Array(256).fill(big),
      publish(message("small")),
    ]),
    1,
  );
  expect(
    Array.from(state.sessions.values(), ({ queue, dropped }) => [queue.size, dropped]),
  ).toEqual([
    [256, 1],
    [1, 0],
  ]);
});

const session = maxEntryOperations;
const subscribed: Entry = entry(1, [
  attach("x", false, 60),
  { kind: "subscribe", session, filter: "#", options: 2, id: 0 },
]);
const queuedSubjects = (state: SessionState): unknown =>
  state.sessions
    .get("x")
    ?.queue.list()
    .map((delivery) => delivery?.message.subject);

test("a late entry of the former owner does not touch a packet identifier that the client has reused", () => {
  const state = new SessionState();
  const hold = (subject: string): Operation => ({
    kind: "hold",
    session,
    packetId: 1,
    message: message(subject),
  });
  const release = (subject: string): Operation => ({
    kind: "release",
    session,
    packetId: 1,
    subject,
    served: [],
  });
  const entries = [
    subscribed,
    { ...entry(2, [attach("x"), hold("old"), release("old"), hold("new")]), server: "t" },
    entry(3, [release("old"), hold("old"), { kind: "unsubscribe", session, filter: "#" }]),
    { ...entry(4, [release("new")]), server: "t" },
  ];
  for (const one of entries) {
    state.apply(one, one.number);
  }
  expect(queuedSubjects(state)).toEqual(["old", "new"]);
});

test.each([
  [0, ["fresh"]],
  [1, ["expired", "fresh"]],
])(
  "expired messages make way in the queue of an absent client, unless it may have seen them (%d sent)",
  (unsent, left) => {
    const state = new SessionState();
    const publish = (subject: string, expiresAtMillis: number): Operation => ({
      kind: "publish",
      message: { ...message(subject), expiresAtMillis },
      from: "",
      served: [],
    });
    state.apply(subscribed, 1);
    state.apply(
      entry(2, [
        publish("expired", 1000),
        { kind: "detach", client: "x", connection: 1, expirySeconds: 60, unsent, keepsWill: false },
      ]),
      2,
    );
    state.apply(entry(3, [publish("fresh", 5000)]), 3);
    expect(queuedSubjects(state)).toEqual(left);
  },
);

test("an entry without limits is applied as in release 1.0.0", () => {
  const apply = (fields: Partial<Entry>): unknown => {
    const state = new SessionState();
    const join = (at: number): Operation => ({
      kind: "subscribe",
      session: session + at,
      filter: "$share/g/a",
      options: 1,
      id: 0,
    });
    const publish = (passed: string[]): Operation => ({
      kind: "publish",
      message: message("a"),
      from: "",
      served: [],
      passed,
    });
    const operations: Operation[] = [
      ...[attach("x"), attach("y"), join(0), publish([]), join(1), publish(["g:a"])],
      { kind: "detach", client: "x", connection: 1, expirySeconds: 0, unsent: 0, keepsWill: true },
    ];
    state.apply({ ...entry(1, operations), ...fields }, 1);
    const { queue } = state.sessions.get("y") ?? {};
    return [
      queue?.size,
      queue?.at(0)?.message === (operations[3] as { message: Message }).message,
      state.pendingWills.size,
    ];
  };
  expect([apply({}), apply({ limits })]).toEqual([
    [1, false, 0],
    [1, true, 1],
  ]);
});

test("a receipt has the form that makes earlier releases discard it and send PUBCOMP", () => {
  expect([receipt.subject.startsWith("$MQTT."), receipt.qos]).toEqual([true, 2]);
});

test("every field of a publish operation is read back as it was written", () => {
  const own = { ...message("ä"), reply: "é", lines: "k: °\r\n", retain: true, expiresAtMillis: 7 };
  const written = entry(1, [
    { kind: "publish", message: own, from: "ü", served: ["ß"], passed: ["ñ"], group: "ø" },
    { kind: "publish", message: own, from: "", served: [] },
  ]);
  expect(decode(entryCodec, encode(entryCodec, written))).toEqual(written);
});
