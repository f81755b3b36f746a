// What the API asks of those who lead groups of servers, for administrators: who leads, and where the replicas of streams are.

import type { Result } from "../../base/result.ts";
import type { ApiError } from "../api-error.ts";
import type { RescuedQuorum } from "../meta/rescue.ts";
import type { Placement } from "../stream/config/stream-config.ts";

/** By its name, or by the short one that infos show; "" is not given. */
export interface NamedServer {
  readonly name: string;
  readonly peer: string;
}

export interface StreamMove {
  /** Away from this one; "" is any. */
  readonly server: string;
  /** Of that server, if it matters. */
  readonly cluster: string;
  readonly domain: string;
  /** Of the one that it goes to. */
  readonly tags: readonly string[];
}

/** A failure is an answer; null is done, or will be. */
export interface ClusterAdmin {
  /** Of all servers: somebody else decides. */
  stepDown(placement: Placement | null): ApiError | null;
  /** Of one stream that is led here. */
  stepDownStream(account: string, stream: string, placement: Placement | null): ApiError | null;
  /** The replica there goes to another server. */
  removePeer(account: string, stream: string, server: string): ApiError | null;
  /** One replica goes elsewhere. */
  moveStream(account: string, stream: string, move: StreamMove): ApiError | null;
  /** What is under way is undone. */
  cancelMove(account: string, stream: string): ApiError | null;
  /** It does not belong to the cluster any more; `onDone` when that is decided. */
  removeServer(server: NamedServer, onDone: (failure: ApiError | null) => void): void;
  /** It stays, and its replicas go elsewhere. */
  evacuateServer(server: NamedServer): ApiError | null;
  /** Without a majority that will ever come back: so many servers decide for a while. */
  rescue(quorum: number): Result<RescuedQuorum, ApiError>;
}
