// Tests the committer and replica of src/jetstream/replica on three servers. A publish on the
// leader is acknowledged once a quorum has the message, and all replicas end up identical.

import { expect, test } from "bun:test";
import { LogCommitter } from "../../../src/jetstream/replica/log/log-committer.ts";
import { StreamReplica } from "../../../src/jetstream/replica/stream-replica.ts";
import { MemoryStore } from "../../../src/jetstream/store/memory/memory-store.ts";
import { MessageView } from "../../../src/jetstream/store/message-view.ts";
import { Stream } from "../../../src/jetstream/stream/stream.ts";
import type { MemberId } from "../../../src/raft/members.ts";
import type { ReplicaGroup } from "../../../src/replication/replica-group.ts";
import type {
  CommittedEntry,
  ReplicatedState,
  SnapshotTarget,
} from "../../../src/replication/replicated-state.ts";
import { type Answer, plainConfig, StreamRig } from "../../unit/jetstream/stream/stream-rig.ts";
import { Simulation } from "../host/simulation.ts";
import { ReplicatedServer } from "./replicated-server.ts";

const addresses = ["10.0.0.1", "10.0.0.2", "10.0.0.3"];
const groupName = "S-R3M-test";
const config = { ...plainConfig, name: "R", subjects: ["r.>"], maxMessages: 5 };

/** The stream on one server. It uses memory storage and is recovered from the other replicas. */
class StreamState implements ReplicatedState {
  readonly durableIndex = 0;
  readonly rig: StreamRig = new StreamRig();
  readonly store: MemoryStore;
  group: ReplicaGroup | undefined;
  isLeading = false;
  readonly #replica: StreamReplica;
  #committer: LogCommitter | null = null;

  constructor() {
    const { time } = this.rig;
    this.store = new MemoryStore({
      firstSequence: 0,
      cost: "memory",
      onWritten: () => time.endOfTurn(() => this.store.settle()),
    });
    const stream = new Stream({
      ...this.rig.deps(config),
      store: this.store,
      makeCommitter: (target) => {
        const log = {
          append: (entry: Uint8Array): number => this.group?.append(entry) ?? 0,
          commitTogether: (first: number, last: number) => this.group?.commitTogether(first, last),
          wantAppend: () => this.group?.wantFlush(),
          refusal: null,
        };
        this.#committer = new LogCommitter(target, log, 0n);
        return this.#committer;
      },
    });
    this.#replica = new StreamReplica(stream, {
      now: time.monotonicMillis(),
      wallMillis: time.wallMillis(),
    });
  }

  apply(entries: readonly CommittedEntry[], index: number): boolean {
    if (this.isLeading) {
      this.#committer?.committed(index);
      return true;
    }
    return entries.every((entry) => this.#replica.apply(entry.index, entry.bytes));
  }

  flush(mayWait: boolean): boolean {
    return this.#committer?.appendChanges(mayWait) ?? false;
  }

  lead(): void {
    this.isLeading = true;
    this.#replica.stream.start();
  }

  stopLeading(): void {
    this.isLeading = false;
    this.#committer?.abandon();
    this.#replica.stream.stop();
  }

  makeDurable(): void {
    // Memory storage has nothing to persist.
  }

  halted(): void {
    this.stopLeading();
  }

  openSnapshot(): null {
    return null;
  }

  receiveSnapshot(): SnapshotTarget {
    throw new Error("nobody gives copies here");
  }

  get bodies(): readonly string[] {
    const view = new MessageView();
    const { firstSequence, lastSequence } = this.store.state;
    const found: string[] = [];
    for (let sequence = firstSequence; sequence <= lastSequence; sequence++) {
      if (this.store.read(sequence, view)) {
        found.push(`${sequence} ${new TextDecoder().decode(view.body)}`);
      }
    }
    return found;
  }
}

class StreamTrio {
  readonly simulation: Simulation = new Simulation(1);
  readonly states: StreamState[] = [];
  readonly #servers: readonly ReplicatedServer[];

  constructor() {
    this.#servers = addresses.map(
      (address) => new ReplicatedServer(this.simulation, address, addresses),
    );
    const ids = this.#servers.map((server) => {
      server.otherState = () => {
        const state = new StreamState();
        this.states.push(state);
        return state;
      };
      server.begin();
      return server.running?.replicator.newReplica() as MemberId;
    });
    this.#servers.forEach((server, at) => {
      server.place(groupName, ids[at] as MemberId, ids);
      const state = this.states[at];
      if (state !== undefined) {
        state.group = server.group(groupName);
      }
    });
  }

  advance(millis: number): void {
    for (let left = millis; left > 0; left -= 10) {
      this.simulation.time.advance(10);
      for (const { rig } of this.states) {
        rig.time.advance(10);
      }
    }
  }

  get leader(): StreamState {
    const leading = this.states.filter(({ isLeading }) => isLeading);
    expect(leading).toHaveLength(1);
    return leading[0] as StreamState;
  }

  publish(body: string): readonly Answer[] {
    const answers = this.leader.rig.ask("r.a", body);
    this.leader.rig.time.turn();
    return answers;
  }
}

test("a publish is acknowledged once a quorum has it, and limits apply equally on all replicas", () => {
  const trio = new StreamTrio();
  trio.advance(3000);
  const answers = Array.from({ length: 8 }, (_, at) => trio.publish(`message ${at + 1}`));
  expect(answers.flat()).toEqual([]);
  trio.advance(200);
  expect(answers.flat().map(({ body }) => body)).toEqual(
    answers.map((_, at) => `{"stream":"R","seq":${at + 1}}`),
  );
  const expected = [4, 5, 6, 7, 8].map((sequence) => `${sequence} message ${sequence}`);
  expect(trio.states.map(({ bodies }) => bodies)).toEqual([expected, expected, expected]);
});

test("a new leader continues from the old leader's state", () => {
  const trio = new StreamTrio();
  trio.advance(3000);
  trio.publish("one");
  trio.advance(200);
  const old = trio.leader;
  old.group?.transferLeadership();
  trio.advance(500);
  expect(trio.leader).not.toBe(old);
  const answer = trio.publish("two");
  trio.advance(200);
  expect(answer[0]?.body).toBe('{"stream":"R","seq":2}');
  expect(trio.states.map(({ bodies }) => bodies.join())).toEqual(Array(3).fill("1 one,2 two"));
});
