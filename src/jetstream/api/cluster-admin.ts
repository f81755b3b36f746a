// Declares the cluster administration that API handlers call: changing leaders, moving replicas and
// removing servers.

import type { Result } from "../../base/result.ts";
import type { ApiError } from "../api-error.ts";
import type { RescuedQuorum } from "../meta-group/rescue.ts";
import type { Placement } from "../stream/config/stream-config.ts";

/**
 * Identifies a server by its name, or by the short peer ID that info replies show. "" means not
 * given.
 */
export interface NamedServer {
  readonly name: string;
  readonly peer: string;
}

export interface StreamMove {
  /** The server to move a replica away from; "" means any. */
  readonly server: string;
  /** The cluster of that server; "" means any. */
  readonly cluster: string;
  readonly domain: string;
  /** Tags that the destination server must have. */
  readonly tags: readonly string[];
}

/** The move of one replica between two servers, which are given by name. */
export interface ReplicaMove {
  readonly account: string;
  readonly stream: string;
  readonly from: string;
  readonly to: string;
}

/** Evens out the numbers of replicas on the servers of each cluster. */
export interface Rebalancing {
  plan(): readonly ReplicaMove[];
  /**
   * Starts a move if the stream's placement allows it and the destination has space for `bytes`.
   */
  start(move: ReplicaMove, bytes: number): ApiError | null;
  /**
   * The servers that a stream's replicas are assigned to, and whether they are still being changed.
   * Null if it does not exist.
   */
  progress(account: string, stream: string): { servers: readonly string[]; moving: boolean } | null;
}

/**
 * An error result is sent as the reply. Null means that the operation has succeeded or has been
 * started.
 */
export interface ClusterAdmin {
  readonly rebalancing: Rebalancing;
  /** Transfers the meta leadership to another server. */
  stepDown(placement: Placement | null): ApiError | null;
  /** Transfers the leadership of a stream that this server leads. */
  stepDownStream(account: string, stream: string, placement: Placement | null): ApiError | null;
  /** Moves the stream's replica on this server to another server. */
  removePeer(account: string, stream: string, server: string): ApiError | null;
  /** Moves one of the stream's replicas to another server. */
  moveStream(account: string, stream: string, move: StreamMove): ApiError | null;
  /** Reverts the move or scaling in progress. */
  cancelMove(account: string, stream: string): ApiError | null;
  /** Removes a server from the cluster. Calls `onDone` once the removal is committed. */
  removeServer(server: NamedServer, onDone: (failure: ApiError | null) => void): void;
  /** Moves all replicas off a server, which stays in the cluster. */
  evacuateServer(server: NamedServer): ApiError | null;
  /** Temporarily lowers the meta quorum after most servers are permanently lost. */
  rescue(quorum: number): Result<RescuedQuorum, ApiError>;
}
