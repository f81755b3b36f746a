// Tests a stream replicated on three servers. Committed messages must reach all of them despite
// leader changes and crashes.

import { describe, expect, test } from "bun:test";
import { nullAccountClient } from "../../../src/jetstream/client/account-client.ts";
import { ReplicatedStream } from "../../../src/jetstream/replica/replicated-stream.ts";
import { MemoryStore } from "../../../src/jetstream/store/memory/memory-store.ts";
import { MessageDraft } from "../../../src/jetstream/stream/publish/message-draft.ts";
import { Stream } from "../../../src/jetstream/stream/stream.ts";
import { defaultStreamSettings } from "../../../src/jetstream/stream/stream-deps.ts";
import type { MemberId } from "../../../src/raft/members.ts";
import type { LogDeps } from "../../../src/storage/log/log-deps.ts";
import { streamDifference } from "../../support/jetstream/stream-difference.ts";
import { unsharedDeps } from "../../support/jetstream/unshared-deps.ts";
import { plainConfig } from "../../unit/jetstream/stream/stream-rig.ts";
import { Simulation } from "../host/simulation.ts";
import { ReplicatedServer } from "./replicated-server.ts";

const group = "S-R3M-stream";
const noMember = "" as MemberId;
const addresses = ["10.0.0.1", "10.0.0.2", "10.0.0.3"] as const;

class StreamCluster {
  readonly simulation: Simulation;
  readonly servers: readonly ReplicatedServer[];
  readonly streams: Map<ReplicatedServer, ReplicatedStream> = new Map();
  acknowledged = 0;

  constructor(seed: number) {
    this.simulation = new Simulation(seed);
    this.servers = addresses.map(
      (address) => new ReplicatedServer(this.simulation, address, addresses),
    );
    for (const server of this.servers) {
      server.otherState = (storage): ReplicatedStream => this.#open(server, storage);
      server.begin();
    }
    const members = this.servers.map(({ running }) => running?.replicator.newReplica() ?? noMember);
    for (const [at, server] of this.servers.entries()) {
      server.place(group, members[at] ?? noMember, members);
      this.#join(server);
    }
  }

  #open(server: ReplicatedServer, { clock, timers, random, log }: LogDeps): ReplicatedStream {
    const store = new MemoryStore({ firstSequence: 0, cost: "memory", onWritten: () => undefined });
    const replicated = new ReplicatedStream({
      makeStream: (makeCommitter) =>
        new Stream({
          ...unsharedDeps(),
          location: { account: "A", stream: "S" },
          config: { ...plainConfig, name: "S", subjects: ["s.*"], storage: "memory" },
          createdNanos: 1n,
          accountClient: nullAccountClient,
          store,
          clock,
          timers,
          random,
          log,
          settings: defaultStreamSettings,
          makeCommitter,
          longWork: timers.scheduler.background,
          budget: {
            mayStore: () => null,
            room: () => Number.POSITIVE_INFINITY,
            changed: () => undefined,
          },
          events: { onFailed: () => undefined, onBatchAbandoned: () => undefined },
        }),
      createdNanos: 1n,
      clock: {
        get now(): number {
          return clock.monotonicMillis();
        },
        get wallMillis(): number {
          return clock.wallMillis();
        },
      },
      consumers: {
        lead: (_replica, _log, _lease, onStarted) => onStarted(),
        stopLeading: () => undefined,
      },
      openFile: null,
      saved: null,
      onHalted: () => undefined,
    });
    this.streams.set(server, replicated);
    return replicated;
  }

  #join(server: ReplicatedServer): void {
    const replicated = this.streams.get(server);
    if (replicated !== undefined) {
      replicated.group = server.group(group) ?? null;
    }
  }

  advance(millis: number): void {
    this.simulation.time.advance(millis);
  }

  get leader(): ReplicatedStream | undefined {
    return this.servers
      .filter(({ running }) => running !== null)
      .map((server) => this.streams.get(server))
      .find((replicated) => replicated?.isLeading);
  }

  publish(count: number): void {
    const { leader } = this;
    for (let left = count; left > 0 && leader !== undefined; left--) {
      const draft = new MessageDraft();
      draft.subject = `s.${left % 3}`;
      draft.setBody(new TextEncoder().encode(`message ${left}`));
      expect(leader.stream.publishing.storeFromOrigin(draft)).toBeNull();
      leader.stream.whenDurable((failure) => {
        this.acknowledged += failure === null ? 1 : 0;
      });
    }
  }

  restart(server: ReplicatedServer): void {
    server.begin();
    this.#join(server);
  }
}

describe("a stream with three replicas", () => {
  test("has acknowledged messages on every replica, even after its leader dies", () => {
    const cluster = new StreamCluster(1);
    cluster.advance(8000);
    cluster.publish(50);
    cluster.advance(1000);
    expect(cluster.acknowledged).toBe(50);
    const dead = cluster.servers.find((server) => cluster.streams.get(server)?.isLeading);
    dead?.end(true);
    cluster.advance(8000);
    cluster.publish(50);
    cluster.advance(1000);
    expect(cluster.acknowledged).toBe(100);
    if (dead !== undefined) {
      cluster.restart(dead);
    }
    cluster.advance(30_000);
    const [first, ...others] = [...cluster.streams.values()].map(({ stream }) => stream);
    expect(first?.store.state.lastSequence).toBe(100);
    for (const other of others) {
      expect(first && streamDifference(first, other)).toBeNull();
    }
  });
});
