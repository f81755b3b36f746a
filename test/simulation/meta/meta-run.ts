// Simulates a cluster whose meta group creates, moves and deletes streams while servers fail. In
// the end, each server must have exactly the replicas assigned to it.

import { utf8Bytes } from "../../../src/base/text.ts";
import { encodeMetaEntry, type MetaEntry } from "../../../src/jetstream/meta-group/meta-entry.ts";
import { isMetaGroup } from "../../../src/jetstream/meta-group/meta-group.ts";
import { assignmentsIn, type MetaState } from "../../../src/jetstream/meta-group/meta-state.ts";
import { type Candidate, choosePeers } from "../../../src/jetstream/meta-group/placement.ts";
import { type PeerId, peerOf, type ReplicaId } from "../../../src/replication/replica-id.ts";
import { layLine, lineOfSeed } from "../host/drawn-line.ts";
import { drawPartialFailure, hasLastingFailure } from "../host/partial-failure.ts";
import type { SimulatedRandom } from "../host/simulated-random.ts";
import { Simulation } from "../host/simulation.ts";
import { encodePut } from "../replication/key-value-state.ts";
import { checkLastingFailure } from "../replication/unfit-groups.ts";
import { ClusteredServer } from "./clustered-server.ts";

const maxStreams = 6;
const healedSeconds = 90;
const maxHistory = 60;

export class MetaRun {
  readonly history: string[] = [];
  readonly #simulation: Simulation;
  readonly #random: SimulatedRandom;
  readonly #hasLastingFailure: boolean;
  readonly #servers: readonly ClusteredServer[];
  #names = 0;

  constructor(seed: number) {
    this.#simulation = new Simulation(seed);
    this.#hasLastingFailure = hasLastingFailure(seed);
    this.#random = this.#simulation.random;
    const count = 3 + this.#random.below(3);
    const addresses = Array.from({ length: count }, (_, at) => `10.0.0.${at + 1}`);
    this.history.push(layLine(this.#simulation.network, addresses, lineOfSeed(seed, count)));
    this.#servers = addresses.map(
      (address) => new ClusteredServer(this.#simulation, address, addresses),
    );
    for (const server of this.#servers) {
      server.begin();
    }
  }

  play(): void {
    // In some runs, failures begin before the cluster has bootstrapped.
    this.#pass(this.#random.below(15_000));
    for (let left = 20 + this.#random.below(60); left > 0; left--) {
      this.#order();
      if (this.#random.isOne(5)) {
        this.#fail();
      }
      this.#pass(this.#random.below(1500));
    }
    for (const server of this.#servers) {
      if (server.service === null) {
        server.begin();
      }
    }
    this.#simulation.network.healAll();
    this.#converge();
    if (this.#hasLastingFailure) {
      checkLastingFailure(
        this.#simulation,
        new Map(this.#servers.map(({ address, service }) => [address, service?.replicator])),
        (group) =>
          isMetaGroup(group)
            ? encodeMetaEntry({ kind: "streamGone", group: "unknown" })
            : encodePut({ key: "probe", value: "" }),
        (event) => this.#note(event),
      );
      this.#converge();
    }
  }

  #converge(): void {
    let difference: string | null = "nothing was looked at";
    for (let second = 0; second < healedSeconds && difference !== null; second++) {
      this.#pass(1000);
      difference = this.#difference();
    }
    if (difference !== null) {
      throw new Error(difference);
    }
  }

  get #leader(): ClusteredServer | undefined {
    return this.#servers.find((server) => server.leadsAll);
  }

  #tell(entry: MetaEntry): void {
    this.#leader?.service?.meta.propose(entry);
  }

