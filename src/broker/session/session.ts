// Defines the interface of every kind of session. A session makes the protocol decisions for one connection, while the connection
// only moves bytes.

import type { Account } from "../../accounts/account.ts";
import type { ClosedReason } from "../../protocol/closed-reason.ts";
import type { PendingOp, SlotOptions } from "../../wasm/fabric.ts";
import type { Connection } from "../connection/connection.ts";
import type { ConnectionRecord } from "../connection/connection-record.ts";
import type { Decoder } from "../connection/decoder.ts";
import type { ConnectionHandshake } from "../connection/handshake.ts";
import type { Requester } from "../imports/request-info.ts";
import type { Client } from "./client.ts";

/** Tells the connection how to proceed after the session has handled an operation. */
export const opResult = {
  /** Stop: the session closed the connection, or holds it until it calls goOn(). */
  stop: 0,
  /** Continue with the rest of the input. */
  resume: 1,
  /** Continue, and call `afterResume` after the next outcome. */
  resumeAndReport: 2,
} as const;
export type OpResult = (typeof opResult)[keyof typeof opResult];

/** Client sessions implement `Client`, and the others `Link`. */
export type SessionKind = Session["kind"];

export interface AnySession {
  /** Null if the session has no account yet, or carries all accounts. */
  readonly account: Account | null;
  /** The text that follows the address in log messages. It is "" or starts with a space. */
  readonly logSuffix: string;
  /** Parses the peer's input. If omitted, the fabric parses it as the client protocol. */
  readonly decoder?: Decoder;
  /** Must be called while the slot is open. */
  record(): ConnectionRecord;
  /** Sends the first bytes to the peer. */
  greet(): void;
  /** Called when protocol input begins. Starts the authentication deadline. */
  awaitPeer(): void;
  /** Needed only if the fabric parses the input. The byte ranges of `op` are valid until this returns. */
  decide?(op: PendingOp): OpResult;
  /** Called after the outcome that follows a `resumeAndReport`. */
  afterResume?(): void;
  /** Called when the deadline that the session set expires. */
  onDue(nowMillis: number): void;
  /** Called after the connection and its slot are closed. */
  onClosed(reason: ClosedReason): void;
}

/** A session with another server. Client limits, monitoring, events and reload handling do not apply to it. */
export interface Link extends AnySession {
  readonly kind: "route" | "gateway" | "leafnode";
  /** The name of the other server, or "" until it is known. */
  readonly remoteName: string;
  readonly connection: Connection;
  /** Whether the other server supports message tracing and reports its own events. */
  readonly takesTraces: boolean;
  /** For a leaf node link, the requester reported to services. It is the same object as long as nothing changes. */
  readonly requester: Requester | null;
  /** Whether the peer may publish to this subject only in response to a request. */
  mayOnlyRespond(subject: string): boolean;
}

export type Session = Client | Link;

/** Creates the sessions for a listener or a dialled connection. */
export interface SessionFactory {
  /** The initial slot options of a new connection. If omitted, the defaults for links apply. */
  slotOptions?(): SlotOptions;
  open(connection: Connection): Session;
  /** The PROXY or TLS handshake that must precede the protocol, if any. */
  handshake?(connection: Connection, session: Session): ConnectionHandshake | null;
}
