// Describes what the destructive API requests remove, for the log of removals. Each description is
// taken before the change, and returns the function to call once it has succeeded.

import { plural } from "../../base/plural.ts";
import { bigNanosPerMilli } from "../../base/time-units.ts";
import { Fields } from "../../formats/json-fields.ts";
import { isProtected, protectedKey } from "../../formats/stream-protection.ts";
import { apiErrors } from "../api-error.ts";
import { feedsCopy } from "../consumer/config/consumer-config.ts";
import type { ConsumerStatus } from "../consumer/consumer-status.ts";
import {
  consumerRefusal,
  droppedPatterns,
  isShortForm,
  protectsUnread,
  reductionText,
  streamReductions,
} from "../protection.ts";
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

/** The subjects or filters that one line names. */
const maxNamedPatterns = 5;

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

/**
 * The result takes the stream's info after the update. It logs nothing unless the stream keeps less
 * than before, or has lost its protection.
 */
export function streamUpdate(call: ApiCall, config: StreamConfig): (info: string) => void {
  const { context, account } = call;
  const former = context.configOf(account.name, config.name);
  const stream = `${account.name} > ${config.name}`;
  if (former === null) {
    return () => undefined;
  }
  // An update that ends the protection succeeds only if it changes nothing else.
  if (isProtected(former.metadata) && config.metadata?.[protectedKey] === "") {
    const text = `protection of stream '${stream}' was removed`;
    return () => call.logRemoval({ kind: "protection removal", stream, text });
  }
  const reductions = isShortForm(config)
    ? []
    : streamReductions(former, config).filter(({ after }) => after !== "limits");
  const dropped = isShortForm(config) ? [] : droppedPatterns(former.subjects, subjectsOf(config));
  const changes = [
    ...reductions.map(reductionText),
    ...(dropped.length === 0 ? [] : [`subjects without ${listed(dropped)}`]),
  ];
  const removes = reductions.some(({ field }) => field !== "num_replicas");
  const size = removes ? sizeBefore(call, account.name, config.name) : (): null => null;
  return (info) => {
    const before = size();
    const after = before && sizeIn(info);
    let messages: number | undefined;
    let amount = "";
    if (before !== null && after !== null) {
      const all = before.messages + Math.max(0, after.lastSequence - before.lastSequence);
      messages = Math.max(0, all - after.messages);
      // A large backlog is removed in steps, after the reply.
      amount = `, which has so far removed ${messages} of ${plural(all, "message")},`;
    }
    if (changes.length > 0) {
      const text = `stream '${stream}' was limited (${changes.join(", ")})${amount}`;
      call.logRemoval({ kind: "limit reduction", stream, text, messages });
    }
  };
}

/** A stream without subjects or origins listens on its name. */
function subjectsOf({ name, subjects, mirror, sources }: StreamConfig): readonly string[] {
  return subjects.length === 0 && mirror === null && sources.length === 0 ? [name] : subjects;
}

function listed(patterns: readonly string[]): string {
  const more = patterns.length - maxNamedPatterns;
  const named = patterns.slice(0, maxNamedPatterns).map((pattern) => JSON.stringify(pattern));
  return `${named.join(", ")}${more > 0 ? ` and ${more} more` : ""}`;
}

/**
 * Calls `proceed`, unless the stream is protected and the change would discard messages that the
 * consumer has not finished. That is decided on an exact count, for which it may have to wait.
 */
export function unlessUnread(
  call: ApiCall,
  stream: ApiStream,
  consumer: ApiConsumer,
  change: "delete" | "narrow",
  proceed: () => void,
): void {
  const decide = (isStopped: boolean): void => {
    const status = isStopped ? null : consumer.status();
    if (status === null) {
      call.refuse(apiErrors.clusterNotAvail);
    } else if (status.ackPending + status.pending + (status.keyOrder?.backlogged ?? 0) > 0) {
      call.refuse(consumerRefusal(change, unreadText(status)));
    } else {
      proceed();
    }
  };
  if (protectsUnread(stream.access.config, consumer.config) && consumer.whenCounted) {
    consumer.whenCounted(decide);
  } else {
    proceed();
  }
}

export function consumerDeletion(
  call: ApiCall,
  stream: ApiStream,
  consumer: ApiConsumer,
): () => void {
  const isRoutine = isTransient(stream, consumer);
  const label = labelOf(stream);
  const state = isRoutine ? "" : stateText(consumer);
  const text = `consumer '${label} > ${consumer.name}' was deleted${state}`;
  return () => call.logRemoval({ kind: "consumer deletion", stream: label, text, isRoutine });
}

/** `dropped` has the filters that the update narrows or removes. */
export function filterReduction(
  call: ApiCall,
  stream: ApiStream,
  consumer: ApiConsumer,
  dropped: readonly string[],
): () => void {
  const isRoutine = isTransient(stream, consumer) || feedsCopy(consumer.config);
  const label = labelOf(stream);
  const text = `filter ${listed(dropped)} of consumer '${label} > ${consumer.name}' was narrowed or removed${stateText(consumer)}`;
  return () => call.logRemoval({ kind: "filter reduction", stream: label, text, isRoutine });
}

/** Has the position from which the consumer can be created again. */
function stateText(consumer: ApiConsumer): string {
  const status = consumer.offlineReason === "" ? consumer.status() : null;
  return status === null ? "" : ` with ${unreadText(status)} (${positionText(status)})`;
}

function unreadText({ ackPending, pending, isCounting }: ConsumerStatus): string {
  return `${ackPending} unacknowledged and ${isCounting ? "up to " : ""}${plural(pending, "undelivered message")}`;
}

function positionText({ ackFloor, delivered }: ConsumerStatus): string {
  return `ack floor ${ackFloor.streamSequence}, delivered up to ${delivered.streamSequence}`;
}

/** The result takes the sequence from which delivery starts again. */
export function consumerReset(
  call: ApiCall,
  stream: ApiStream,
  consumer: ApiConsumer,
): (startsFrom: number) => void {
  const status = consumer.status();
  const label = labelOf(stream);
  const before = `${positionText(status)}, ${status.ackPending} unacknowledged`;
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