  #pass(millis: number): void {
    this.#simulation.time.advance(millis);
  }

  #order(): void {
    const state = this.#leader?.service?.meta.state ?? null;
    if (state === null) {
      return;
    }
    const kind = this.#random.below(10);
    const streams = [...state.streams.values()];
    const placed = streams.length > 0 ? this.#random.pick(streams) : undefined;
    if (kind < 3 && streams.length < maxStreams) {
      this.#make();
    } else if (kind < 5 && placed !== undefined) {
      this.#move(placed.stream.group, placed.replicas);
    } else if (kind < 6 && placed !== undefined) {
      this.#note(`${placed.stream.group} is deleted`);
      this.#tell({ kind: "streamGone", group: placed.stream.group });
    } else if (placed !== undefined) {
      const { group } = placed.stream;
      const leading = this.#servers.find((server) => server.group(group)?.isLeading);
      leading?.group(group)?.propose(encodePut({ key: "a key", value: String(kind) }));
    }
  }

  #make(): void {
    this.#names++;
    const group = `S-${this.#names}`;
    const initialMembers = this.#choose(group, this.#random.pick([1, 3]), []);
    if (initialMembers.length === 0) {
      // No servers are known yet.
      return;
    }
    const stream = {
      group,
      account: "A",
      name: group,
      initialMembers,
      isInMemory: false,
      maxBytes: 0,
    };
    this.#note(`${group} is made with ${initialMembers.length}`);
    this.#tell({ kind: "stream", stream: { ...stream, description: utf8Bytes("{}") } });
  }

  /** Keeps some replicas and adds others. The number of replicas may grow or shrink. */
  #move(group: string, old: readonly ReplicaId[]): void {
    const staying = old.slice(0, this.#random.below(old.length + 1)).map(peerOf);
    const replicas = this.#choose(group, this.#random.pick([1, 3]), staying);
    this.#note(`${group} goes from ${old.length} to ${replicas.length}, ${staying.length} stay`);
    this.#tell({ kind: "replicas", group, replicas, avoided: [] });
  }

  #choose(group: string, replicas: number, staying: readonly PeerId[]): readonly ReplicaId[] {
    const state = this.#leader?.service?.meta.state;
    const candidates = [...(state?.servers.values() ?? [])].map(
      ({ peer, cluster, tags, fileBytes }): Candidate => {
        const streams = state ? wantedAt(state, peer).length : 0;
        const load = { streams, replicated: streams, leaders: 0, availableBytes: fileBytes };
        return { peer, cluster, tags, isOnline: true, ...load };
      },
    );
    const chosen = choosePeers(
      candidates,
      {
        replicas,
        clusters: ["C"],
        tags: [],
        maxBytes: 0,
        uniqueTag: "",
        maxReplicatedStreams: 0,
        staying,
        excluded: [],
      },
      this.#random,
    );
    return state?.replicasAt(group, chosen.ok ? chosen.value : staying, this.#random) ?? [];
  }

  #fail(): void {
    const server = this.#random.pick(this.#servers);
    if (server.service === null) {
      server.begin();
    } else if (this.#random.isOne(3)) {
      const other = this.#random.pick(this.#servers);
      const failure = drawPartialFailure(this.#simulation, server.address, other.address);
      this.#note(failure.description);
      this.#simulation.time.after(6000, failure.repair);
    } else {
      const hasPower = this.#random.isOne(2);
      this.#note(`${server.address} ${hasPower ? "is killed" : "loses its power"}`);
      server.end(hasPower);
    }
  }

  /** Returns null if every server has exactly its assigned replicas. */
  #difference(): string | null {
    const meta = this.#leader?.service?.meta;
    const state = meta?.state ?? null;
    if (state === null || state.erasing.size > 0) {
      return `${state?.erasing.size} replicas are to be erased`;
    }
    const deciding = meta?.group?.members.voters.map(peerOf).sort().join();
    if (
      deciding !==
      this.#servers
        .map(({ peer }) => peer)
        .sort()
        .join()
    ) {
      return `the meta group is ${deciding}`;
    }
    for (const server of this.#servers) {
      const { peer } = server;
      const wanted = wantedAt(state, peer ?? "").map(({ group, replica }) => `${group} ${replica}`);
      const there = [...server.replicas].sort();
      if (wanted.sort().join() !== there.join()) {
        return `${server.address} should have ${wanted.join(", ")}, and has ${there.join(", ")}`;
      }
    }
    for (const [group, { replicas, leaving }] of state.streams) {
      const leader = this.#servers.find((server) => server.group(group)?.isLeading);
      const voters = leader?.group(group)?.members.voters ?? [];
      if (leaving.length > 0 || [...voters].sort().join() !== [...replicas].sort().join()) {
        return `${group} should have ${replicas.join(", ")}, and has ${voters.join(", ")}`;
      }
    }
    return null;
  }

  #note(what: string): void {
    this.history.push(`${Math.round(this.#simulation.time.monotonicMillis())} ${what}`);
    this.history.splice(0, this.history.length - maxHistory);
  }
}

/** The replicas that a server should have. */
function wantedAt({ streams }: MetaState, peer: string) {
  return [...streams.values()].flatMap((placed) => assignmentsIn(placed, peer as PeerId));
}
