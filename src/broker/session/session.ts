// Defines the two kinds of session, clients and links to other servers, and the factory that
// creates them for a listener.

import type { SlotOptions } from "../../wasm/fabric.ts";
import type { Connection } from "../connection/connection.ts";
import type { ConnectionRecord } from "../connection/connection-record.ts";
import type { ConnectionSession } from "../connection/connection-session.ts";
import type { ConnectionHandshake } from "../connection/handshake.ts";
import type { Requester } from "../imports/request-info.ts";
import type { Client } from "./client.ts";

/**
 * A session with another server. Client limits, monitoring, events and reload handling do not apply
 * to it.
 */
export interface Link extends ConnectionSession {
  readonly kind: "route" | "gateway" | "leafnode";
  /** The name of the other server, or "" until it is known. */
  readonly remoteName: string;
  /** What the other server has announced on a route or gateway. */
  readonly info?: { readonly serverId: string };
  readonly connection: Connection;
  /** Whether the other server supports message tracing and reports its own events. */
  readonly takesTraces: boolean;
  /**
   * For a leaf node link, the requester reported to services. It is the same object as long as
   * nothing changes.
   */
  readonly requester: Requester | null;
  /**
   * While input keeps arriving, for how long the peer's output has been queued after that input. 0
   * if the link is silent.
   */
  readonly backlogMillis: number;
  /**
   * Returns true if the peer has sent nothing for a second. For a peer that is alive, that ends
   * within a round trip.
   */
  probeIfQuiet?(): boolean;
  /**
   * Whether the peer's messages may be forwarded to a hub or to an outbound gateway, and can wait
   * while that link moves.
   */
  readonly waitsForMoves: boolean;
  /** Whether the peer is this server's hub. */
  readonly isSpoke?: boolean;
  /** Whether the peer is this server's hub, and knows the standby groups of stopping servers. */
  readonly isMidgeHub?: boolean;
  /** Whether the peer is this server's hub, and may lead subjects into a bucket. */
  readonly isBucketHub?: boolean;
  /** Returns the keys of buckets into which the peer, as this server's hub, leads the subject. */
  keysAtHub?(subject: string): readonly string[];
  /**
   * For a leaf node link, the cluster of the peer as the fabric knows it, or "" if it is isolated
   * from other leaf nodes.
   */
  readonly leafCluster?: string;
  /**
   * The peer is a leaf node that has asked for holds while its link moves. It also keeps the
   * responses of its streams meanwhile.
   */
  readonly movesStreams?: boolean;
  /** Must be called while the slot is open. */
  record(): ConnectionRecord;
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
