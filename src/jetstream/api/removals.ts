// Describes what the destructive API requests remove, for the log of removals. Each function is
// called before the change, and returns the function to call once it has succeeded.

import { plural } from "../../base/plural.ts";
import { bigNanosPerMilli } from "../../base/time-units.ts";
import { goDuration } from "../../formats/go-time.ts";
import { Fields } from "../../formats/json-fields.ts";
import { feedsCopy } from "../consumer/config/consumer-config.ts";
import type { StreamConfig } from "../stream/config/stream-config.ts";
import type { ApiCall } from "./api-call.ts";
import type { ApiConsumer, ApiStream } from "./api-context.ts";
import { objectIn } from "./internal-request.ts";

interface StreamSize {
  readonly messages: number;
  readonly bytes: number;
  readonly lastSequence: number;
}

/** The clients give the consumers of their watchers and ordered subscriptions at most this long. */
const maxTransientNanos: bigint = 5n * 60_000n * bigNanosPerMilli;

const limits: readonly (readonly [name: string, read: (config: StreamConfig) => number])[] = [
  ["max_msgs", ({ maxMessages }) => maxMessages],
  ["max_bytes", ({ maxBytes }) => maxBytes],
  ["max_msgs_per_subject", ({ maxMessagesPerSubject }) => maxMessagesPerSubject],
  ["max_age", ({ maxAgeNanos }) => Number(maxAgeNanos)],
];

export function streamDeletion(call: ApiCall, account: string, name: string, how = ""): () => void {
  const size = sizeBefore(call, account, name);
  const stream = `${account} > ${name}`;
  return () => {
    const { messages, bytes = 0 } = size() ?? {};
    const amount =
      messages === undefined
        ? ""
        : ` with ${plural(messages, "message")} (${plural(bytes, "byte")})`;
    const text = `stream '${stream}' was deleted${amount}${how}`;
    call.logRemoval({ kind: "stream deletion", stream, text, messages });
  };
}

/** The result takes the stream's info after the update. It logs nothing unless a limit is lower. */
export function limitReduction(call: ApiCall, config: StreamConfig): (info: string) => void {
  const { context, account } = call;
  const former = context.configOf(account.name, config.name);
  const changes = former === null ? [] : reductionsOf(former, config);
  if (changes.length === 0) {
    return () => undefined;
  }
  const size = sizeBefore(call, account.name, config.name);
  const stream = `${account.name} > ${config.name}`;
  return (info) => {
    const [before, after] = [size(), sizeIn(info)];
    let messages: number | undefined;
    let amount = "";
    if (before !== null && after !== null) {
      const all = before.messages + Math.max(0, after.lastSequence - before.lastSequence);
      messages = Math.max(0, all - after.messages);
      // A large backlog is removed in steps, after the reply.
      amount = `, which has so far removed ${messages} of ${plural(all, "message")},`;
    }
    const text = `stream '${stream}' was limited (${changes.join(", ")})${amount}`;
    call.logRemoval({ kind: "limit reduction", stream, text, messages });
  };
}

/** A limit of 0 or less is none. */
function reductionsOf(former: StreamConfig, config: StreamConfig): readonly string[] {
  const changes = limits.flatMap(([name, read]) => {
    const [before, after] = [read(former), read(config)];
    const text = (value: number): string => (name === "max_age" ? goDuration(value) : `${value}`);
    const isLower = after > 0 && (before <= 0 || after < before);
    return isLower
      ? `${name} from ${before > 0 ? text(before) : "unlimited"} to ${text(after)}`
      : [];
  });
  return former.retention === "limits" && config.retention !== "limits"
    ? [...changes, `retention from limits to ${config.retention}`]
    : changes;
}

export function consumerDeletion(call: ApiCall, stream: ApiStream, name: string): () => void {
  const consumer = stream.consumer(name);
  const isRoutine = consumer !== null && isTransient(stream, consumer);
  const status = isRoutine || consumer?.offlineReason !== "" ? null : consumer.status();
  const amount =
    status === null
      ? ""
      : ` with ${status.ackPending} unacknowledged and ${status.isCounting ? "up to " : ""}${plural(status.pending, "undelivered message")}`;
  const label = labelOf(stream);
  const text = `consumer '${label} > ${name}' was deleted${amount}`;
  return () => call.logRemoval({ kind: "consumer deletion", stream: label, text, isRoutine });
}

/** The result takes the sequence from which delivery starts again. */
export function consumerReset(
  call: ApiCall,
  stream: ApiStream,
  consumer: ApiConsumer,
): (startsFrom: number) => void {
  const { delivered, ackFloor, ackPending } = consumer.status();
  const label = labelOf(stream);
  const before = `ack floor ${ackFloor.streamSequence}, delivered up to ${delivered.streamSequence}, ${ackPending} unacknowledged`;
  // A mirror or source resets its consumer whenever it reconnects.
  const isRoutine = feedsCopy(consumer.config) || consumer.config.ackPolicy === "flow_control";
  return (startsFrom) => {
    const text = `consumer '${label} > ${consumer.name}' was reset to sequence ${startsFrom} (before: ${before})`;
    call.logRemoval({ kind: "consumer reset", stream: label, text, isRoutine });
  };
}

/**
 * Whether the consumer belongs to a watcher or a temporary subscription. It would soon
 * have deleted itself, and no job is lost with it.
 */
function isTransient({ access }: ApiStream, { config }: ApiConsumer): boolean {
  if (config.direct) {
    return true;
  }
  const isShortLived = config.inactiveThresholdNanos <= maxTransientNanos;
  return (
    config.durable === "" &&
    (config.ackPolicy === "none" || (isShortLived && access.config.retention === "limits"))
  );
}

export function labelOf({ access }: ApiStream): string {
  return `${access.account} > ${access.name}`;
}

/**
 * The change does not wait for the size of a stream on another server, so the result returns null
 * if that server has not replied in time.
 */
function sizeBefore({ context }: ApiCall, account: string, name: string): () => StreamSize | null {
  let size: StreamSize | null = null;
  const local = context.account(account)?.stream(name) ?? null;
  if (local === null) {
    context.catalog.describeRemote?.(account, name, (info) => {
      size = sizeIn(info);
    });
  } else if (local.offlineReason === "") {
    const { messages, bytes, lastSequence } = local.access.store.state;
    size = { messages, bytes, lastSequence };
  }
  return () => size;
}

function sizeIn(info: string): StreamSize | null {
  const found = new Fields(objectIn(info) ?? {}).object("state");
  if (found === null) {
    return null;
  }
  const state = new Fields(found);
  const number = (name: string): number => state.number(name, 0);
  return { messages: number("messages"), bytes: number("bytes"), lastSequence: number("last_seq") };
}
