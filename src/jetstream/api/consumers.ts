// Handles the requests that show, list, pause, reset, unpin and delete consumers.

import type { Gradual } from "../../base/gradual.ts";
import { NameOrder } from "../../base/name-order.ts";
import { exactNonZero } from "../../formats/exact-json.ts";
import { atMostInt64, omitEmpty } from "../../formats/go-json.ts";
import { goTime, zeroTime, zeroTimeNanos } from "../../formats/go-time.ts";
import { GradualList } from "../../formats/gradual-json.ts";
import {
  bits64,
  decodeText,
  integer,
  plainText,
  shape,
  timeNanos,
} from "../../formats/json-kinds.ts";
import { apiErrors } from "../api-error.ts";
import { withConsumerLevel } from "../asset-level.ts";
import { groupName } from "../consumer/config/consumer-config-check.ts";
import { deadlineNowNanos } from "../deadline-time.ts";
import { identityHeader, readerHeader } from "../stream/source/source-header.ts";
import type { ApiCall } from "./api-call.ts";
import type { ApiConsumer, ApiStream } from "./api-context.ts";
import { originHeaders } from "./consumer-create.ts";
import { consumerInfoJson, mayExtendInfo, withConsumerInfo } from "./consumer-info.ts";
import { importConsumerState } from "./migration-requests.ts";
import { consumerDeletion, consumerReset, unlessUnread } from "./removals.ts";
import { listLimit, namesLimit, pageOf } from "./stream-lists.ts";

const pageKind = shape("server.JSApiConsumersRequest", { offset: integer });
const pauseKind = shape("server.JSApiConsumerPauseRequest", { pause_until: timeNanos });
const unpinKind = shape("server.JSApiConsumerUnpinRequest", { group: plainText });
const resetKind = shape("server.JSApiConsumerResetRequest", {
  seq: bits64,
  midge_created: timeNanos,
});

const consumerOrders: WeakMap<ApiStream, NameOrder> = new WeakMap();

/** `CONSUMER.INFO.<stream>.<consumer>` */
export function consumerInfo(call: ApiCall): void {
  const found = consumerOf(call);
  if (found !== null) {
    withConsumerInfo(call, found.stream, found.consumer, (info) => call.answer(info), "all");
  }
}

/** `CONSUMER.NAMES.<stream>` */
export function consumerNames(call: ApiCall): void {
  replyWithPage(call, (_stream, consumers, reply) =>
    reply({
      limit: namesLimit,
      consumers: consumers.slice(0, namesLimit).map(({ name }) => name),
    }),
  );
}

/** `CONSUMER.LIST.<stream>` */
export function consumerList(call: ApiCall): void {
  replyWithPage(call, (stream, consumers, reply) => {
    const { online, missing, offline } = pageOf(consumers, listLimit, ({ name }) => name);
    const list = new GradualList(online, (consumer) =>
      // The reply is built over several turns, during which the consumer may be deleted.
      stream.consumer(consumer.name) === consumer
        ? consumerInfoJson(
            call.context,
            stream,
            consumer,
            true,
            consumer.status(),
            mayExtendInfo(call, consumer) ? "all" : "none",
          )
        : undefined,
    );
    const rest = { missing: omitEmpty(missing), offline: omitEmpty(offline) };
    whenAllCounted(online, (isStopped) =>
      isStopped
        ? call.refuse(apiErrors.clusterNotAvail)
        : reply({ limit: listLimit, consumers: list, ...rest }),
    );
  });
}

function whenAllCounted(
  consumers: readonly ApiConsumer[],
  onCounted: (isStopped: boolean) => void,
): void {
  let [left, isAnyStopped] = [consumers.length + 1, false];
  const done = (isStopped: boolean): void => {
    isAnyStopped ||= isStopped;
    if (--left === 0) {
      onCounted(isAnyStopped);
    }
  };
  for (const consumer of consumers) {
    if (consumer.whenCounted === undefined) {
      done(false);
    } else {
      consumer.whenCounted(done);
    }
  }
  done(false);
}

