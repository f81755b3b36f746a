// Checks whether a consumer makes progress. The sample must come from the leader, because followers do not know its clients.

import { goDuration } from "../../base/go-time.ts";
import { nanosPerSecond } from "../../base/time-units.ts";
import type { Finding } from "./diagnostic.ts";
import type { StreamName } from "./stream-checks.ts";

/** A busy consumer is often at max_ack_pending. It counts as stalled only after this time without an acknowledgement. */
const stalledMillis = 2000;
const idleMillis = 10 * 60 * 1000;
const millisPerSecond = 1000;

export interface ConsumerSample {
  readonly name: string;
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
  /** Why dead letters cannot be stored; "" if they can. */
  readonly deadLetterProblem: string;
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

function* problemsOf(consumer: ConsumerSample, wallMillis: number): Iterable<Problem> {
  const { maxAckPending, ackPending, redelivered, pending, deadLetterProblem } = consumer;
  const isFull = maxAckPending > 0 && ackPending >= maxAckPending;
  if (isFull && wallMillis - consumer.lastAckMillis > stalledMillis) {
    yield {
      check: "consumer_stalled",
      severity: "error",
      problem: `delivery is stalled: ${ackPending} messages are unacknowledged, which is the limit`,
      advice:
        "its clients must acknowledge the messages they have processed; max_ack_pending sets the limit",
    };
  }
  if (redelivered > 0) {
    yield {
      check: "consumer_redelivering",
      severity: "warning",
      problem: `${redelivered} messages were redelivered and are still unacknowledged`,
      advice:
        "its clients fail to process them or take longer than ack_wait; set max_deliver to limit redeliveries",
    };
  }
  const idle = wallMillis - consumer.lastDeliveryMillis;
  if (pending > 0 && !consumer.hasClient && !consumer.isPaused && idle > idleMillis) {
    const duration = goDuration(Math.round(idle / millisPerSecond) * nanosPerSecond);
    yield {
      check: "consumer_idle",
      severity: "warning",
      problem: `no client has requested its ${pending} pending messages for ${duration}`,
      advice:
        "start its clients, or delete the consumer: an interest or work queue stream retains messages for it",
    };
  }
  if (deadLetterProblem !== "") {
    yield {
      check: "dead_letters_waiting",
      severity: "warning",
      problem: `its dead letters cannot be stored: ${deadLetterProblem}`,
      advice: "make sure that a stream captures the dead letter subject and has space",
    };
  }
}
