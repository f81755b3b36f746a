// Declares the API's view of an account's streams as a set: creating, changing, deleting and listing them. A standalone server
// and a cluster each implement it, so request handlers do not need to know which one they run on.

import type { Gradual } from "../../base/gradual.ts";
import type { GradualList } from "../../formats/gradual-json.ts";
import type { ApiError } from "../api-error.ts";
import type { StreamConfig } from "../stream/config/stream-config.ts";
import type { AccountUsage, ApiAccount, ApiStream } from "./api-context.ts";
import type { StreamRestore } from "./backup/stream-restore.ts";
import type { ClusterAdmin } from "./cluster-admin.ts";

export interface StreamChange {
  readonly account: ApiAccount;
  /** As requested: zeros and "" where the request says nothing. */
  readonly config: StreamConfig;
  readonly isPedantic: boolean;
  /** Cluster names, the nearest to the client first. */
  readonly near: readonly string[];
  /** A meta leader of the previous release makes the change; the catalog only reports the result. */
  readonly isObserved: boolean;
}

export type ChangeResult<T> =
  | { readonly kind: "done"; readonly value: T }
  | { readonly kind: "refused"; readonly error: ApiError }
  /** Nothing was changed, and this server is no longer the one to make the change. */
  | { readonly kind: "retry" }
  /** A server of the previous release replies. */
  | { readonly kind: "none" };

export type OnChange<T> = (result: ChangeResult<T>) => void;

export interface StreamPage {
  readonly streams: readonly object[] | GradualList<ApiStream>;
  /** Streams whose info is not available. */
  readonly missing: readonly string[];
  /** The reason, by stream name, for those missing streams that are known to be offline. */
  readonly offline: Readonly<Record<string, string>>;
}

export interface StreamAlternate {
  readonly name: string;
  readonly cluster: string;
}

/** Each callback is called once, possibly before the method returns. A refused change has no effect. */
export interface StreamCatalog {
  readonly allowsReplicas: boolean;
  /** Null on a standalone server. */
  readonly admin: ClusterAdmin | null;
  /** The result is the stream's info as JSON text. Creating an identical stream again succeeds. */
  create(change: StreamChange, onDone: OnChange<string>): void;
  update(change: StreamChange, onDone: OnChange<string>): void;
  delete(account: string, stream: string, onDone: OnChange<null>): void;
  restore(change: StreamChange, onReady: OnChange<StreamRestore>): void;
  /** The copy of the stream on this server. */
  find(account: ApiAccount, stream: string): ApiStream | null;
  configs(account: string): readonly StreamConfig[];
  /** The sorted names of the streams whose subjects overlap `subject`; "" selects all. */
  names(account: ApiAccount, subject: string): Gradual<readonly string[]>;
  /** The infos of the first `limit` of these streams. */
  list(
    account: ApiAccount,
    names: readonly string[],
    limit: number,
    onPage: (page: StreamPage) => void,
  ): void;
  usage(account: ApiAccount): AccountUsage;
  /** An update with new consumer limits has passed its check but is not applied yet, so consumers must not change. */
  awaitsConsumerLimits(stream: ApiStream): boolean;
  /** A consumer was created (`change` is 1) or deleted (-1) by request. */
  consumersChanged(stream: ApiStream, change: number, consumer: string): void;
  /** The `cluster` block of a stream's info. */
  clusterInfo(account: string, stream: string): object | undefined;
  /** The `cluster` block of the info of a consumer with this many replicas. */
  consumerClusterInfo(account: string, stream: string, replicas: number): object | undefined;
  /** The stream and its mirrors, each with its cluster. */
  alternates(account: string, stream: string): readonly StreamAlternate[];
}

export function resultOf<T>(error: ApiError | null, value: T): ChangeResult<T> {
  return error === null ? { kind: "done", value } : { kind: "refused", error };
}
