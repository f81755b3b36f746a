// Reassigns an unreplicated stream to the server on which its lost volume has turned up. The
// replacement of that volume has created the stream again, and gives it up only if it has never
// stored a message. Only that server can decide this without a race.

import { parseJsonObject } from "../../../formats/json-fields.ts";
import { newReplicaId, type PeerId, type ReplicaId } from "../../../replication/replica-id.ts";
import type { AccountStream } from "../../assets/account-stream.ts";
import type { MetaEntry } from "../../meta-group/meta-entry.ts";
import type { PlacedStream } from "../../meta-group/meta-state.ts";
import type { Replica, ReplicaRegistry } from "./replica-registry.ts";

const subject = "$MIDGE.RECLAIM";
/** A request that is neither granted nor refused is given up after this long. */
const maxWaitMillis = 10_000;
const repeatMillis = 500;

interface Request {
  deadlineMillis: number;
  nextMillis: number;
}

export class StreamReclaims {
  readonly #registry: ReplicaRegistry;
  readonly #requests: WeakMap<Replica, Request> = new WeakMap();
  /** The local streams that have stopped and wait for their reassignment, by group. */
  readonly #granted: Map<string, Extract<MetaEntry, { kind: "reclaimed" }>> = new Map();

  constructor(registry: ReplicaRegistry) {
    this.#registry = registry;
  }

  listen(): Disposable {
    return this.#registry.deps.systemClient.subscribe(subject, {
      deliver: (message) => this.#receive(message.bodyText()),
    });
  }

  /**
   * Asks the assigned server for the stream. Returns false once there is no point in waiting for
   * it.
   */
  request(replica: Replica, { stream }: PlacedStream): boolean {
    const { storage, service } = this.#registry.deps;
    const { replicator } = service();
    const now = storage.clock.monotonicMillis();
    const request = this.#requests.get(replica) ?? {
      deadlineMillis: now + maxWaitMillis,
      nextMillis: now,
    };
    this.#requests.set(replica, request);
    if (now >= request.deadlineMillis) {
      return false;
    }
    if (now >= request.nextMillis) {
      request.nextMillis = now + repeatMillis;
      this.#send("request", stream.group, replicator.peer);
    }
    return true;
  }

  /** Call about once a second, because reports to the meta leader may be lost. */
  repeatGrants(): void {
    const { meta } = this.#registry.deps.service();
    for (const [group, entry] of this.#granted) {
      const isStopped = this.#registry.get(entry.replica)?.state.kind !== "replicated";
      if (isStopped && meta.state?.streams.get(group)?.replicas.includes(entry.replica)) {
        meta.report(entry);
      } else {
        this.#granted.delete(group);
      }
    }
  }

  #send(kind: "request" | "refusal", group: string, claimant: PeerId): void {
    this.#registry.deps.systemClient.publish(subject, JSON.stringify({ kind, group, claimant }));
  }

  #receive(text: string): void {
    const { meta, replicator } = this.#registry.deps.service();
    const parsed = parseJsonObject(text);
    if (!parsed.ok) {
      return;
    }
    const { kind, group, claimant } = parsed.value;
    const placed = meta.state?.streams.get(group as string);
    const peer = meta.state?.servers.get(claimant as PeerId)?.peer;
    const replica =
      placed &&
      this.#registry.named({ account: placed.stream.account, stream: placed.stream.name });
    if (placed === undefined || peer === undefined || !replica) {
      return;
    }
    const request = this.#requests.get(replica);
    if (kind === "refusal" && peer === replicator.peer && request !== undefined) {
      request.deadlineMillis = 0;
      this.#registry.deps.onChanged();
    } else if (
      kind === "request" &&
      peer !== replicator.peer &&
      isOnlyReplica(placed, replica.id)
    ) {
      this.#decide(replica, placed.stream.group, peer);
    }
  }

  #decide({ id, state, location }: Replica, group: string, claimant: PeerId): void {
    const { storage, service } = this.#registry.deps;
    const { meta } = service();
    if (state.kind !== "standalone" || this.#granted.has(group)) {
      return;
    }
    if (!isUnused(state.local)) {
      this.#send("refusal", group, claimant);
    } else {
      state.local.stream?.stop();
      storage.log.warn(
        `JetStream stream '${location.account} > ${location.stream}' is empty here, and moves to the server that has its messages`,
      );
      const entry = {
        kind: "reclaimed",
        group,
        replica: id,
        by: newReplicaId(claimant, storage.random),
      } as const;
      this.#granted.set(group, entry);
      meta.report(entry);
    }
  }
}

/** Whether the stream has never stored a message. */
export function isUnused({ stream, access }: AccountStream): boolean {
  return (
    stream !== null && access.store.state.lastSequence < Math.max(1, access.config.firstSequence)
  );
}

function isOnlyReplica({ replicas, leaving }: PlacedStream, id: ReplicaId): boolean {
  return [...replicas, ...leaving].every((one) => one === id);
}
