// Declares what the streams of all accounts share: stores, clock and timers, end-of-turn work and
// the server's limits.

import type { JobQueue } from "../../base/scheduler.ts";
import type { ClientInfo } from "../../broker/imports/request-info.ts";
import type { PassingMessage } from "../../broker/message.ts";
import type { ApiAccount } from "../api/api-context.ts";
import type { NatsHashOf } from "../backup/message-block.ts";
import type { InterestWatch } from "../consumer/receive/interest-watch.ts";
import type { SharedWindows } from "../consumer/receive/shared-window.ts";
import type { EngineSettings } from "../engine-settings.ts";
import type { RemovalLog } from "../removal-log.ts";
import type { AccountUsageLimits, ServerResources } from "../resources.ts";
import type { Stores, StreamLocation } from "../store/stores.ts";
import type { StreamConfig } from "../stream/config/stream-config.ts";
import type { Assignments } from "../stream/read/read-gate.ts";
import type { RecorderOf, StreamDeps } from "../stream/stream-deps.ts";
import type { ArchiveCatalog } from "../tier/archive/archive-catalog.ts";

export interface AssetFailure extends StreamLocation {
  /** "" if the stream itself failed. */
  readonly consumer: string;
  readonly reason: string;
  /** The stream is not served because another stream has its name. */
  readonly isOfName?: boolean;
}

export interface AccountDeps
  extends Pick<
    StreamDeps,
    | "clock"
    | "timers"
    | "random"
    | "isAudited"
    | "log"
    | "longWork"
    | "batchTotals"
    | "tieredStorage"
    | "tierObstacle"
  > {
  readonly stores: Stores;
  readonly removals: RemovalLog;
  readonly requester: (message: PassingMessage, account: string) => ClientInfo | null;
  readonly turns: JobQueue;
  /** Queues a write that no client waits for. */
  readonly writeLater: (write: () => void) => void;
  readonly interests: InterestWatch;
  readonly windows: SharedWindows;
  readonly resources: ServerResources;
  /** The current settings. A reload may change some of them. */
  readonly settings: EngineSettings;
  readonly recorderOf: RecorderOf;
  /**
   * Returns the configuration of a stream on this or another server, or null if it is not known.
   */
  configOf(account: string, stream: string): StreamConfig | null;
  /** Returns null on a standalone server. */
  readonly assignments: () => Assignments | null;
  /** Returns null on a server without `tiered_storage`. */
  readonly archives: () => ArchiveCatalog | null;
  /** Returns a unique ID of 22 letters and digits. */
  newId(): string;
  /** Returns a hash of the name as eight letters and digits. */
  hashOf(name: string): string;
  readonly natsHashOf: NatsHashOf;
  /** Called when a stream or consumer can no longer write, sync or read its files. */
  onFailed(failure: AssetFailure): void;
}

/** Describes an account to the JetStream engine: its name, its internal client and its limits. */
export interface Tenant extends Pick<ApiAccount, "name" | "isSystem" | "accountClient"> {
  /** Null if JetStream is disabled for the account. */
  readonly limits: AccountUsageLimits | null;
  /** The account imports another account's JetStream API instead of having its own. */
  readonly isServedElsewhere: boolean;
}
