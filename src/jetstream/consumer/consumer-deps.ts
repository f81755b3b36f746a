// Defines the dependencies and settings that a consumer is constructed with.

import type { RejectionCause } from "../../base/recent-rejections.ts";
import type { JobQueue } from "../../base/scheduler.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Log } from "../../ports/log.ts";
import type { Random } from "../../ports/random.ts";
import type { Timers } from "../../ports/timers.ts";
import type { Reporter } from "../stream/receiver-state.ts";
import type { StreamAccess } from "../stream/stream-access.ts";
import type { JobReservations } from "../stream/stream-listener.ts";
import type { ConsumerConfig } from "./config/consumer-config.ts";
import type { Fence } from "./one-shot-timer.ts";
import type { InterestWatch } from "./receive/interest-watch.ts";
import type { SharedWindows } from "./receive/shared-window.ts";
import type { OpenConsumerStore } from "./state/consumer-store.ts";

/** The server settings at the time the consumer is created. */
export interface ConsumerSettings {
  /** The JetStream domain, or "" if there is none. */
  readonly domain: string;
  /**
   * Eight letters and digits derived from the account name. It is a token in the long form of
   * acknowledgement subjects.
   */
  readonly accountHash: string;
  /**
   * `js_ack_fc_v2`: acknowledgement and flow control subjects include the domain and the account
   * hash.
   */
  readonly namesDomainInAcks: boolean;
  readonly maxPayload: number;
  /** The highest level that a request may require with `Nats-Required-Api-Level`. */
  readonly apiLevel: number;
}

export interface ConsumerEvents {
  /**
   * Publishes an advisory or a metric if there is subscription interest. The implementation adds
   * the ID and the timestamp.
   */
  advise(subject: string, type: string, event: Readonly<Record<string, unknown>>): void;
  /**
   * The consumer has been unused for `inactive_threshold`. Its owner must delete it, provided that
   * `confirm` returns true at that moment. Otherwise the consumer continues to watch.
   */
  onInactive(confirm: () => boolean): void;
  /** Called once when the consumer's journal fails. Its state can then no longer be persisted. */
  onFailed(reason: string): void;
  /** A pull request exceeded one of the consumer's limits. */
  onRejected?(cause: RejectionCause): void;
}

export interface ConsumerDeps {
  /** Absent unless the stream is a work queue. */
  readonly reservations?: JobReservations | undefined;
  readonly fence?: Fence;
  /** Absent unless the stream is replicated. */
  readonly reporter?: Reporter | undefined;
  readonly stream: StreamAccess;
  /** Already validated, with defaults filled in by consumer-defaults.ts. */
  readonly config: ConsumerConfig;
  readonly name: string;
  readonly createdNanos: bigint;
  /** The consumer was created earlier, so a missing state means that the state was lost. */
  readonly isAdopted?: boolean;
  readonly openStore: OpenConsumerStore;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
  /** See `Host.isAudited`. */
  readonly isAudited?: boolean;
  readonly log: Log;
  /** Shared by all consumers of a server. It runs before `stores.commitTurn()`. */
  readonly turns: JobQueue;
  /** Queues a write that no client waits for. */
  readonly writeLater: (write: () => void) => void;
  /** Shared by all consumers of a server. */
  readonly interests: InterestWatch;
  /** Shared by all consumers of a server. */
  readonly windows: SharedWindows;
  readonly settings: ConsumerSettings;
  readonly events: ConsumerEvents;
}
