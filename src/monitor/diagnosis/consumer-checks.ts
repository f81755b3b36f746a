// Checks whether a consumer makes progress and keeps ahead of its stream's limits. The sample must
// come from the leader, because followers do not know its clients.

import { plural } from "../../base/plural.ts";
import { millisPerSecond, nanosPerSecond } from "../../base/time-units.ts";
import { goDuration } from "../../formats/go-time.ts";
import { metadataSettings } from "../../formats/metadata-settings.ts";
import {
  type BusyKey,
  describeMissed,
  type KeyOrderStatus,
  type LimitUse,
  type MissedCounts,
} from "../../jetstream/public/status.ts";
import type { DelayedRetries } from "./delayed-retries.ts";
import type { Finding } from "./diagnostic.ts";
import type { StreamName } from "./stream-checks.ts";

/**
 * A busy consumer is often at max_ack_pending. Even with a very short ack_wait, it gets this time
 * to acknowledge a message.
 */
const minStalledMillis = 2000;
/** One retry is normal. A message that is delivered this often keeps failing. */
const failingDeliveries = 3;
const idleMillis = 10 * 60 * 1000;
/** A key counts as stuck when later messages have waited this long for the same message. */
const stuckSeconds = 60;
const maxKeysListed = 3;
/** The share of a stream's limit from which a consumer is warned that it may miss messages. */
export const nearRemoval = 0.8;

/** The settings of a consumer and its stream that a finding advises, unless they are made. */
export interface AdvisedSettings {
  readonly hasMaxDeliver: boolean;
  readonly hasDeadLetterSubject: boolean;
  readonly discardsNew: boolean;
}

export interface ConsumerSample {
  readonly name: string;
  readonly settings: AdvisedSettings;
  readonly maxAckPending: number;
  readonly ackPending: number;
  readonly redelivered: number;
  /** The number of messages that have not been delivered yet. */
  readonly pending: number;
  /** Whether a pull request is waiting, or a push subscriber is bound. */
  readonly hasClient: boolean;
  readonly isPaused: boolean;
  /** The wall time of the last delivery, or of the consumer's creation if there has been none. */
  readonly lastDeliveryMillis: number;
  /** The wall time of the last acknowledgement; 0 if there has been none. */
  readonly lastAckMillis: number;
  /**
   * The oldest unacknowledged message. Its ack wait restarts with a redelivery, a NAK or a progress
   * acknowledgement.
   */
  readonly oldestPending: {
    readonly sinceMillis: number;
    readonly ackWaitMillis: number;
    readonly deliveries: number;
  } | null;
  /** Absent or null unless delayed retries fill `max_ack_pending`. */
  readonly retries?: DelayedRetries | null;
  /** Why dead letters cannot be stored; "" if they can. */
  readonly deadLetterProblem: string;
  /** Describes a message that is too large for the pull requests. Absent or "" if there is none. */
  readonly sizeProblem?: string;
  /** Absent or null unless the consumer orders by key. */
  readonly keyOrder?: KeyOrderStatus | null;
  /** Describes the limit that a fair consumer has reached. Absent or "" if there is none. */
  readonly fairLimit?: string;
  /** The messages missed in the last hour. Absent if the consumer may miss messages. */
  readonly missed?: MissedCounts;
  /** Absent or null unless its oldest unfinished message has used `nearRemoval` of a limit. */
  readonly limitUse?: LimitUse | null;
}

type Problem = Omit<Finding, "subject" | "asset">;

export function* checkConsumer(
  { account, name: stream }: StreamName,
  consumer: ConsumerSample,
  wallMillis: number,
): Iterable<Finding> {
  for (const problem of problemsOf(consumer, wallMillis)) {
    const asset = [account, stream, consumer.name];
    yield { ...problem, subject: `consumer '${asset.join(" > ")}'`, asset };
  }
}

/**
 * Whether the unacknowledged messages may still be processed normally. The consumer's ack_wait says
 * how long that may take.
 */