/** `onPage` gets the stream's consumers sorted by name, from the requested offset on. */
function replyWithPage(
  call: ApiCall,
  onPage: (
    stream: ApiStream,
    consumers: readonly ApiConsumer[],
    reply: (fields: object) => void,
  ) => void,
): void {
  const { work } = call.context;
  function* answer(found: ApiStream, from: number): Gradual<void> {
    const all = [...found.consumers()];
    const offset = Math.min(Math.max(from, 0), all.length);
    const order = consumerOrders.getOrInsertComputed(found, () => new NameOrder());
    onPage(found, yield* order.sort(all, offset), (fields) =>
      work.run("consumer list", call.answerGradually({ total: all.length, offset, ...fields })),
    );
  }
  const wanted = call.decodeOptional(pageKind);
  const stream = wanted && call.stream(call.token(2));
  if (wanted !== null && stream !== null) {
    work.run("consumer list", answer(stream, wanted.offset));
  }
}

/**
 * `CONSUMER.DELETE.<stream>.<consumer>`; an offline consumer may be deleted too, and so may a
 * damaged one that keeps its stream offline.
 */
export function deleteConsumer(call: ApiCall): void {
  const name = call.token(3);
  const found = call.context.catalog.find(call.account, call.token(2));
  const stream = found?.isOfflineFor(name) ? found : call.stream(call.token(2));
  const consumer = stream?.consumer(name) ?? null;
  if (stream === null) {
    return;
  }
  if (consumer === null) {
    call.refuse(apiErrors.consumerNotFound);
    return;
  }
  unlessUnread(call, stream, consumer, "delete", () => {
    const log = consumerDeletion(call, stream, consumer);
    stream.deleteConsumer(name, (error) => {
      if (error === null) {
        log();
      }
      if (error === null && !consumer.config.direct) {
        call.context.catalog.consumersChanged(stream, -1, consumer);
      }
      call.conclude(error);
    });
  });
}

/**
 * `CONSUMER.PAUSE.<stream>.<consumer>`; without a time, or with one in the past, the consumer
 * resumes.
 */
export function pauseConsumer(call: ApiCall): void {
  const wanted = call.decodeOptional(pauseKind);
  const found = wanted !== null && call.isServed() ? consumerOf(call) : null;
  if (wanted === null || found === null) {
    return;
  }
  const { stream, consumer } = found;
  const until = wanted.pause_until === zeroTimeNanos ? null : wanted.pause_until;
  const config = withConsumerLevel({ ...consumer.config, pauseUntilNanos: until });
  stream.consumerSet.reconfigure(consumer.name, config, (failure) => {
    if (failure !== null) {
      call.refuse(failure);
      return;
    }
    const remaining = (until ?? 0n) - deadlineNowNanos(call.context.clock);
    call.answer({
      paused: remaining > 0n,
      pause_until: until === null ? zeroTime : goTime(until),
      pause_remaining: remaining > 0n ? exactNonZero(atMostInt64(remaining)) : undefined,
    });
  });
}

/** `CONSUMER.UNPIN.<stream>.<consumer>` */
export function unpinConsumer(call: ApiCall): void {
  const wanted = call.decoded(decodeText(call.text, unpinKind));
  const isValid =
    wanted !== null &&
    call.check(wanted.group !== "", apiErrors.invalidJson("consumer group not specified")) &&
    call.check(groupName.test(wanted.group), apiErrors.consumerInvalidGroupName);
  if (!isValid) {
    return;
  }
  const consumer = consumerOf(call)?.consumer;
  if (
    consumer &&
    call.check(consumer.unpin(wanted.group), apiErrors.consumerInvalidPriorityGroup)
  ) {
    call.answer({});
  }
}

/**
 * `CONSUMER.RESET.<stream>.<consumer>`; without a sequence, the consumer goes back to its ack
 * floor.
 */
export function resetConsumer(call: ApiCall): void {
  const wanted = call.decoded(decodeText(call.text === "" ? "{}" : call.text, resetKind));
  const found = wanted && consumerOf(call);
  if (wanted === null || found === null) {
    return;
  }
  const { stream, consumer } = found;
  if (wanted.midge_created !== null) {
    importConsumerState(call, stream, consumer, wanted.midge_created);
    return;
  }
  const log = consumerReset(call, stream, consumer);
  consumer.reset(wanted.seq, (failure, startsFrom) => {
    if (failure === null) {
      log(startsFrom);
      consumer.paceFor?.(call.header(readerHeader));
      const wantsIdentity = call.header(identityHeader) !== null;
      const headers = wantsIdentity ? originHeaders(call, stream) : [];
      withConsumerInfo(call, stream, consumer, (info) =>
        call.answer({ ...info, reset_seq: startsFrom }, headers),
      );
    } else {
      call.refuse(apiErrors.consumerInvalidReset(failure));
    }
  });
}

/**
 * Finds the consumer. If it or its stream is missing or offline, replies with an error and returns
 * null.
 */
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
