// Tracks the liveness of peer servers, and owns the channel to each. Heartbeats are exchanged per
// server, not per group.

import { FreezeDetector, missedElection, missedHeartbeats } from "../base/freeze-detector.ts";
import type { MemoryBudget } from "../base/memory-budget.ts";
import { isSupportedLevel, protocolLevel } from "../formats/protocol-level.ts";
import type { ServerFitness } from "./fitness.ts";
import type { Heartbeat, NotLeading } from "./frame.ts";
import { PeerChannel } from "./peer-channel.ts";
import { electionGraceMillis, silentPeerMillis } from "./peer-timeouts.ts";
import type { PeerTransport } from "./peer-transport.ts";
import type { PeerId } from "./replica-id.ts";

/** The most bulk data in flight to one peer, and its largest share of the memory for outboxes. */
const maxWindowBytes = 32 * 1024 * 1024;
const windowShare = 1 / 8;
/** The heartbeat interval. */
export const heartbeatTicks = 4;
/**
 * Other data on the link excuses missing frames only if it is this recent, so that a failure is
 * detected no later.
 */
const maxInputGapMillis = 1000;
/** After a freeze of this process, the peers' frames are read within this time. */
const catchUpMillis = 150;
/**
 * Ticks that are this close together belong to one batch of a server at rest, which needs only one
 * review.
 */
const batchMillis = 10;

interface Peer {
  readonly channel: PeerChannel;
  incarnation: number;
  /**
   * Only heartbeats are exchanged with a peer until one has shown a supported protocol level. It is
   * "unknown" again after the connection has closed, because another release may connect next.
   */
  admission: "unknown" | "admitted" | "refused";
  /** False from the time the peer was down until its next heartbeat. */
  isUp: boolean;
  /** The tick before the last frame, and the exact time of that frame. */
  lastSeenMillis: number;
  lastFrameMillis: number;
  isSilent: boolean;
  /** The peer is silent, but not overdue. */
  mayReturn: boolean;
}

export interface Silence {
  readonly millis: number;
  /** True if the peer is considered down. */
  readonly isSilent: boolean;
}

export interface PeersOwner {
  readonly monotonicMillis: number;
  readonly wallMillis: number;
  readonly fitness: ServerFitness;
  /** The group may post more data to a peer. */
  onDrained(group: string): void;
  /**
   * The groups shared with `peer` that this server used to lead and whose current leader it does
   * not know.
   */
  notLeadingAt(peer: PeerId): readonly NotLeading[];
  /**
   * After a call with `mayReturn`, the peer becomes active or overdue: it reaches
   * `electionGraceMillis`, or its connection closes.
   */
  silent(peer: PeerId, mayReturn: boolean): void;
  onPeerActive(peer: PeerId): void;
  /** The items that were posted to the peer before this call have been dropped. */
  onAdmitted(peer: PeerId): void;
}

export class Peers {
  /**
   * Whether a silent peer was not overdue at the last tick. The end of its grace needs every tick.
   */
  isInGrace = false;
  readonly #transport: PeerTransport;
  readonly #owner: PeersOwner;
  readonly #incarnation: number;
  readonly #peers: Map<PeerId, Peer> = new Map();
  /** The channels of `#peers`. Every turn visits them, and an array needs no iterator. */
  readonly #channels: PeerChannel[] = [];
  readonly #maxWindowBytes: number;
  readonly #shortFreezes: FreezeDetector;
  readonly #longFreezes: FreezeDetector;
  #ticks = 0;
  #tickMillis: number;
  #resumedMillis = Number.NEGATIVE_INFINITY;

