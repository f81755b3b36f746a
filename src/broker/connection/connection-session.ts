// Declares what a connection needs from its session and its decoder, and from the handshake that
// may precede them. A session makes the protocol decisions for one connection, while the connection
// only moves bytes.

import type { Account } from "../../accounts/account.ts";
import type { ClosedReason } from "../../protocol/closed-reason.ts";
import type { Outcome } from "../../wasm/fabric.ts";
import type { SlotIndex } from "../../wasm/fabric-handles.ts";
import type { PendingOp } from "../../wasm/fabric-ops.ts";
import type { Framing } from "../rate/framing.ts";
import type { PublishDetector } from "./publish-detector.ts";

/** Tells the connection how to proceed after the session has handled an operation. */
export const opResult = {
  /** Stop: the session closed the connection, or suspends it until it calls resumeInput(). */
  stop: 0,
  /** Continue with the rest of the input. */
  resume: 1,
  /** Continue, and call `afterResume` after the next outcome. */
  resumeAndReport: 2,
} as const;
export type OpResult = (typeof opResult)[keyof typeof opResult];

export type SessionKind = "client" | "mqtt" | "route" | "gateway" | "leafnode";

export interface ConnectionSession {
  readonly kind: SessionKind;
  /** Null if the session has no account yet, or carries all accounts. */
  readonly account: Account | null;
  /** Whether Raft frames may share the connection with the messages of other accounts. */
  readonly sharesReplication?: boolean;
  /** Whether this is a gateway's second connection, which carries only the system account. */
  readonly isSystemGateway?: boolean;
  /** Only a link has it. It is false until the other server has been identified. */
  readonly isRegistered?: boolean;
  /** Only a link has it: when its oldest unanswered PING was sent, or null if there is none. */
  readonly unansweredSinceMillis?: number | null;
  /** The text that follows the address in log messages. It is "" or starts with a space. */
  readonly logSuffix: string;
  /** Parses the peer's input. If omitted, the fabric parses it as the client protocol. */
  readonly decoder?: Decoder;
  /** Called once, when a rate limit first applies. Only clients have it. */
  metering?(): Metering;
  /**
   * Called when a stopping server keeps the socket only for its backlog. Absent or null if the peer
   * cannot move to another server.
   */
  detectPublishes?(): PublishDetector | null;
  /** Sends the first bytes to the peer. */
  greet(): void;
  /** Called when protocol input begins. Starts the authentication deadline. */
  awaitPeer(): void;
  /**
   * Needed only if the fabric parses the input. The byte ranges of `op` are valid until this
   * returns.
   */
  decide?(op: PendingOp): OpResult;
  /** Called after the outcome that follows a `resumeAndReport`. */
  afterResume?(): void;
  /** Called when the deadline that the session set expires. */
  onDue(nowMillis: number): void;
  /**
   * For a protocol without -ERR and PING: returns the last packet to send before closing, if there
   * is one.
   */
  closingPacket?(reason: ClosedReason): Uint8Array | null;
  /**
   * Called if the peer is disconnected, but the connection stays for the rest of its input. It is
   * called again after each part of that input, which may contain subscriptions.
   */
  onPeerClosed?(): void;
  /** Called after the connection and its slot are closed. */
  onClosed(reason: ClosedReason): void;
}

/** Receives a connection's input and deadlines until the protocol begins. */
export interface PendingHandshake {
  begin(): void;
  data(chunk: Uint8Array): void;
  onDue(): void;
  /** Called when the connection closes. */
  end(): void;
}

/**
 * Parses a peer's input. The fabric implements this for the protocols parsed in WASM; a protocol
 * parsed in TypeScript supplies its own decoder.
 */
export interface Decoder {
  /**
   * Whether the decoder still reads a chunk after `ingest` returns. If not, the chunk's memory is
   * freed at that point.
   */
  readonly keepsChunks?: boolean;
  /**
   * Processes a chunk; never called before the previous one is `done`. After publishing one or more
   * messages, the decoder returns `rows` and is resumed once they are routed and the receivers have
   * space. To wait for an asynchronous result, it suspends the connection and returns `done`.
   */
  ingest(slot: SlotIndex, chunk: Uint8Array, nowMillis: number): Outcome;
  /** Continues after the last outcome. */
  resume(slot: SlotIndex): Outcome;
  /** The connection is being suspended, so other connections are read before resume(slot). */
  saveInput(slot: SlotIndex): void;
}

export interface Metering {
  readonly decoder: MeteredDecoder;
  readonly framing: Framing;
}

/** A decoder that can hand its input over to a rate limit, at the boundary of an operation. */
export interface MeteredDecoder extends Decoder {
  /** Makes the decoder return `beforePublish` once, before its next publish. */
  beginMetering(slot: SlotIndex): void;
  /**
   * Follows `beforePublish`. Returns a copy of the unprocessed input, after which the decoder is
   * done.
   */
  takeInput(slot: SlotIndex): Uint8Array;
}
