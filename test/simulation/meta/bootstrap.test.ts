// Tests servers that start for the first time in any order, while messages are lost and processes
// crash. They must form one cluster, never two.

import { expect, test } from "bun:test";
import {
  type BootstrapAction,
  type BootstrapMessage,
  MetaBootstrap,
  notBootstrapped,
  type SavedBootstrap,
} from "../../../src/jetstream/meta-group/bootstrap.ts";
import type { PeerId, ReplicaId } from "../../../src/replication/replica-id.ts";
import { seeds } from "../../support/seeds.ts";
import { SimulatedRandom } from "../host/simulated-random.ts";

const healedTicks = 400;

interface Letter {
  readonly from: PeerId;
  readonly to: PeerId;
  readonly message: BootstrapMessage;
}

class Newcomer {
  readonly peer: PeerId;
  saved: SavedBootstrap = notBootstrapped;
  bootstrap: MetaBootstrap | null = null;

  constructor(peer: PeerId) {
    this.peer = peer;
  }
}

class BootstrapRun {
  readonly #random: SimulatedRandom;
  readonly #servers: readonly Newcomer[];
  readonly #letters: Letter[] = [];
  #ids = 0;
  /** For each group, the servers that ever bootstrapped it. */
  readonly #begun: Map<string, Set<PeerId>> = new Map();
  readonly #peersOf: Map<string, number> = new Map();

  constructor(seed: number) {
    this.#random = new SimulatedRandom(seed);
    const count = 1 + this.#random.below(5);
    this.#servers = Array.from({ length: count }, (_, at) => new Newcomer(`server${at}` as PeerId));
  }

  play(): void {
    for (let left = this.#random.below(600); left > 0; left--) {
      const server = this.#random.pick(this.#servers);
      const kind = this.#random.below(20);
      if (server.bootstrap === null) {
        this.#start(server);
      } else if (kind === 0) {
        server.bootstrap = null;
      } else if (kind < 12) {
        this.#deliver(this.#random.isOne(4));
      } else {
        this.#tick(server, this.#random.isOne(3));
      }
    }
    for (let tick = 0; tick < healedTicks; tick++) {
      for (const server of this.#servers) {
        this.#start(server);
        this.#tick(server, false);
      }
      while (this.#letters.length > 0) {
        this.#deliver(false);
      }
    }
    expect(new Set(this.#servers.map(({ saved }) => saved.group)).size).toBe(1);
    expect(this.#servers[0]?.saved.group).not.toBe("");
  }

  #start(server: Newcomer): void {
    server.bootstrap ??= new MetaBootstrap({
      self: server.peer,
      saved: server.saved,
      replica: `${server.peer}-${this.#random.below(1e6)}` as ReplicaId,
      newId: () => {
        this.#ids++;
        return `group${this.#ids}`;
      },
      isAlone: () => false,
    });
  }

  #tick(server: Newcomer, isAlone: boolean): void {
    server.bootstrap?.tick(this.#othersOf(server, isAlone));
    this.#settle(server);
    this.#work(server);
  }

  #othersOf(server: Newcomer, isAlone: boolean): readonly PeerId[] | null {
    const others = this.#servers.filter((other) => other !== server);
    const areThere = !isAlone && others.every(({ bootstrap }) => bootstrap !== null);
    return areThere ? others.map(({ peer }) => peer) : null;
  }

  /** A group elects a leader soon after a majority of its initial members have joined it. */
  #settle({ saved, bootstrap }: Newcomer): void {
    const { begun } = saved;
    const count = this.#servers.filter((other) => other.saved.begun?.id === begun?.id).length;
    if (begun !== null && count * 2 > begun.peers.length && this.#random.isOne(4)) {
      bootstrap?.settled(begun.id, true);
    }
  }

  #deliver(isLost: boolean): void {
    const [letter] = this.#letters.splice(this.#random.below(this.#letters.length), 1);
    const server = this.#servers.find(({ peer }) => peer === letter?.to);
    if (letter !== undefined && !isLost && server?.bootstrap) {
      server.bootstrap.receive(letter.from, letter.message);
      server.bootstrap.proposeIfFirst(this.#othersOf(server, this.#random.isOne(3)));
      this.#work(server);
    }
  }

  #work(server: Newcomer): void {
    for (const action of server.bootstrap?.takeActions() ?? []) {
      // The process may crash between any two actions.
      if (this.#letters.length > 0 && this.#random.isOne(300)) {
        server.bootstrap = null;
        return;
      }
      this.#do(server, action);
    }
  }

  #do(server: Newcomer, action: BootstrapAction): void {
    switch (action.kind) {
      case "save":
        server.saved = action.saved;
        this.#note(server);
        break;
      case "send":
        this.#letters.push({ from: server.peer, to: action.to, message: action.message });
        break;
      case "join":
        server.bootstrap?.settled(action.group, true);
        this.#work(server);
        break;
      case "conflict":
        throw new Error(`two groups: ${action.groups.join(", ")}`);
      default:
    }
  }

  /** Checks that at most one group ever had a majority of its initial members. */
  #note({ peer, saved: { begun } }: Newcomer): void {
    if (begun !== null) {
      const peers = this.#begun.get(begun.id) ?? new Set();
      this.#begun.set(begun.id, peers.add(peer));
      this.#peersOf.set(begun.id, begun.peers.length);
    }
    const alive = [...this.#begun].filter(
      ([id, peers]) => peers.size * 2 > (this.#peersOf.get(id) ?? 0),
    );
    expect(alive.length).toBeLessThan(2);
  }
}

test("servers that start for the first time form one cluster", () => {
  for (const seed of seeds(500)) {
    try {
      new BootstrapRun(seed).play();
    } catch (failure) {
      throw new Error(`seed ${seed}: ${String(failure)}`, { cause: failure });
    }
  }
}, 600_000);
