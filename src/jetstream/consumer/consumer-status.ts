// Defines the consumer status that the JetStream API and the monitoring endpoints report.

import { nanosPerMilli } from "../../base/time-units.ts";
import { atMostInt64 } from "../../formats/go-json.ts";
import type { ConsumerConfig } from "./config/consumer-config.ts";
import { keyOrderOf } from "./config/key-order-config.ts";
import type { FairStatus } from "./order/fair-status.ts";
import type { KeyOrderStatus } from "./order/order-status.ts";
import type { ConsumerLedger } from "./state/consumer-ledger.ts";
import type { ConsumerActivity } from "./state/consumer-state.ts";

export interface ConsumerPosition {
  readonly consumerSequence: number;
  readonly streamSequence: number;
  /** Null if there has been no activity. */
  readonly lastActiveNanos: bigint | null;
}

export interface PriorityGroupStatus {
  readonly group: string;
  /** "" if no client is pinned. */
  readonly pinnedClientId: string;
  readonly pinnedNanos: bigint | null;
}

export interface DeadLetterStatus {
  readonly waiting: number;
  /** The last error, or "" if there is none. */
  readonly problem: string;
}

export interface ConsumerStatus {
  readonly delivered: ConsumerPosition;
  readonly ackFloor: ConsumerPosition;
  readonly ackPending: number;
  readonly redelivered: number;
  readonly waiting: number;
  readonly pending: number;
  /** The pending messages are being counted, and `pending` is only an upper bound. */
  readonly isCounting?: boolean;
  readonly isPushBound: boolean;
  /** 0 if the consumer is not paused. */
  readonly pauseRemainingNanos: bigint;
  readonly priorityGroups: readonly PriorityGroupStatus[];
  /** The dead letters that are not stored yet, or null if there are none. */
  readonly deadLetters?: DeadLetterStatus | null;
  /** Null unless the consumer orders by key. */
  readonly keyOrder?: KeyOrderStatus | null;
  /** Null unless the consumer is fair. Only its leader knows the keys. */
  readonly fair?: FairStatus | null;
  /** The undelivered messages that the consumer has passed, if it does not order by key. */
  readonly passed?: number;
}

/**
 * Returns the part of the status that follows from persisted state and the times of activity. A
 * running consumer adds its clients.
 */
export function storedStatus(
  config: ConsumerConfig,
  ledger: ConsumerLedger,
  pending: number,
  wallNanos: bigint,
  { now, lastDelivered, lastAcknowledged }: ConsumerActivity & { readonly now: number },
): ConsumerStatus {
  const positionOf = (
    consumerSequence: number,
    streamSequence: number,
    time: number,
  ): ConsumerPosition => {
    const ageNanos = BigInt(Math.max(0, Math.round((now - time) * nanosPerMilli)));
    return {
      consumerSequence,
      streamSequence,
      lastActiveNanos: time === 0 ? null : wallNanos - ageNanos,
    };
  };
  const pauseLeft = (config.pauseUntilNanos ?? wallNanos) - wallNanos;
  const [group] = config.priorityGroups;
  const { order } = ledger;
  const isOrdered = order !== null && keyOrderOf(config)?.isStrict === true;
  return {
    delivered: positionOf(ledger.deliveredConsumer, ledger.deliveredStream, lastDelivered),
    ackFloor: positionOf(ledger.exactFloorConsumer, ledger.floorStream, lastAcknowledged),
    ackPending: ledger.pending.size,
    redelivered: config.maxDeliver === 1 ? 0 : ledger.redelivered,
    waiting: 0,
    pending,
    isPushBound: false,
    pauseRemainingNanos: pauseLeft > 0n ? atMostInt64(pauseLeft) : 0n,
    priorityGroups: group === undefined ? [] : [{ group, pinnedClientId: "", pinnedNanos: null }],
    passed: isOrdered ? 0 : (order?.backlogged.size ?? 0),
    keyOrder: isOrdered
      ? {
          keysInFlight: ledger.pending.size,
          backlogged: order.backlogged.size,
          blockedKeys: order.blocked.size,
          limit: "",
          longestBlocked: [],
        }
      : null,
  };
}
