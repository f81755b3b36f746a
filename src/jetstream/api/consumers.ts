// Handles the requests that show, list, pause, reset, unpin and delete consumers.

import { readableText } from "../../base/byte-text.ts";
import { omitEmpty } from "../../base/go-json.ts";
import { goTime } from "../../base/go-time.ts";
import { type Gradual, inTurns } from "../../base/gradual.ts";
import { GradualList } from "../../base/gradual-json.ts";
import { sorted } from "../../base/gradual-sort.ts";
import { apiErrors } from "../api-error.ts";
import { keptMetadata, levelOfConsumer } from "../asset-level.ts";
import { zeroTimeNanos } from "../consumer/config/consumer-config-json.ts";
import { exactNonZero } from "../json/exact-json.ts";
import { bits64, decodeText, integer, plainText, shape, timeNanos } from "../json/json-kinds.ts";
import { identityHeader } from "../stream/source/stream-identity.ts";
import type { ApiCall } from "./api-call.ts";
import type { ApiConsumer, ApiStream } from "./api-context.ts";
import { consumerInfoJson } from "./consumer-info.ts";
import { identityOf, zeroTime } from "./stream-info.ts";
import { listLimit, namesLimit, pageOf } from "./stream-lists.ts";

const pageKind = shape("server.JSApiConsumersRequest", { offset: integer });
const pauseKind = shape("server.JSApiConsumerPauseRequest", { pause_until: timeNanos });
const unpinKind = shape("server.JSApiConsumerUnpinRequest", { group: plainText });
const resetKind = shape("server.JSApiConsumerResetRequest", { seq: bits64 });

const groupName = /^[a-zA-Z0-9/_=-]{1,16}$/;

/** `CONSUMER.INFO.<stream>.<consumer>` */
export function consumerInfo(call: ApiCall): void {
  if (!call.isEmpty) {
    call.refuse(apiErrors.notEmptyRequest);
    return;
  }
  const found = call.isServed() ? consumerOf(call) : null;
  if (found !== null) {
    call.answer(consumerInfoJson(call.context, found.stream, found.consumer));
  }
}

/** `CONSUMER.NAMES.<stream>` */
export function consumerNames(call: ApiCall): void {
  const wanted = call.isServed() ? call.decodeOptional(pageKind) : null;
  const stream = wanted === null ? null : call.stream(call.token(2));
  if (wanted === null || stream === null) {
    return;
  }
  inTurns(answerNames(call, stream, wanted.offset), call.context.work);
}

function* answerNames(call: ApiCall, stream: ApiStream, from: number): Gradual<void> {
  const all = yield* sorted([...stream.consumers()], byName);
  const offset = Math.min(Math.max(from, 0), all.length);
  call.answer({
    total: all.length,
    offset,
    limit: namesLimit,
    consumers: all.slice(offset, offset + namesLimit).map(({ name }) => readableText(name)),
  });
}

/** `CONSUMER.LIST.<stream>` */
export function consumerList(call: ApiCall): void {
  const wanted = call.isServed() ? call.decodeOptional(pageKind) : null;
  const stream = wanted === null ? null : call.stream(call.token(2));
  if (wanted === null || stream === null) {
    return;
  }
  inTurns(answerList(call, stream, wanted.offset), call.context.work);
}

function* answerList(call: ApiCall, stream: ApiStream, from: number): Gradual<void> {
  const all = yield* sorted([...stream.consumers()], byName);
  const offset = Math.min(Math.max(from, 0), all.length);
  const { online, offline } = pageOf(all, offset, listLimit);
  yield* call.answerGradually({
    total: all.length,
    offset,
    limit: listLimit,
    consumers: new GradualList(online, (consumer) =>
      // The reply is built over several turns, during which the consumer may be deleted.
      stream.consumer(consumer.name) === consumer
        ? consumerInfoJson(call.context, stream, consumer, true)
        : undefined,
    ),
    missing: omitEmpty(offline.map(({ name }) => readableText(name))),
    offline: omitEmpty(
      Object.fromEntries(
        offline.map(({ name, offlineReason }) => [readableText(name), offlineReason]),
      ),
    ),
  });
}

