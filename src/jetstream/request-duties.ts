// Every server of a cluster hears every request: who of them answers. Whoever leads a stream answers for it, all else is for whoever
// decides for all; where there is no leader, clients are told by one server.

import type { ReplicaGroup } from "../replication/replica-group.ts";
import { type PeerId, peerOf, type ReplicaId } from "../replication/replica-id.ts";
import type { Replicator } from "../replication/replicator.ts";
import type { ApiDuty, AskedRequest } from "./api/api-context.ts";
import type { MetaGroup } from "./cluster/meta/meta-group.ts";
import type { KnownStream } from "./cluster-streams.ts";

/** A request waits so long for a leader: the patience of clients is five seconds as a rule. */
const patienceMillis = 4000;
/** Without a leader for so long, and without the servers to elect one, clients are told at once. */
const leaderlessMillis = 4000;
/** So long the last leader may have answered. */
const formerMillis = 100;
const tickMillis = 100;

export interface RequestDutiesDeps {
  readonly meta: MetaGroup;
  readonly replicator: Replicator;
  readonly serverName: string;
  /** Another server of this name has streams, too, and tells its own clients. */
  readonly hasStreams: (serverName: string) => boolean;
  /** Other servers with streams that are linked just now. */
  readonly linked: () => readonly PeerId[];
  readonly find: (account: string, stream: string) => KnownStream | null;
  /** The stream is served here. */
  readonly isServing: (account: string, stream: string) => boolean;
}

export class RequestDuties {
  readonly #deps: RequestDutiesDeps;

  constructor(deps: RequestDutiesDeps) {
    this.#deps = deps;
  }

  dutyOf(request: AskedRequest): ApiDuty {
    const { meta, find, isServing } = this.#deps;
    const { scope, account, stream } = request;
    const isOfStream = scope === "stream" || scope === "show";
    // A server that has not met the others of its cluster yet has the streams that it had alone.
    if ((isOfStream || meta.group === null) && isServing(account, stream)) {
      return "answer";
    }
    const known = isOfStream ? find(account, stream) : null;
    if (known !== null) {
      return this.#dutyFor(known, request);
    }
    if (meta.isLeading) {
      return "answer";
    }
    const duty = this.#withoutLeader(meta.group, request);
    if (duty === "unavailable" && !this.#isToldHere(request)) {
      return "silent";
    }
    return duty === "silent" && scope === "change" ? "listen" : duty;
  }

  /** What nobody answers now waits for the next leader, but not for long. */
  #withoutLeader(group: ReplicaGroup | null, { waitedMillis }: AskedRequest): ApiDuty {
    const millis = (group?.leaderlessTicks ?? 0) * tickMillis;
    const isLost = group !== null && this.#hasLostLeader(group);
    if (group?.isServed && !isLost) {
      return "silent";
    }
    const isHopeless = millis > leaderlessMillis && group !== null && !this.#mayElect(group);
    if (isHopeless || (waitedMillis ?? 0) > patienceMillis) {
      return "unavailable";
    }
    const isUnanswered =
      group === null || group.lastLeader === "" || isLost || millis > formerMillis;
    return waitedMillis !== undefined || isUnanswered ? "wait" : "silent";
  }

  /** Its server has gone, which is known before the group has made anything of it: that one answers nothing any more. */
  #hasLostLeader({ lastLeader, id }: ReplicaGroup): boolean {
    return (
      lastLeader !== "" && lastLeader !== id && !this.#deps.linked().includes(peerOf(lastLeader))
    );
  }

  #mayElect({ members: { voters } }: ReplicaGroup): boolean {
    return voters.filter((id) => this.#isThere(id)).length * 2 > voters.length;
  }

  #isThere(id: ReplicaId): boolean {
    const { replicator } = this.#deps;
    return peerOf(id) === replicator.peer || !replicator.silenceOf(peerOf(id)).isSilent;
  }

  /** Each server tells its own clients; those of servers without streams hear it from one of the others. */
  #isToldHere({ server }: AskedRequest): boolean {
    const { serverName, hasStreams, meta, replicator } = this.#deps;
    const members = [...(meta.state?.servers.values() ?? [])];
    const isTold = hasStreams(server) || members.some(({ name }) => name === server);
    return (
      server === serverName || (!isTold && meta.reached.every((peer) => replicator.peer < peer))
    );
  }

  /** Of a stream that is not led here. */
  #dutyFor({ placed }: KnownStream, request: AskedRequest): ApiDuty {
    const { meta, replicator } = this.#deps;
    const alive = [...placed.replicas, ...placed.leaving].filter((id) => this.#isThere(id));
    if (alive.length === 0) {
      return meta.isLeading ? "offline" : "silent";
    }
    const group = replicator.group(placed.stream.group);
    const duty = group === undefined ? "silent" : this.#withoutLeader(group, request);
    if (duty !== "unavailable") {
      return duty;
    }
    if (alive.toSorted()[0] !== group?.id) {
      return "silent";
    }
    // What is here may be shown when nobody leads.
    return request.scope === "show" ? "answer" : "unavailable";
  }
}
