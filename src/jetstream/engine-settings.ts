// Declares the engine's settings, with all automatic values of the configuration already resolved.

import type { GuaranteeRule } from "../formats/stream-guarantee.ts";
import type { StreamSettings } from "./stream/stream-deps.ts";

/** The JetStream API level of the nats-server version that this server advertises. */
export const apiLevel = 5;

export interface EngineSettings {
  /** The most bytes in the memory streams of all accounts. */
  readonly maxMemory: number;
  /** The most bytes in the file streams of all accounts. */
  readonly maxStore: number;
  /** "" means no domain. */
  readonly domain: string;
  /** Whether API requests with unknown fields are rejected. */
  readonly isStrict: boolean;
  readonly requestQueueLimit: number;
  readonly infoQueueLimit: number;
  /** Whether acknowledgement subjects include the domain and the account. */
  readonly namesDomainInAcks: boolean;
  /** `default_js_domain`, by account name. */
  readonly defaultDomains?: Readonly<Record<string, string>>;
  /** 0 means no limit. */
  readonly maxAckPending: number;
  readonly maxRequestBatch: number;
  /**
   * The most consumers of a stream if neither the stream nor its account sets a limit; 0 or less
   * means no limit.
   */
  readonly defaultMaxConsumers: number;
  readonly duplicateWindowNanos: bigint;
  /**
   * Whether info replies repeat the status of Midge's extensions in the configuration's metadata.
   */
  readonly hasStatusInMetadata: boolean;
  readonly requiredGuarantees: readonly GuaranteeRule[];
  /** Whether unreplicated file streams sync a message before they acknowledge it. */
  readonly syncsEveryWrite: boolean;
  readonly stream: StreamSettings;
}
