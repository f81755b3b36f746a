// Lists what will differ after a stream has moved, because the origin does not reveal it or the
// target cannot be given it.

import { plural } from "../base/plural.ts";
import { nanosPerSecond } from "../base/time-units.ts";
import { fieldsIn } from "../client/account-survey.ts";
import {
  type Consumer,
  isSettled,
  maxRetriedOf,
  mayKeepExhausted,
  predatesStartTime,
} from "./consumer-move.ts";
import type { Sides } from "./copy-check.ts";
import type { Side, StreamInfo } from "./side.ts";
import { countRereads, keepsPositions, type NewestSourced } from "./source-move.ts";
import { isMirror, localInputNames, originalConfig, sourcesOf } from "./stream-configs.ts";

/** A longer inactive threshold leaves enough time to switch the applications. */
const switchSeconds = 300;

export interface Difference {
  readonly kind:
    | "created"
    | "setting"
    | "repeated_jobs"
    | "delivery_counts"
    | "last_messages"
    | "retained_messages"
    | "expiring_consumer"
    | "duplicate_ids"
    | "source_rereads"
    | "reader_rereads";
  readonly consumer?: string;
  readonly setting?: string;
  /** An upper bound for the messages concerned, at the time of the plan. */
  readonly count?: number;
  readonly text: string;
}

/** Returns the error for a difference that changes stored messages, or null for another. */
export function duplicatesError({ kind, text }: Difference): string | null {
  return kind === "source_rereads" || kind === "reader_rereads"
    ? `${text}; --allow-duplicates accepts that`
    : null;
}

export function settingDifference(setting: string, change: string): Difference {
  const text = `${setting} ${change}, so an application that creates it with the old settings at startup may fail`;
  return { kind: "setting", setting, text };
}

/**
 * An update on nats-server can raise `first_seq` above the stored messages, which a new replica of
 * Midge would then drop.
 */
export function keepsFirstSequence(target: Side, { config, first }: StreamInfo): boolean {
  return target.keepsState && Number(JSON.stringify(config["first_seq"])) <= Math.max(first, 1);
}

export async function streamDifferences(
  sides: Sides,
  stream: StreamInfo,
  newest: NewestSourced,
): Promise<readonly Difference[]> {
  const { origin, target } = sides;
  const { name, config, messages, last } = stream;
  const found = [...(await rereadDifferences(sides, stream, newest))];
  if (!target.keepsState) {
    found.push({ kind: "created", text: "it and its consumers get new creation times" });
    const readers = Number((await origin.extension(`STREAM.INFO.${name}`))["foreign_readers"]);
    if (readers > 0) {
      const text = `${plural(readers, "mirror or source", "mirrors or sources")} in another account or domain may take it for a new stream, and store up to ${plural(messages, "message")} again`;
      found.push({ kind: "reader_rereads", count: messages, text });
    }
  }
  if (config["first_seq"] && !target.isNatsServer && !keepsFirstSequence(target, stream)) {
    found.push(settingDifference("first_seq", "is no longer reported"));
  }
  // nats-server clears it whenever it loads a mirror's configuration: at a restart, and in a
  // cluster at once.
  if (target.isNatsServer && isMirror(config) && config["duplicate_window"]) {
    found.push(settingDifference("duplicate_window", "may be cleared"));
  }
  for (const mirrored of isMirror(config) ? localInputNames(config) : []) {
    const isDirect = Boolean((await origin.stream(mirrored)).config["allow_direct"]);
    if (isDirect !== Boolean(config["mirror_direct"])) {
      found.push(
        settingDifference("mirror_direct", `becomes ${isDirect}, like allow_direct of ${mirrored}`),
      );
    }
  }
  const stored = Math.max(messages, last + 1 - Number(JSON.stringify(config["first_seq"] ?? 1)));
  const count = target.isNatsServer ? stored : stored - messages;
  if (count > 0 && config["duplicate_window"] && !isMirror(config)) {
    const which = target.isNatsServer ? "earlier" : "removed";
    found.push({
      kind: "duplicate_ids",
      count,
      text: `the target does not know the IDs of up to ${plural(count, `${which} message`)}, and would store a retry of one`,
    });
  }
  return found;
}