/** `CONSUMER.DELETE.<stream>.<consumer>` */
export function deleteConsumer(call: ApiCall): void {
  if (!call.isServed()) {
    return;
  }
  if (!call.isEmpty) {
    call.refuse(apiErrors.notEmptyRequest);
    return;
  }
  const stream = call.stream(call.token(2));
  if (stream === null) {
    return;
  }
  // An offline consumer may be deleted too.
  const consumer = stream.consumer(call.token(3));
  if (consumer === null) {
    call.refuse(apiErrors.consumerNotFound);
    return;
  }
  call.account.deleteConsumer(stream, consumer, (failure) => {
    if (failure === null) {
      call.context.catalog.consumersChanged(stream, -1, consumer.name);
      call.answer({ success: true });
    } else {
      call.refuse(failure);
    }
  });
}

/** `CONSUMER.PAUSE.<stream>.<consumer>`; without a time, or with one in the past, the consumer resumes. */
export function pauseConsumer(call: ApiCall): void {
  const wanted = call.decodeOptional(pauseKind);
  const found = wanted !== null && call.isServed() ? consumerOf(call) : null;
  if (wanted === null || found === null) {
    return;
  }
  const { stream, consumer } = found;
  const until = wanted.pause_until === zeroTimeNanos ? null : wanted.pause_until;
  const changed = { ...consumer.config, pauseUntilNanos: until };
  const metadata = keptMetadata(changed.metadata, levelOfConsumer(changed));
  call.account.pauseConsumer(stream, consumer, { ...changed, metadata }, (failure) => {
    if (failure !== null) {
      call.refuse(failure);
      return;
    }
    const remaining = (until ?? 0n) - call.context.clock.wallNanos();
    call.answer({
      paused: remaining > 0n,
      pause_until: until === null ? zeroTime : goTime(until),
      pause_remaining: remaining > 0n ? exactNonZero(remaining) : undefined,
    });
  });
}

/** `CONSUMER.UNPIN.<stream>.<consumer>` */
export function unpinConsumer(call: ApiCall): void {
  if (!call.isServed()) {
    return;
  }
  const decoded = decodeText(call.text, unpinKind);
  if (!decoded.ok) {
    call.refuse(apiErrors.invalidJson(decoded.refusal));
    return;
  }
  const { group } = decoded.value;
  if (group === "") {
    call.refuse(apiErrors.invalidJson("consumer group not specified"));
    return;
  }
  if (!groupName.test(group)) {
    call.refuse(apiErrors.consumerInvalidGroupName);
    return;
  }
  const found = consumerOf(call);
  if (found === null) {
    return;
  }
  if (found.consumer.unpin(group)) {
    call.answer({});
  } else {
    call.refuse(apiErrors.consumerInvalidPriorityGroup);
  }
}

/** `CONSUMER.RESET.<stream>.<consumer>`; without a sequence, the consumer goes back to its ack floor. */
export function resetConsumer(call: ApiCall): void {
  if (!call.isServed()) {
    return;
  }
  const decoded = decodeText(call.text === "" ? "{}" : call.text, resetKind);
  if (!decoded.ok) {
    call.refuse(apiErrors.invalidJson(decoded.refusal));
    return;
  }
  const found = consumerOf(call);
  if (found === null) {
    return;
  }
  const { stream, consumer } = found;
  consumer.reset(decoded.value.seq, (failure, startsFrom) => {
    if (failure === null) {
      const info = consumerInfoJson(call.context, stream, consumer);
      const wantsIdentity = call.header(identityHeader) !== null;
      const headers = wantsIdentity ? ([[identityHeader, identityOf(call, stream)]] as const) : [];
      call.answer({ ...info, reset_seq: startsFrom }, headers);
    } else {
      call.refuse(apiErrors.consumerInvalidReset(failure));
    }
  });
}

/** Finds the consumer. If it or its stream is missing or offline, replies with an error and returns null. */
function consumerOf(call: ApiCall): { stream: ApiStream; consumer: ApiConsumer } | null {
  const stream = call.stream(call.token(2));
  const consumer = stream?.consumer(call.token(3)) ?? null;
  if (stream === null) {
    return null;
  }
  if (consumer === null) {
    call.refuse(apiErrors.consumerNotFound);
    return null;
  }
  if (consumer.offlineReason !== "") {
    call.refuseLater(apiErrors.consumerOfflineReason(consumer.offlineReason));
    return null;
  }
  return { stream, consumer };
}

function byName(first: ApiConsumer, second: ApiConsumer): number {
  return first.name < second.name ? -1 : 1;
}
