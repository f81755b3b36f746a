// Defines the transport that carries replication frames between servers. Frames are opaque to it.

import type { PeerId } from "./replica-id.ts";

export interface PeerListener {
  /**
   * Delivers a frame, which is consumed before the call returns. Frames on one connection arrive in
   * the order in which they were sent.
   */
  frame(from: PeerId, bytes: Uint8Array): void;
  /** Reports a new or re-established connection. Frames sent earlier may have been lost. */
  connected(peer: PeerId): void;
  /**
   * Reports that the peer is probably down: its connection closed, and a new one was refused or not
   * established in time.
   */
  refused(peer: PeerId): void;
}

export interface PeerTransport {
  /**
   * Registers the listener; called once, before any other method. `self` is the ID by which peers
   * know this server.
   */
  listen(self: PeerId, listener: PeerListener): void;
  /**
   * For how long the peer's frames have been waiting behind other data; 0 if no data has arrived
   * since that time.
   */
  backlogMillis?(peer: PeerId, sinceMillis: number): number;
  /**
   * Sends the parts as one frame, which may be lost at any time without notice. The caller may
   * reuse the bytes after the call returns.
   */
  send(to: PeerId, parts: readonly Uint8Array[]): void;
}