export async function rereadDifferences(
  sides: Sides,
  { name, config }: StreamInfo,
  newest: NewestSourced,
): Promise<readonly Difference[]> {
  if (keepsPositions(sides) || sourcesOf(originalConfig(config)).length === 0) {
    return [];
  }
  const count = await countRereads(sides.origin, name, newest);
  const text = `its positions in its sources cannot move, so it would store up to ${plural(count, "removed or replaced message")} again, over any newer values`;
  return count > 0 ? [{ kind: "source_rereads", count, text }] : [];
}

export function consumerDifferences(
  target: Side,
  stream: StreamInfo,
  consumer: Consumer,
): readonly Difference[] {
  const { name, config } = consumer;
  const found = consumer.record === undefined ? stateDifferences(stream, consumer) : [];
  const policy = String(config["deliver_policy"]);
  const isRelative = policy === "new" || policy.startsWith("last");
  if (!target.keepsState && (isRelative || predatesStartTime(consumer))) {
    found.push(
      settingDifference("deliver_policy", `may change from ${policy} to by_start_sequence`),
    );
  }
  const count = consumer.info.number("num_pending", 0);
  if (policy === "last_per_subject" && stream.config["max_msgs_per_subject"] !== 1 && count > 0) {
    const text = `the target chooses the last message of each subject again, so up to ${plural(count, "pending message")} may differ`;
    found.push({ kind: "last_messages", count, text });
  }
  // nats-server sets up this removal only when it loads a stream, and the copy is created with the
  // retention "limits".
  if (
    target.isNatsServer &&
    stream.config["retention"] === "interest" &&
    config["ack_policy"] === "none"
  ) {
    const text = "the stream keeps the messages that it receives until the target is restarted";
    found.push({ kind: "retained_messages", text });
  }
  const seconds = Number(JSON.stringify(config["inactive_threshold"])) / nanosPerSecond;
  if (!target.keepsState && seconds > 0 && seconds < switchSeconds) {
    found.push({
      kind: "expiring_consumer",
      text: `the target deletes it unless its client switches within ${seconds} s`,
    });
  }
  return found.map((difference) => ({ ...difference, consumer: name }));
}

/** For a consumer that continues at its oldest unacknowledged message. */
function stateDifferences({ config, messages }: StreamInfo, consumer: Consumer): Difference[] {
  const { info, unacknowledged } = consumer;
  const found: Difference[] = [];
  const aboveFloor = (key: string): number =>
    fieldsIn(info, "delivered").number(key, 0) - fieldsIn(info, "ack_floor").number(key, 0);
  // With order per key or fairness, a later message may have an earlier consumer sequence.
  const delivered = ["key_order", "fair", "passed_messages"].some((field) => info.has(field))
    ? aboveFloor("stream_seq")
    : Math.min(aboveFloor("stream_seq"), aboveFloor("consumer_seq"));
  const finished = delivered - unacknowledged;
  if (messages > 0 && mayKeepExhausted(config, consumer)) {
    found.push({
      kind: "repeated_jobs",
      count: messages,
      text: `up to ${plural(messages, "job")} will come again, so that the stream keeps those that have reached max_deliver`,
    });
  } else if (finished > 0 && config["retention"] !== "workqueue" && !isSettled(consumer)) {
    found.push({
      kind: "repeated_jobs",
      count: finished,
      text: `up to ${plural(finished, "finished job")} will come again, because an earlier one is unacknowledged`,
    });
  }
  const count =
    unacknowledged +
    Math.max(info.number("num_redelivered", 0), Math.min(messages, maxRetriedOf(consumer)));
  if (count > 0) {
    found.push({
      kind: "delivery_counts",
      count,
      text: `the delivery counts and delays of up to ${plural(count, "message")} are lost`,
    });
  }
  return found;
}
