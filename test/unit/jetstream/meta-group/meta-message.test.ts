import { expect, test } from "bun:test";
import type {
  BootstrapMessage,
  SavedBootstrap,
} from "../../../../src/jetstream/meta-group/bootstrap.ts";
import {
  encodeBootstrap,
  encodeMetaMessage,
  type MetaMessage,
  readMetaMessage,
  readSavedBootstrap,
} from "../../../../src/jetstream/meta-group/meta-message.ts";
import type { PeerId, ReplicaId } from "../../../../src/replication/replica-id.ts";

const [one, two] = ["one" as PeerId, "two" as PeerId];
const replica = "one-1" as ReplicaId;
const bootstrap = { id: "M-1", peers: [one, two] };
const group = { ...bootstrap, replicas: [replica, "two-1" as ReplicaId] };

const bootstrapMessages: readonly BootstrapMessage[] = [
  { kind: "ask" },
  { kind: "tell", group: "", isFree: true, isAlone: false },
  { kind: "propose", bootstrap },
  { kind: "promise", id: "M-1", replica },
  { kind: "found", group },
  { kind: "askVoid", bootstrap },
  { kind: "voided", id: "M-1" },
];
const messages: readonly MetaMessage[] = [
  ...bootstrapMessages,
  { kind: "join", group: "M-1", replica },
  { kind: "report", group: "M-1", entry: { kind: "erased", replica } },
];

test("messages round-trip, and truncated ones are rejected", () => {
  for (const message of messages) {
    const bytes = encodeMetaMessage(message);
    expect(readMetaMessage(bytes)).toEqual(message);
    for (let length = 0; length < bytes.length; length++) {
      expect(readMetaMessage(bytes.subarray(0, length))).toBeNull();
    }
  }
});

test("a name that could escape its directory or subject is rejected", () => {
  for (const id of ["../M-1", "M.1", "M 1", ""]) {
    const message = { kind: "found", group: { ...group, id } } as const;
    expect(readMetaMessage(encodeMetaMessage(message))).toBeNull();
  }
});

test("a saved bootstrap promise is read back with its owner", () => {
  const saved: SavedBootstrap = { group: "", promised: bootstrap, begun: group, voided: ["M-0"] };
  const bytes = encodeBootstrap(one, saved);
  expect(readSavedBootstrap(bytes)).toEqual({ owner: one, saved });
  expect(readSavedBootstrap(bytes.subarray(1))).toBeNull();
});
