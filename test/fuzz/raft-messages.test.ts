// Fuzzes Raft messages. Valid ones must survive encoding and decoding, and any other bytes must
// either be rejected or decode to a message that a member tolerates.

import { expect, test } from "bun:test";
import { VarintWriter } from "../../src/formats/varint-writer.ts";
import { type Entry, encodeMembers, entryKind, noBytes } from "../../src/raft/entry.ts";
import { RaftLog } from "../../src/raft/log.ts";
import { noState } from "../../src/raft/member-store.ts";
import type { MemberId, Members } from "../../src/raft/members.ts";
import type { Message } from "../../src/raft/message.ts";
import { readMessage, writeMessage } from "../../src/raft/message-layout.ts";
import { RaftNode } from "../../src/raft/raft-node.ts";
import { SimulatedRandom } from "../simulation/host/simulated-random.ts";
import { scaled, seedOr } from "../support/seeds.ts";

const rounds = scaled(5000);
const seed = seedOr(1);
const maxLetter = 20;

function bytesOf(message: Message): Uint8Array {
  const writer = new VarintWriter();
  writeMessage(writer, message);
  return writer.bytes.slice();
}

class AnyMessage {
  readonly #random: SimulatedRandom;

  constructor(random: SimulatedRandom) {
    this.#random = random;
  }

  next(): Message {
    const random = this.#random;
    const term = random.below(6);
    const position = { lastIndex: random.below(9), lastTerm: random.below(4) };
    const isGranted = random.isOne(2);
    const previousIndex = random.below(9);
    const previousTerm = random.below(term + 1);
    const [committed, round] = [random.below(9), random.below(9)];
    const hint = { hintIndex: random.below(9), hintTerm: random.below(4) };
    return random.pick<() => Message>([
      () => ({ kind: "requestPreVote", term, ...position }),
      () => ({ kind: "preVote", term, isGranted }),
      () => ({ kind: "requestVote", term, ...position, isTransfer: isGranted }),
      () => ({ kind: "vote", term, isGranted }),
      () => ({
        kind: "append",
        term,
        previousIndex,
        previousTerm,
        committed,
        round,
        entries: this.#entries(previousIndex, previousTerm, term),
      }),
      () => ({
        kind: "appended",
        term,
        isAccepted: isGranted,
        index: previousIndex,
        ...hint,
        committed,
        round,
      }),
      () => ({
        kind: "installSnapshot",
        term,
        snapshotPoint: { index: previousIndex, term: previousTerm, members: this.#members() },
      }),
      () => ({ kind: "timeoutNow", term }),
      () => ({ kind: "fetch", term, wanted: [{ index: previousIndex, term: previousTerm }] }),
      () => ({
        kind: "fetched",
        term,
        entries: this.#entries(previousIndex, previousTerm, term),
        absent: [{ index: previousIndex, term: previousTerm }],
        snapshotPoint: isGranted ? null : { index: 1, term: 1, members: this.#members() },
      }),
    ])();
  }

  #members(): Members {
    const ids = (): readonly MemberId[] =>
      (["1", "2", "3", "4", "another"] as MemberId[]).filter(() => this.#random.isOne(2));
    return { voters: ids(), leaving: ids(), learners: ids() };
  }

  #entries(previousIndex: number, previousTerm: number, term: number): readonly Entry[] {
    const entries: Entry[] = [];
    for (let left = this.#random.below(4); left > 0; left--) {
      const index = previousIndex + entries.length + 1;
      const min = entries.at(-1)?.term ?? previousTerm;
      const kind = this.#random.pick([entryKind.first, entryKind.data, entryKind.members]);
      const data = kind === entryKind.first ? noBytes : this.#random.bytes(this.#random.below(9));
      const bytes = kind === entryKind.members ? encodeMembers(this.#members()) : data;
      entries.push({ index, term: Math.min(term, min + this.#random.below(2)), kind, bytes });
    }
    return entries;
  }
}

test("every message round-trips through its encoding", () => {
  const random = new SimulatedRandom(seed);
  const messages = new AnyMessage(random);
  for (let round = 0; round < rounds; round++) {
    const message = messages.next();
    expect(readMessage(bytesOf(message))).toEqual(message);
  }
});

/** Feeds one member a message that no correct peer would send. */
function annoy(node: RaftNode, messages: AnyMessage, random: SimulatedRandom): void {
  const bytes = bytesOf(messages.next());
  if (random.isOne(2)) {
    bytes[random.below(bytes.length)] = random.below(256);
  }
  const message = readMessage(random.isOne(9) ? bytes.subarray(0, random.below(9)) : bytes);
  if (message !== null) {
    node.receive(random.pick(["2", "3"]) as MemberId, message);
    node.tick();
  }
  for (const action of node.takeActions()) {
    if (action.kind === "store" && random.isOne(2)) {
      node.stored(action.changes.change);
    } else if (action.kind === "send") {
      expect(readMessage(bytesOf(action.message))).toEqual(action.message);
    }
  }
}

test("arbitrary bytes do not crash a member", () => {
  const random = new SimulatedRandom(seed);
  const messages = new AnyMessage(random);
  const members: Members = { voters: ["1", "2", "3"] as MemberId[], leaving: [], learners: [] };
  for (let round = 0; round < rounds / maxLetter; round++) {
    const log = new RaftLog({ index: 0, term: 0, members });
    const node = new RaftNode("1" as MemberId, { state: noState, log }, random);
    for (let left = maxLetter; left > 0; left--) {
      annoy(node, messages, random);
    }
  }
});