  constructor(
    transport: PeerTransport,
    owner: PeersOwner,
    incarnation: number,
    budget: MemoryBudget,
  ) {
    this.#transport = transport;
    this.#owner = owner;
    this.#incarnation = incarnation;
    this.#tickMillis = owner.monotonicMillis;
    this.#shortFreezes = new FreezeDetector(missedHeartbeats, owner.monotonicMillis);
    this.#longFreezes = new FreezeDetector(missedElection, owner.monotonicMillis);
    this.#maxWindowBytes = Math.floor(
      Math.min(maxWindowBytes, budget.fullShare("outboxes") * windowShare),
    );
  }

  /** Starts tracking a peer. It counts as alive until it has been silent for `silentPeerMillis`. */
  know(id: PeerId): PeerChannel {
    return this.#peers.get(id)?.channel ?? this.#add(id);
  }

  #add(id: PeerId): PeerChannel {
    const channel = new PeerChannel({
      clock: this.#owner,
      maxWindowBytes: this.#maxWindowBytes,
      incarnation: this.#incarnation,
      send: (parts) => this.#transport.send(id, parts),
      onDrained: (group) => this.#owner.onDrained(group),
      onFirstPong: () => this.postHeartbeat(id),
    });
    this.#peers.set(id, {
      channel,
      incarnation: 0,
      admission: "unknown",
      isUp: false,
      lastSeenMillis: this.#tickMillis,
      lastFrameMillis: this.#tickMillis,
      isSilent: false,
      mayReturn: false,
    });
    this.#channels.push(channel);
    return channel;
  }

  /** The shortest recent round trip, or 0 if none was measured. */
  roundTripMillis(id: PeerId): number {
    return this.#peers.get(id)?.channel.roundTripMillis ?? 0;
  }

  get maxDelayMillis(): number {
    let max = 0;
    for (const { channel, isSilent } of this.#peers.values()) {
      max = Math.max(max, isSilent ? 0 : channel.delayMillis);
    }
    return max;
  }

  isAdmitted(id: PeerId): boolean {
    return this.#peers.get(id)?.admission === "admitted";
  }

  isSilent(id: PeerId): boolean {
    return this.#peers.get(id)?.isSilent ?? false;
  }

  /** Unlike `!isSilent`, this is false for a server that was never heard from. */
  isActive(id: PeerId): boolean {
    const peer = this.#peers.get(id);
    return peer !== undefined && peer.incarnation !== 0 && !peer.isSilent;
  }

  get active(): readonly PeerId[] {
    return [...this.#peers.keys()].filter((id) => this.isActive(id));
  }

  /** Returns the time since the last frame from the peer. */
  silenceOf(id: PeerId): Silence {
    const { lastSeenMillis, isSilent } = this.#peers.get(id) ?? {
      lastSeenMillis: this.#tickMillis,
      isSilent: false,
    };
    return { millis: this.#tickMillis - lastSeenMillis, isSilent };
  }

  /** True if any item is ready to be sent. */
  get hasPosts(): boolean {
    for (const channel of this.#channels) {
      if (channel.hasPosts) {
        return true;
      }
    }
    return false;
  }

  /** Sends each peer one frame with all items posted to it. */
  flush(): void {
    for (const channel of this.#channels) {
      channel.flush();
    }
  }

  /** Whether this process was paused, and may not have read what the peers have sent meanwhile. */
  get hasJustResumed(): boolean {
    const now = this.#owner.monotonicMillis;
    return this.#longFreezes.wasFrozen(now) || now - this.#resumedMillis < catchUpMillis;
  }

  tick(nowMillis: number): void {
    if (this.#longFreezes.noteRunning(nowMillis)) {
      this.#resumedMillis = nowMillis;
    }
    const isRepeated = nowMillis - this.#tickMillis < batchMillis;
    const wasFrozen = this.#shortFreezes.noteRunning(nowMillis);
    this.#tickMillis = nowMillis;
    this.#ticks++;
    const hasNewHandicap = !isRepeated && this.#owner.fitness.review(nowMillis);
    const isDue = hasNewHandicap || this.#ticks % heartbeatTicks === 0;
    if (!isRepeated || isDue) {
      this.#reviewPeers(nowMillis, wasFrozen, isDue);
    }
  }

  #reviewPeers(nowMillis: number, wasFrozen: boolean, isHeartbeatDue: boolean): void {
    this.isInGrace = false;
    for (const [id, peer] of this.#peers) {
      if (wasFrozen) {
        peer.lastSeenMillis = nowMillis;
        peer.lastFrameMillis = nowMillis;
      }
      const allowedMillis = silentPeerMillis + 2 * Math.floor(peer.channel.roundTripMillis);
      const lateMillis = nowMillis - peer.lastSeenMillis - allowedMillis;
      if (
        lateMillis > 0 &&
        lateMillis > (this.#transport.backlogMillis?.(id, nowMillis - maxInputGapMillis) ?? 0)
      ) {
        this.lose(id, nowMillis - peer.lastFrameMillis < electionGraceMillis);
      }
      this.isInGrace ||= peer.mayReturn;
      if (isHeartbeatDue) {
        this.postHeartbeat(id);
      }
    }
  }

  postHeartbeat(id: PeerId): void {
    const peer = this.#peers.get(id);
    if (peer === undefined || peer.admission === "refused") {
      return;
    }
    const notLeading = this.#owner.notLeadingAt(id);
    peer.channel.postHeartbeat({
      kind: "heartbeat",
      incarnation: this.#incarnation,
      level: protocolLevel,
      // A corrected time would count as another vote for the majority that it came from.
      wallMillis: Math.max(0, Math.floor(this.#owner.fitness.clocks.clock.host.wallMillis())),
      fitness: this.#owner.fitness.encodeFor(id),
      notLeading,
    });
  }

  /**
   * Checks the protocol level of a known peer's heartbeat. A refused peer counts as down, and gets
   * no frames. Returns whether the peer is admitted.
   */
  admit(id: PeerId, level: number): boolean {
    const peer = this.#peers.get(id);
    if (peer === undefined) {
      return false;
    }
    if (!isSupportedLevel(level)) {
      peer.admission = "refused";
      this.lose(id);
      return false;
    }
    if (peer.admission !== "admitted") {
      peer.admission = "admitted";
      this.#owner.onAdmitted(id);
    }
    return true;
  }

  /** The connection to the peer has closed, and was not established again in time. */
  disconnect(id: PeerId): void {
    const peer = this.#peers.get(id);
    if (peer !== undefined) {
      peer.admission = "unknown";
      this.lose(id);
    }
  }

  /** Records a frame from a known peer. */
  markActive(id: PeerId): void {
    const peer = this.#peers.get(id);
    if (peer !== undefined) {
      peer.lastSeenMillis = this.#tickMillis;
      peer.lastFrameMillis = this.#owner.monotonicMillis;
      if (peer.isSilent) {
        peer.isSilent = false;
        peer.mayReturn = false;
        this.#owner.onPeerActive(id);
      }
    }
  }

  /** Whether a heartbeat of the peer has arrived since it was last down. */
  isUp(id: PeerId): boolean {
    return this.#peers.get(id)?.isUp === true;
  }

  /** A new incarnation means that the peer has restarted. */
  takeHeartbeat(id: PeerId, { incarnation, wallMillis, fitness }: Heartbeat): void {
    this.#owner.fitness.receive(id, fitness);
    const peer = this.#peers.get(id);
    if (peer !== undefined) {
      this.#owner.fitness.clocks.receive(id, wallMillis, peer.channel.isInputRecent);
      const ownMillis = Math.floor(this.#owner.wallMillis);
      peer.channel.compareClocks(ownMillis - wallMillis);
    }
    if (peer === undefined || (peer.incarnation === incarnation && peer.isUp)) {
      return;
    }
    if (peer.incarnation !== 0 && peer.incarnation !== incarnation) {
      this.#owner.silent(id, false);
    }
    peer.incarnation = incarnation;
    peer.isUp = true;
    peer.channel.restart(true);
    this.#owner.onPeerActive(id);
  }

  lose(id: PeerId, mayReturn = false): void {
    const peer = this.#peers.get(id);
    if (peer !== undefined && (!peer.isSilent || (peer.mayReturn && !mayReturn))) {
      peer.isSilent = true;
      peer.mayReturn = mayReturn;
      peer.isUp = false;
      peer.channel.restart(false);
      this.#owner.fitness.receive(id, []);
      this.#owner.fitness.clocks.clock.forget(id);
      this.#owner.silent(id, mayReturn);
    }
  }
}
