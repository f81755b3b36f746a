// Who of the other servers is alive. It is found out once for each server, by beats, and not by each of its groups.

import {
  type FrameItem,
  FrameWriter,
  type Heartbeat,
  type NotLeading,
  protocolLevel,
} from "./frame.ts";
import type { PeerTransport } from "./peer-transport.ts";
import type { PeerId } from "./replica-id.ts";

/** A frame is sent when it has so much; what is in one item is not divided. */
const maxFrameBytes = 1024 * 1024;
/** Of a frame's memory that is kept from one beat to the next: fresh pages cost more than what is copied into them. */
const maxBusyBytes = 16 * 1024 * 1024;
/** Between two beats. */
export const heartbeatTicks = 4;
/** Not heard of for so long, a server counts as gone. */
const silentMillis = 1500;
/** Ticks come every 100 ms; when they come so late, this process slept, and heard nobody for that reason. */
const sleptMillis = 700;

interface Peer {
  readonly frame: FrameWriter;
  incarnation: number;
  level: number | null;
  lastSeenMillis: number;
  isSilent: boolean;
}

export interface Silence {
  readonly millis: number;
  /** It counts as gone. */
  readonly isSilent: boolean;
}

export interface PeersOwner {
  /** Groups that this server led and whose leader it does not know, of those that the peer has too. */
  notLeadingAt(peer: PeerId): readonly NotLeading[];
  silent(peer: PeerId): void;
  onPeerActive(peer: PeerId): void;
}

export class Peers {
  readonly #transport: PeerTransport;
  readonly #owner: PeersOwner;
  readonly #incarnation: number;
  readonly #peers: Map<PeerId, Peer> = new Map();
  #ticks = 0;
  #tickMillis: number;

  constructor(transport: PeerTransport, owner: PeersOwner, incarnation: number, nowMillis: number) {
    this.#transport = transport;
    this.#owner = owner;
    this.#incarnation = incarnation;
    this.#tickMillis = nowMillis;
  }

  /** Groups have replicas there. Until it was silent for long it counts as alive. */
  know(id: PeerId): void {
    if (!this.#peers.has(id)) {
      const lastSeenMillis = this.#tickMillis;
      const frame = new FrameWriter();
      this.#peers.set(id, { frame, incarnation: 0, level: null, lastSeenMillis, isSilent: false });
    }
  }

  isSilent(id: PeerId): boolean {
    return this.#peers.get(id)?.isSilent ?? false;
  }

  /** Unlike `!isSilent`, this is false for a server that was never heard from. */
  isActive(id: PeerId): boolean {
    const peer = this.#peers.get(id);
    return peer !== undefined && peer.incarnation !== 0 && !peer.isSilent;
  }

  /** For how long nothing came from there. */
  silenceOf(id: PeerId): Silence {
    const { lastSeenMillis, isSilent } = this.#peers.get(id) ?? {
      lastSeenMillis: this.#tickMillis,
      isSilent: false,
    };
    return { millis: this.#tickMillis - lastSeenMillis, isSilent };
  }

  post(to: PeerId, item: FrameItem): void {
    const peer = this.#peers.get(to);
    if (peer !== undefined) {
      peer.frame.add(item);
      if (peer.frame.length >= maxFrameBytes) {
        this.#send(to, peer);
      }
    }
  }

  /** Something was posted since. */
  get hasPosts(): boolean {
    for (const { frame } of this.#peers.values()) {
      if (!frame.isEmpty) {
        return true;
      }
    }
    return false;
  }

  /** One frame for each, with all that was posted. */
  flush(): void {
    for (const [id, peer] of this.#peers) {
      if (!peer.frame.isEmpty) {
        this.#send(id, peer);
      }
    }
  }

  tick(nowMillis: number): void {
    const hasSlept = nowMillis - this.#tickMillis > sleptMillis;
    this.#tickMillis = nowMillis;
    this.#ticks++;
    for (const [id, peer] of this.#peers) {
      if (hasSlept) {
        peer.lastSeenMillis = nowMillis;
      }
      if (nowMillis - peer.lastSeenMillis > silentMillis) {
        this.lose(id);
      }
      if (this.#ticks % heartbeatTicks === 0) {
        if (peer.frame.isEmpty) {
          peer.frame.clear(maxFrameBytes);
        }
        const notLeading = this.#owner.notLeadingAt(id);
        peer.frame.add({
          kind: "beat",
          incarnation: this.#incarnation,
          level: protocolLevel,
          notLeading,
        });
      }
    }
  }

  /** Something came from it. Who sends beats wants some: it may have groups here that do not know it yet. */
  markActive(id: PeerId): void {
    this.know(id);
    const peer = this.#peers.get(id);
    if (peer !== undefined) {
      peer.lastSeenMillis = this.#tickMillis;
      if (peer.isSilent) {
        peer.isSilent = false;
        this.#owner.onPeerActive(id);
      }
    }
  }

  /** The protocol level of a peer, or null before its first heartbeat. */
  levelOf(id: PeerId): number | null {
    return this.#peers.get(id)?.level ?? null;
  }

  /** A new incarnation means that the peer has restarted, possibly with another version. */
  takeHeartbeat(id: PeerId, { incarnation, level }: Heartbeat): void {
    const peer = this.#peers.get(id);
    if (peer === undefined || peer.incarnation === incarnation) {
      return;
    }
    if (peer.incarnation !== 0) {
      this.#owner.silent(id);
    }
    peer.incarnation = incarnation;
    peer.level = level;
    this.#owner.onPeerActive(id);
  }

  lose(id: PeerId): void {
    const peer = this.#peers.get(id);
    if (peer !== undefined && !peer.isSilent) {
      peer.isSilent = true;
      this.#owner.silent(id);
    }
  }

  #send(id: PeerId, { frame }: Peer): void {
    this.#transport.send(id, frame.bytes);
    frame.clear(maxBusyBytes);
  }
}
