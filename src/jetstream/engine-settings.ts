// Declares the engine's settings, with all automatic values of the configuration already resolved.

import type { JetStreamOptions } from "../config/options/jetstream-options.ts";
import type { StreamSettings } from "./stream/stream-deps.ts";

/** The JetStream API level of the nats-server version that this server advertises. */
export const apiLevel = 5;

export interface EngineSettings {
  /** The jetstream block as it was decoded, for the keys that have no field below. */
  readonly options: JetStreamOptions;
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
  /** Whether unreplicated file streams sync a message before they acknowledge it. */
  readonly syncsEveryWrite: boolean;
  readonly stream: StreamSettings;
}
