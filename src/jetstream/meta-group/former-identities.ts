// Handles servers that lost their disk. Such a server returns under its old name with a new peer
// id, so the cluster still lists a former identity that will never respond. The new identity
// inherits the former one's replicas and its vote.

import type { IntegerSource } from "../../base/ids.ts";
import type { ReplicaGroup } from "../../replication/replica-group.ts";
import { type PeerId, peerOf, type ReplicaId } from "../../replication/replica-id.ts";
import type { Replicator } from "../../replication/replicator.ts";
import type { MetaEntry } from "./meta-entry.ts";
import type { MetaState, PlacedStream } from "./meta-state.ts";
import { nameToRegister, type ServerNames } from "./registered-name.ts";

const noIdentities: ReadonlyMap<PeerId, PeerId> = new Map();

type Liveness = Pick<Replicator, "isActive" | "silenceOf">;

/** A joining server repeats its announcement every second. */
const maxAnnouncementTicks = 15;

/** Maps each former identity to the live peer that has its name now. */
export function formerIdentities(
  { servers }: MetaState,
  liveness: Liveness,
): ReadonlyMap<PeerId, PeerId> {
  const all = [...servers.values()];
  if (!all.some(({ peer }) => liveness.silenceOf(peer).isSilent)) {
    return noIdentities;
  }
  const live = new Map(
    all.filter(({ peer }) => liveness.isActive(peer)).map(({ name, peer }) => [name, peer]),
  );
  const former = new Map<PeerId, PeerId>();
  for (const { name, peer } of all) {
    const successor = live.get(name);
    if (successor !== undefined && liveness.silenceOf(peer).isSilent) {
      former.set(peer, successor);
    }
  }
  return former;
}

/**
 * The next step in retiring a former identity: first its stream replicas, then its meta group
 * membership, then its server record.
 */
export function retire(
  [former, successor]: readonly [PeerId, PeerId],
  state: MetaState,
  group: ReplicaGroup,
  draw: IntegerSource,
): readonly MetaEntry[] {
  const isFormer = (replica: ReplicaId): boolean => peerOf(replica) === former;
  const streams = [...state.streams.values()];
  const moved = streams.filter(({ replicas }) => replicas.some(isFormer));
  if (moved.length > 0) {
    return moved.map(({ stream, replicas }) => {
      const peers = replicas.map((replica) => (isFormer(replica) ? successor : peerOf(replica)));
      return {
        kind: "replicas",
        group: stream.group,
        replicas: state.replicasAt(stream.group, [...new Set(peers)], draw),
        avoided: [],
      };
    });
  }
  const { voters, learners } = group.members;
  if ([...voters, ...learners].some(isFormer)) {
    if (!voters.some(isFormer) || voters.some((voter) => peerOf(voter) === successor)) {
      const isStaying = (replica: ReplicaId): boolean => !isFormer(replica);
      group.changeMembers(voters.filter(isStaying), learners.filter(isStaying));
    }
    return [];
  }
  const counted = streams.filter(({ leaving }) => leaving.some(isFormer));
  return counted.length === 0
    ? [{ kind: "serverGone", peer: former }]
    : counted.flatMap((placed) => releaseUnreplicated(placed, former, successor));
}

/**
 * A stream whose only replica was lost has no leader that could release it. It continues on the
 * successor with whatever is stored there.
 */
function releaseUnreplicated(
  { stream, replicas, leaving, placement }: PlacedStream,
  former: PeerId,
  successor: PeerId,
): readonly MetaEntry[] {
  const isUnreplicated = [...replicas, ...leaving].every((id) =>
    [former, successor].includes(peerOf(id)),
  );
  const released = isUnreplicated ? leaving.filter((id) => peerOf(id) === former) : [];
  return released.map((replica) => ({ kind: "release", group: stream.group, replica, placement }));
}

interface Announcement<T> {
  readonly value: T;
  readonly tick: number;
}

/**
 * Recognises dead members of the meta group from the announcements of joining servers, which works
 * without a meta leader.
 */
export class Announcements {
  readonly #names: Map<PeerId, Announcement<string>> = new Map();
  readonly #replicas: Map<PeerId, Announcement<ReplicaId>> = new Map();
  #ticks = 0;

  get isEmpty(): boolean {
    return this.#names.size + this.#replicas.size === 0;
  }

  noteName(peer: PeerId, value: string): void {
    this.#names.set(peer, { value, tick: this.#ticks });
  }

  /** A member also repeats its announcement for as long as its record has another name. */
  namesOf(
    registered: ServerNames["registered"],
    replicator: Pick<Replicator, "peer" | "isActive">,
    ownName: string,
  ): ServerNames {
    const running = (peer: PeerId): string | undefined => {
      if (peer === replicator.peer) {
        return ownName;
      }
      return replicator.isActive(peer)
        ? (this.#names.get(peer)?.value ?? registered.get(peer))
        : undefined;
    };
    return { registered, running };
  }

  noteReplica(peer: PeerId, value: ReplicaId): void {
    this.#replicas.set(peer, { value, tick: this.#ticks });
  }

  tick(): void {
    this.#ticks++;
    if (this.isEmpty) {
      return;
    }
    for (const known of [this.#names, this.#replicas]) {
      for (const [peer, { tick }] of known) {
        if (this.#ticks - tick > maxAnnouncementTicks) {
          known.delete(peer);
        }
      }
    }
  }

  /** The voters whose server now runs with another peer id or another replica of the group. */
  deadVoters(
    { id: self, members }: ReplicaGroup,
    readNames: () => ServerNames,
    liveness: Liveness,
  ): readonly ReplicaId[] {
    const { voters, leaving, learners } = members;
    const oldestFirst = [...leaving, ...voters, ...learners];
    const isDead = (id: ReplicaId): boolean => {
      const peer = peerOf(id);
      const newest =
        this.#replicas.get(peer)?.value ?? oldestFirst.findLast((one) => peerOf(one) === peer);
      if (newest !== id) {
        return true;
      }
      if (!liveness.silenceOf(peer).isSilent) {
        return false;
      }
      const names = readNames();
      const name = names.registered.get(peer);
      const others = [...this.#names.keys(), ...oldestFirst.map(peerOf)].filter(
        (one) => one !== peer,
      );
      const hasName = (other: PeerId): boolean => {
        const running = this.#names.get(other)?.value ?? names.running(other);
        return running !== undefined && nameToRegister(other, running, names) === name;
      };
      return name !== undefined && others.some(hasName);
    };
    return [...new Set([...leaving, ...voters])].filter((id) => id !== self && isDead(id));
  }
}
