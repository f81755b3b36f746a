// Finds out whether a stream that the meta state lacks is really missing. A server that joins a
// cluster reports its existing streams only after it has joined, and loses the name of each stream
// that was created before that.

import type { ReplicaGroup } from "../../replication/replica-group.ts";
import { type PeerId, peerOf } from "../../replication/replica-id.ts";
import type { MetaGroupDeps } from "./meta-group-deps.ts";
import type { SurveyMessage } from "./meta-message.ts";
import type { MetaState } from "./meta-state.ts";

/** A request or its response may be lost, and a response may become outdated. */
const repeatMillis = 500;

/** The streams that a caller wants to create. A server has at most one such caller. */
export interface WantedStreams {
  readonly account: string;
  readonly names: readonly string[];
  /** The addresses of the hubs that may have them, and whose meta group this server may join. */
  readonly hubs?: readonly string[];
}

/** A server that may have one of the wanted streams. */
export type AwaitedServer = { readonly name: string } & (
  | { readonly kind: "unanswered" }
  /** It has the stream, and has not reported it to the meta leader yet. */
  | { readonly kind: "unreported"; readonly stream: string }
  /** It belongs to another meta group, which this server may be about to join. */
  | { readonly kind: "rival" }
  /** It is one of the hubs, and `name` is its address. */
  | { readonly kind: "hub" }
);

interface LocalMeta {
  readonly group: ReplicaGroup | null;
  readonly state: MetaState | null;
  readonly presentGroup: string;
  readonly lastingGroup: string;
  readonly isObserver: boolean;
  nameOf(peer: PeerId): string | undefined;
}

export interface StreamSurveyDeps
  extends Pick<MetaGroupDeps, "replicator" | "storage" | "localStreamsAmong"> {
  readonly send: (to: PeerId, message: SurveyMessage) => void;
}

interface Inquiry {
  readonly askedMillis: number;
  response: { readonly group: string; readonly names: ReadonlySet<string> } | null;
}

export class StreamSurvey {
  readonly #meta: LocalMeta;
  readonly #deps: StreamSurveyDeps;
  readonly #inquiries: Map<PeerId, Inquiry> = new Map();

  constructor(meta: LocalMeta, deps: StreamSurveyDeps) {
    this.#meta = meta;
    this.#deps = deps;
  }

  /**
   * Returns the servers that delay the creation of `names`, which are among the wanted streams, and
   * sends them a request. The caller repeats this until none is left.
   */
  poll(
    wanted: WantedStreams,
    names: readonly string[],
    linked: readonly PeerId[],
  ): readonly AwaitedServer[] {
    const { replicator } = this.#deps;
    const { hubs = [] } = wanted;
    // A meta group joins that of a hub only while it has no streams. An observer has joined one.
    if (hubs.length > 0 && this.#meta.state?.isEmpty && !this.#meta.isObserver) {
      return hubs.map((name) => ({ kind: "hub", name }));
    }
    const missing = this.#unassigned(wanted.account, names);
    if (missing.length === 0) {
      return [];
    }
    // The routes to a running member may not be connected yet, shortly after a start.
    const running = (this.#meta.group?.peers ?? [])
      .map(peerOf)
      .filter((peer) => !replicator.silenceOf(peer).isSilent);
    const awaited: AwaitedServer[] = [];
    for (const peer of new Set([replicator.peer, ...linked, ...running])) {
      const server = this.#awaitedAt(peer, wanted.account, missing);
      if (server !== null) {
        awaited.push(server);
        this.#ask(peer, wanted);
      }
    }
    return awaited;
  }

  receive(from: PeerId, message: SurveyMessage): void {
    if (message.kind === "localStreams") {
      const inquiry = this.#inquiries.get(from);
      if (inquiry !== undefined) {
        inquiry.response = { group: message.group, names: new Set(message.names) };
      }
      return;
    }
    const names = this.#deps.localStreamsAmong?.(message.account, message.names) ?? null;
    if (names !== null) {
      this.#deps.send(from, { kind: "localStreams", group: this.#meta.lastingGroup, names });
    }
  }

  #unassigned(account: string, names: readonly string[]): readonly string[] {
    const { state } = this.#meta;
    return names.filter((name) => state?.find(account, name) === undefined);
  }

  #awaitedAt(peer: PeerId, account: string, missing: readonly string[]): AwaitedServer | null {
    const { replicator, localStreamsAmong } = this.#deps;
    const { presentGroup, lastingGroup, state } = this.#meta;
    const name = this.#meta.nameOf(peer) ?? peer;
    const response =
      peer === replicator.peer
        ? { group: "", names: new Set(localStreamsAmong?.(account, missing)) }
        : this.#inquiries.get(peer)?.response;
    if (!response) {
      return { kind: "unanswered", name };
    }
    if (response.group !== "" && response.group !== presentGroup) {
      return state?.isEmpty || lastingGroup === "" ? { kind: "rival", name } : null;
    }
    const stream = missing.find((one) => response.names.has(one));
    return stream === undefined ? null : { kind: "unreported", name, stream };
  }

  #ask(peer: PeerId, { account, names }: WantedStreams): void {
    const { replicator, storage, send } = this.#deps;
    const now = storage.clock.monotonicMillis();
    const former = this.#inquiries.get(peer);
    if (peer === replicator.peer || (former && now - former.askedMillis < repeatMillis)) {
      return;
    }
    if (former?.response === null) {
      // Its heartbeats show whether it is down.
      replicator.watch(peer);
    }
    this.#inquiries.set(peer, { askedMillis: now, response: former?.response ?? null });
    send(peer, { kind: "askStreams", account, names: this.#unassigned(account, names) });
  }
}