function hasWorkInProgress(
  { oldestPending, lastAckMillis }: ConsumerSample,
  wallMillis: number,
): boolean {
  if (oldestPending === null) {
    return false;
  }
  const { sinceMillis, ackWaitMillis, deliveries } = oldestPending;
  const lastProgress = Math.max(lastAckMillis, deliveries < failingDeliveries ? sinceMillis : 0);
  return wallMillis - lastProgress <= Math.max(ackWaitMillis, minStalledMillis);
}

function* problemsOf(consumer: ConsumerSample, wallMillis: number): Iterable<Problem> {
  const { maxAckPending, ackPending, redelivered, pending, deadLetterProblem, settings } = consumer;
  const isFull = maxAckPending > 0 && ackPending >= maxAckPending;
  const isWorking = hasWorkInProgress(consumer, wallMillis);
  if (consumer.retries && !consumer.isPaused) {
    yield blockedByRetries(consumer, consumer.retries);
  } else if (isFull && !isWorking && !consumer.isPaused) {
    yield {
      check: "consumer_stalled",
      severity: "error",
      problem: `delivery is stalled: ${plural(ackPending, "message is", "messages are")} unacknowledged, which is the limit`,
      advice:
        "its clients must acknowledge the messages they have processed; max_ack_pending sets the limit",
    };
  }
  if (redelivered > 0) {
    yield {
      check: "consumer_redelivering",
      severity: "warning",
      problem: `${plural(redelivered, "message was redelivered and is", "messages were redelivered and are")} still unacknowledged`,
      advice: `its clients fail to process them or take longer than ack_wait${settings.hasMaxDeliver ? "" : "; set max_deliver to limit redeliveries"}`,
    };
  }
  const idle = wallMillis - consumer.lastDeliveryMillis;
  if (pending > 0 && !consumer.hasClient && !isWorking && !consumer.isPaused && idle > idleMillis) {
    const duration = goDuration(Math.round(idle / millisPerSecond) * nanosPerSecond);
    yield {
      check: "consumer_idle",
      severity: "warning",
      problem: `no client has requested its ${plural(pending, "pending message")} for ${duration}`,
      advice:
        "start its clients, or delete the consumer: an interest or work queue stream retains messages for it",
    };
  }
  if (deadLetterProblem !== "") {
    yield {
      check: "dead_letters_waiting",
      severity: "warning",
      problem: `its dead letters cannot be stored: ${deadLetterProblem}`,
      advice:
        "make sure that a stream captures the dead letter subject and has space; until then, the original messages stay in their stream, even if they have expired; if the disk or a storage limit is full, purge or limit the dead letters' stream, or free other space",
    };
  }
  if (consumer.sizeProblem) {
    yield {
      check: "message_too_large",
      severity: "error",
      problem: consumer.sizeProblem,
      advice:
        "raise max_bytes in its clients or delete the message; set the stream's max_msg_size to reject such messages",
    };
  }
  yield* limitProblemsOf(consumer);
  if (consumer.keyOrder) {
    yield* keyOrderProblemsOf(consumer.keyOrder, settings);
  } else if (consumer.fairLimit) {
    yield {
      check: "key_order_limit",
      severity: "error",
      problem: `later messages wait because fairness has reached a limit: ${consumer.fairLimit}`,
      advice:
        "add workers, purge the keys that consumer info lists, or choose a key with fewer values",
    };
  }
}

function blockedByRetries(
  { maxAckPending, pending, settings }: ConsumerSample,
  { nextMillis }: DelayedRetries,
): Problem {
  const wait = goDuration(Math.round(nextMillis / millisPerSecond) * nanosPerSecond);
  const deadLetters = settings.hasDeadLetterSubject ? "" : " and set a dead letter subject";
  return {
    check: "retries_block_consumer",
    severity: "warning",
    problem: `delayed retries fill max_ack_pending (${maxAckPending}), so ${plural(pending, "other message waits", "other messages wait")}; the next retry is due in ${wait}`,
    advice: `raise max_ack_pending, shorten the NAK delay or backoff, or ${settings.hasMaxDeliver ? "lower" : "set"} max_deliver${deadLetters} for messages that keep failing`,
  };
}

