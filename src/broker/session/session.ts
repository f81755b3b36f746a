// What every kind of session must answer: the protocol's decisions over one connection. The connection moves bytes and
// asks; it does not know what is spoken.

import type { Account } from "../../accounts/account.ts";
import type { ClosedReason } from "../../protocol/closed-reason.ts";
import type { PendingOp, SlotOptions } from "../../wasm/fabric.ts";
import type { Connection } from "../connection/connection.ts";
import type { ConnectionRecord } from "../connection/connection-record.ts";
import type { Decoder } from "../connection/decoder.ts";
import type { ConnectionHandshake } from "../connection/handshake.ts";
import type { Requester } from "../imports/request-info.ts";
import type { Client } from "./client.ts";

/** What the connection does after a session looked at an op. */
export const opResult = {
  /** Nothing: the session closed the connection, or holds it until it calls goOn(). */
  stop: 0,
  /** The rest of the bytes may be taken. */
  resume: 1,
  /** The same, and the session is told behind the next outcome. */
  resumeAndReport: 2,
} as const;
export type OpResult = (typeof opResult)[keyof typeof opResult];

/** Those of clients are `Client`, the others `Link`. */
export type SessionKind = Session["kind"];

export interface AnySession {
  /** Null while it belongs to none, or to all. */
  readonly account: Account | null;
  /** What log lines about this connection say behind its address; "" or begins with a blank. */
  readonly logSuffix: string;
  /** Who reads the bytes of the peer; without one the fabric does, by the grammar of clients. */
  readonly decoder?: Decoder;
  /** To be asked while the slot stands. */
  record(): ConnectionRecord;
  /** The first words to the peer. */
  greet(): void;
  /** What the peer says from now on is its own: the time in which it must say who it is begins. */
  awaitPeer(): void;
  /** Only of who has the fabric read. The op's ranges are valid until this returns. */
  decide?(op: PendingOp): OpResult;
  /** Behind the outcome that followed a resumeAndReport. */
  afterResume?(): void;
  /** The deadline that the session set has come. */
  onDue(nowMillis: number): void;
  /** The connection is closed; its slot is gone already. */
  onClosed(reason: ClosedReason): void;
}

/** What is spoken with another server. It is no client: no limit, page, event or reload of clients concerns it. */
export interface Link extends AnySession {
  readonly kind: "route" | "gateway" | "leafnode";
  /** The other server's, or "" while it is not known. */
  readonly remoteName: string;
  readonly connection: Connection;
  /** The other server tells itself what became of traced messages. */
  readonly takesTraces: boolean;
  /** As services are told who asks, of a leaf node's link. The same object as long as nothing changed. */
  readonly requester: Requester | null;
  /** Whether it may send on this subject only as the answer to what it was asked. */
  mayOnlyAnswer(subject: string): boolean;
}

export type Session = Client | Link;

/** Makes the sessions of a listener, or of what was dialled. */
export interface SessionFactory {
  /** What the slot of a new connection may do, before its session says more. Left out, it is as for all links. */
  slotOptions?(): SlotOptions;
  open(connection: Connection): Session;
  /** What must come before the peer's own words, if anything. */
  handshake?(connection: Connection, session: Session): ConnectionHandshake | null;
}
