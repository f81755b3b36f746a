// Declares how a request gets from the server that accepted it to the server that executes it. On a
// standalone server these are the same; the implementation for clusters is
// jetstream/control/cluster-dispatch.ts.

import type { PeerId } from "../../replication/replica-id.ts";
import type { CreationAttempt, RelayedRequest } from "./api-context.ts";

/**
 * Which server executes a request. "meta": the meta leader. "change": the same, for a request that
 * creates or updates a stream. "stream": the stream's leader. "show": the same, or any replica
 * while the stream has no leader. "each": every server.
 */
export type ApiScope = "meta" | "change" | "stream" | "show" | "each";

export type HeaderLines = readonly (readonly [string, string])[];

/** A client's request. */
export interface ApiOperation extends CreationAttempt, RelayedRequest {
  readonly kind: "api";
  /**
   * The request came through the system account, where tools that watch the API have already seen
   * it.
   */
  readonly isRelayed: boolean;
  /**
   * The messages that earlier attempts have purged. Absent if the accepting server cannot pass on a
   * `Remainder`.
   */
  readonly purged?: number;
}

/**
 * What is left of a purge that has stopped for a change of leader. It replaces these fields of the
 * operation.
 */
export type Remainder = Required<Pick<ApiOperation, "text" | "purged">>;

/** What the meta leader asks of a stream's leader. */
export type CatalogOperation =
  /**
   * Replies with the stream's info once it runs with the configuration that the meta log has at
   * `index`.
   */
  | { readonly kind: "confirm"; readonly form: "create" | "update"; readonly index: number }
  /** Replies with an error if the bucket has messages of the stream. */
  | { readonly kind: "checkTierUnused" }
  /** Replies with an error if an existing consumer exceeds these limits. */
  | {
      readonly kind: "checkConsumers";
      readonly inactiveNanos: string;
      readonly maxAckPending: number;
    };

/**
 * Requests the infos of streams from one server, whatever the scope, and is attempted only once.
 * The reply has a line for each stream, which is empty if that server cannot report the stream now.
 */
export interface ListOperation {
  readonly kind: "list";
  readonly peer: PeerId;
  readonly streams: readonly string[];
}

export interface RoutedRequest<Operation = ApiOperation | CatalogOperation | ListOperation> {
  readonly scope: ApiScope;
  readonly account: string;
  /** "" is none. */
  readonly stream: string;
  /**
   * The request changes nothing, or nothing the second time, so it may be sent again when its
   * executor fails.
   */
  readonly isReadOnly: boolean;
  readonly operation: Operation;
}

/** The server that must execute the operation, if any. It is then attempted only once. */
export function fixedPeerOf(operation: RoutedRequest["operation"]): PeerId | undefined {
  if (operation.kind === "api") {
    return operation.placed?.peer;
  }
  return operation.kind === "list" ? operation.peer : undefined;
}

export interface Reply {
  readonly kind: "reply";
  readonly json: string;
  readonly headers: HeaderLines;
}

/** "none": executed, and there is no reply. "retry": not executed, or only up to its remainder. */
export type ExecutionResult =
  Reply | { readonly kind: "none" | "retry"; readonly remainder?: Remainder };

/**
 * "unavailable": there is no leader, or it failed before it replied. "offline": every replica of
 * the stream is down.
 */
export type DispatchResult = Reply | { readonly kind: "none" | "unavailable" | "offline" };

/** One attempt to execute a request on this server. */
export interface Execution {
  /** False once another server has to execute the request. */
  isCurrent(): boolean;
  /** True while a change of leader waits for this attempt to end. */
  readonly isAwaited?: () => boolean;
  /** Only the first call counts. */
  finish(result: ExecutionResult): void;
  /**
   * Set by the executor. Called when this server lost its leadership and the attempt will never
   * finish.
   */
  onAbandoned: () => void;
}

export type Execute<Operation> = (request: RoutedRequest<Operation>, execution: Execution) => void;

export interface RequestDispatch {
  /**
   * Whether the named server accepts requests from its local clients even if the queue group has
   * picked another server. Releases up to 2.0.0 do.
   */
  acceptsOutsideQueue(serverName: string): boolean;
  /** Has the request executed at most once unless it `isReadOnly`, and calls `onResult` once. */
  send(request: RoutedRequest, onResult: (result: DispatchResult) => void): void;
}