function* limitProblemsOf({ missed = [], limitUse, settings }: ConsumerSample): Iterable<Problem> {
  if (missed.length > 0) {
    yield {
      check: "consumer_missed",
      severity: "warning",
      problem: describeMissed(missed),
      advice: limitAdvice(
        missed.map(([limit]) => limit),
        settings,
      ),
    };
  }
  if (limitUse) {
    const { limit, sequence, share } = limitUse;
    const percent = Math.min(100, Math.floor(share * 100));
    const cause = limit === "max_age" ? "has used" : "and the later ones fill";
    yield {
      check: "consumer_near_limit",
      severity: "warning",
      problem: `may soon miss messages: its oldest unfinished message (sequence ${sequence}) ${cause} ${percent}% of the stream's ${limit}`,
      advice: limitAdvice([limit], settings),
    };
  }
}

function limitAdvice(
  limits: readonly LimitUse["limit"][],
  { discardsNew }: AdvisedSettings,
): string {
  const raise = `raise ${limits.join(" and ")}`;
  // `discard: new` has no effect on max_age.
  const remedies =
    discardsNew || limits.every((limit) => limit === "max_age")
      ? `add workers, or ${raise}`
      : `add workers, ${raise}, or set discard: new so that a full stream rejects publishes`;
  return `${remedies}; if the consumer may skip messages, set its metadata ${metadataSettings.allowMissed.key} to "true"`;
}

function* keyOrderProblemsOf(
  status: KeyOrderStatus,
  { hasMaxDeliver }: AdvisedSettings,
): Iterable<Problem> {
  const { keysInFlight, backlogged, blockedKeys, limit, longestBlocked } = status;
  const totals = `${plural(keysInFlight, "key is", "keys are")} in flight and ${plural(backlogged, "message is", "messages are")} held back`;
  const blocked = longestBlocked.filter(({ state }) => state === "blocked");
  const stuck = longestBlocked.filter(
    (one) => one.state !== "blocked" && one.seconds >= stuckSeconds,
  );
  if (blockedKeys > 0) {
    const subject = blocked[0]?.ackSubject ?? "the ack_subject in consumer info";
    yield {
      check: "keys_blocked",
      severity: "error",
      problem: `${plural(blockedKeys, "key is blocked by a message", "keys are blocked by messages")} that ran out of deliveries: ${sequencesOf(blocked)}; ${totals}`,
      advice: `publish -NAK to ${subject} to retry the first message, or +TERM to skip it`,
    };
  }
  if (stuck.length > 0) {
    yield {
      check: "key_stuck",
      severity: "warning",
      problem: `${stuck.length === 1 ? "a key is" : "keys are"} waiting for an unfinished message: ${sequencesOf(stuck)}; ${totals}`,
      advice: `its clients must acknowledge or terminate these messages${hasMaxDeliver ? "" : "; set max_deliver to limit the attempts"}`,
    };
  }
  if (limit !== "") {
    yield {
      check: "key_order_limit",
      severity: "error",
      problem: `later messages wait because key ordering has reached a limit: ${limit}; ${totals}`,
      advice: "finish or purge the messages of the longest-blocked keys, which consumer info lists",
    };
  }
}

/**
 * Findings can be read without a login, so they identify a key by the sequence of its message and
 * never by its text.
 */
function sequencesOf(keys: readonly BusyKey[]): string {
  const describe = ({ sequence, seconds, backlogged }: BusyKey): string =>
    `sequence ${sequence} (${goDuration(seconds * nanosPerSecond)}, ${backlogged} held back)`;
  return keys.slice(0, maxKeysListed).map(describe).join(", ");
}
