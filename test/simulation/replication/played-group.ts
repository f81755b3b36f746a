// Models a replicated store for the test: where its replicas should be, and everything that was
// ever committed. It also takes the role of the meta leader in creating, moving and removing
// replicas.

import { utf8Text } from "../../../src/base/bytes.ts";
import { allOf, type MemberId } from "../../../src/raft/members.ts";
import type { ReplicaGroup } from "../../../src/replication/replica-group.ts";
import { peerOf } from "../../../src/replication/replica-id.ts";
import { encodePut, type KeyValueState, type Put } from "./key-value-state.ts";
import type { ReplicatedServer } from "./replicated-server.ts";

export class PlayedGroup {
  readonly name: string;
  /** The server to which each replica is assigned. */
  readonly replicas: Map<MemberId, ReplicatedServer> = new Map();
  /** Every server that ever had a replica. */
  readonly #places: Set<ReplicatedServer> = new Set();
  readonly #history: Map<number, string> = new Map();
  #initialMembers: readonly MemberId[] = [];
  /** The highest index that was acknowledged as committed. */
  acknowledged = 0;

  constructor(name: string) {
    this.name = name;
  }

  found(servers: readonly ReplicatedServer[]): void {
    const ids = servers.map((server) => this.#newReplica(server));
    this.#initialMembers = ids;
    servers.forEach((server, at) => {
      server.place(this.name, ids[at] as MemberId, ids);
    });
  }

  /** Checks that all replicas apply the same entries, even if they apply them more than once. */
  watch(state: KeyValueState): void {
    state.onApplied = (entries, last) => {
      for (const { index, bytes } of entries) {
        const text = utf8Text(bytes);
        const known = this.#history.get(index);
        if (known !== undefined && known !== text) {
          throw new Error(`${this.name}: at ${index} was ${known}, and now ${text}`);
        }
        this.#history.set(index, text);
      }
      if (state.leadingTerm > 0) {
        this.acknowledged = Math.max(this.acknowledged, last);
      }
    };
  }

  get leader(): ReplicaGroup | undefined {
    const found = [...this.#places].map((server) => server.group(this.name));
    const leading = found.filter((group) => group?.isLeading);
    return leading.sort((one, other) => (other?.term ?? 0) - (one?.term ?? 0))[0];
  }

  put(put: Put): void {
    this.leader?.propose(encodePut(put));
  }

  /** Checks that a read on the leader is not older than any earlier acknowledged write. */
  read(): void {
    const { acknowledged, leader } = this;
    leader?.read((isGood) => {
      if (isGood && leader.applied < acknowledged) {
        throw new Error(
          `${this.name}: read at ${leader.applied}, and ${acknowledged} was committed`,
        );
      }
    });
  }

  /**
   * Recreates a replica that never became durable. Returns false if the server's identity has
   * changed or is uncertain.
   */
  beginAgain(server: ReplicatedServer): boolean {
    const [id] = [...this.replicas].find(([, other]) => other === server) ?? [];
    const replicator = server.running?.replicator;
    const isSame = id !== undefined && replicator?.isComplete && peerOf(id) === replicator.peer;
    if (isSame) {
      server.place(this.name, id, this.#initialMembers.includes(id) ? this.#initialMembers : []);
    }
    return isSame === true;
  }

  /** Replaces a lost or moving replica with a new one on server `to`. */
  replace(from: ReplicatedServer, to: ReplicatedServer): void {
    for (const [id, server] of this.replicas) {
      if (server === from) {
        this.replicas.delete(id);
      }
    }
    const id = this.#newReplica(to);
    to.place(this.name, id, []);
  }

  /** Takes one step towards the assigned membership. Returns true once it is reached. */
  reconcile(): boolean {
    const { leader } = this;
    if (leader === undefined) {
      return false;
    }
    const { voters, learners, leaving } = leader.members;
    const wanted = [...this.replicas.keys()];
    const missing = wanted.filter((id) => !voters.includes(id) && !learners.includes(id));
    if (leaving.length > 0) {
      return false;
    }
    if (missing.length > 0) {
      leader.changeMembers(voters, [...learners, ...missing]);
    } else if (voters.length !== wanted.length || voters.some((id) => !wanted.includes(id))) {
      leader.changeMembers(wanted, []);
    } else {
      this.#removeOthers(leader);
      return true;
    }
    return false;
  }

  /** Deletes the replicas that have left the group, as the meta leader would instruct. */
  #removeOthers(leader: ReplicaGroup): void {
    if (leader.committed < leader.log.membersIndex) {
      return;
    }
    for (const server of this.#places) {
      const id = server.group(this.name)?.id;
      if (id !== undefined && !this.replicas.has(id)) {
        server.running?.replicator.remove(this.name, () => undefined);
      }
    }
  }

  /**
   * Returns null if all replicas are identical and store every committed entry. Otherwise describes
   * what is missing.
   */
  difference(): string | null {
    const { leader } = this;
    if (leader === undefined) {
      return "there is no leader";
    }
    if (leader.applied < this.acknowledged) {
      return `${this.acknowledged} was committed, and ${leader.applied} is applied`;
    }
    const expected = new Map<string, string>();
    for (const [, text] of [...this.#history].sort(([one], [other]) => one - other)) {
      const { key, value } = JSON.parse(text) as Put;
      expected.set(key, value);
    }
    for (const [id, server] of this.replicas) {
      const state = server.running?.states.get(this.name);
      const isSame =
        state?.index === leader.applied &&
        expected.size === state.values.size &&
        [...expected].every(([key, value]) => state.values.get(key) === value);
      if (!isSame) {
        return `${id} on ${server.address} is at ${state?.index} of ${leader.applied}, with ${state?.values.size} of ${expected.size} keys`;
      }
    }
    return null;
  }

  /** Whether every replica is current and undamaged. */
  get isWell(): boolean {
    return this.isWellWithout(null);
  }

  /** Like `isWell`, but ignores the replica on `gone`. */
  isWellWithout(gone: ReplicatedServer | null): boolean {
    const { leader } = this;
    const servers = [...this.replicas].filter(([, server]) => server !== gone);
    return (
      leader !== undefined &&
      leader.members.leaving.length === 0 &&
      allOf(leader.members).every((id) => this.replicas.has(id)) &&
      servers.every(([id, server]) => {
        const group = server.group(this.name);
        const isAll = leader.matchOf(id) === leader.log.lastIndex;
        return group?.isWhole && group.error === null && isAll;
      })
    );
  }

  /** Describes the replicas' state, to diagnose a group that makes no progress. */
  get told(): string {
    const replicas = [...this.replicas].map(([id, server]) => {
      const group = server.group(this.name);
      const facts = [group?.term, group?.leader, group?.isWhole, group?.applied, group?.error];
      return `${id} ${server.address}: ${facts.join(" ")} ${JSON.stringify(group?.members)}`;
    });
    return [this.difference(), ...replicas].join("\n  ");
  }

  #newReplica(server: ReplicatedServer): MemberId {
    const id = server.running?.replicator.newReplica();
    if (id === undefined) {
      throw new Error(`${server.address} does not run`);
    }
    this.replicas.set(id, server);
    this.#places.add(server);
    return id;
  }
}
