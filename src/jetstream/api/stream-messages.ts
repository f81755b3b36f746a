// Handles the requests to get or delete one stored message. Direct gets, which do not use JSON
// replies, are served by the stream itself.

import { bigNanosPerMicro } from "../../base/time-units.ts";
import { goTime } from "../../formats/go-time.ts";
import {
  flag,
  integer,
  listOf,
  plainText,
  type Shape,
  sequence,
  shape,
  timeNanos,
} from "../../formats/json-kinds.ts";
import { searchHeader } from "../../protocol/content-filter.ts";
import { closureOf, migrationHeader } from "../../protocol/migration-copy.ts";
import { type ApiError, apiErrors, unreadableNow } from "../api-error.ts";
import { type ReadResult, readLast, readMessage, readNext } from "../store/message-reads.ts";
import { MessageView } from "../store/message-view.ts";
import { awaitDownload, isInDamagedObject, maxGetWaitMillis } from "../store/read-waits.ts";
import { SubjectFilter } from "../store/subject-filter.ts";
import { attemptRead } from "../store/unreadable.ts";
import { readModeOf } from "../stream/config/read-config.ts";
import { keepsExpired } from "../stream/durable-state.ts";
import { indexedSequence, locate, needsSearch } from "../stream/read/located-get.ts";
import { missingMessageError } from "../stream/removal/requested-removals.ts";
import type { StreamAccess } from "../stream/stream-access.ts";
import type { ApiCall } from "./api-call.ts";
import type { ApiStream } from "./api-context.ts";
import { labelOf } from "./removals.ts";
import { searchMessages } from "./stream-search.ts";

const damaged = "the message is in a missing or corrupt object of tiered storage";

const deleteKind = shape("server.JSApiMsgDeleteRequest", { seq: sequence, no_erase: flag });

const getFields = {
  seq: sequence,
  last_by_subj: plainText,
  next_by_subj: plainText,
  batch: integer,
  max_bytes: integer,
  start_time: timeNanos,
  multi_last: listOf(plainText),
  up_to_seq: sequence,
  up_to_time: timeNanos,
  no_hdr: flag,
};

type GetRequest = Shape<typeof getFields>;

const getKind = shape("server.JSApiMsgGetRequest", getFields);

/** `STREAM.MSG.GET.<stream>` */
export function getMessage(call: ApiCall): void {
  const wanted = call.decode(getKind);
  if (wanted === null || !call.check(isConsistent(wanted), apiErrors.badRequest)) {
    return;
  }
  const stream = call.stream(call.token(3));
  if (stream === null) {
    return;
  }
  const { readGate, config } = stream.access;
  const closure = closureOf(config.metadata);
  if (closure?.hasMoved && call.header(migrationHeader) === null) {
    call.refuse(apiErrors.streamGeneral(closure.reason));
  } else if (readGate && (readModeOf(config) === "linearizable" || keepsExpired(stream.access))) {
    // This server may have been replaced as the leader without knowing it, or be out of space.
    readGate.wait({ count: 1, byteLength: call.text.length }, (mayServe) =>
      mayServe ? replyWithMessage(call, stream, wanted) : call.refuse(apiErrors.clusterNotAvail),
    );
  } else {
    replyWithMessage(call, stream, wanted);
  }
}

function replyWithMessage(call: ApiCall, stream: ApiStream, wanted: GetRequest): void {
  const reply = (): void => searchAndReply(call, stream, wanted);
  if (stream.access.waitingGets?.awaitsTime("api", wanted.start_time, reply) !== true) {
    reply();
  }
}

function searchAndReply(call: ApiCall, stream: ApiStream, wanted: GetRequest): void {
  const { store, scans, visibleSequence } = stream.access;
  const from = needsSearch(wanted) ? startOf(store, wanted) : "unavailable";
  if (from === "unavailable") {
    replyWithLocated(call, stream, wanted);
    return;
  }
  const json = call.header(searchHeader);
  if (json !== null && wanted.next_by_subj !== "") {
    searchMessages(call, stream.access, { json, subject: wanted.next_by_subj, from });
    return;
  }
  if (indexedSequence(store, wanted, from) > 0) {
    replyWithLocated(call, stream, { ...wanted, seq: from, start_time: null });
    return;
  }
  scans.request(locate(store, wanted, from, visibleSequence), (seq) =>
    seq === "unavailable"
      ? call.refuse(apiErrors.streamGeneral(unreadableNow))
      : replyWithLocated(call, stream, { ...wanted, seq, start_time: null }),
  );
}

function startOf(
  store: StreamAccess["store"],
  { seq, start_time: time }: GetRequest,
): number | "unavailable" {
  return time === null ? seq : attemptRead(() => store.sequenceAt(Number(time / bigNanosPerMicro)));
}

function replyWithLocated(call: ApiCall, stream: ApiStream, wanted: GetRequest): void {
  const { store, waitingGets, visibleSequence } = stream.access;
  const seq = wanted.start_time === null ? indexedSequence(store, wanted, wanted.seq) : 0;
  const view = new MessageView("background");
  const reply = (message: MessageView | null): void =>
    message === null
      ? replyOrDownload(call, stream, wanted)
      : answerWhenDurable(call, stream, seq, messageJson(message, wanted.no_hdr));
  const isFound = seq > 0 && seq <= visibleSequence && readMessage(store, seq, view) === "found";
  if (view.isCold && waitingGets !== undefined) {
    waitingGets.addMessage("api", seq, reply);
  } else {
    reply(isFound ? view : null);
  }
}

function replyOrDownload(call: ApiCall, stream: ApiStream, wanted: GetRequest): void {
  const { store } = stream.access;
  const view = new MessageView();
  const attempt = (): boolean => attemptReply(call, stream, wanted, view);
  if (!attempt()) {
    const onFailed = (): void =>
      call.refuse(
        apiErrors.streamGeneral(isInDamagedObject(store, view) ? damaged : unreadableNow),
      );
    const { timers } = call.context;
    awaitDownload({ store, timers, maxWaitMillis: maxGetWaitMillis, onFailed }, attempt);
  }
}

/** Returns false, without a reply, if the message cannot be read now. */
function attemptReply(
  call: ApiCall,
  stream: ApiStream,
  wanted: GetRequest,
  view: MessageView,
): boolean {
  const { access } = stream;
  let result = find(access, wanted, access.visibleSequence, view);
  const { lastSequence } = access.store.state;
  const isBySubject = wanted.last_by_subj !== "" || wanted.next_by_subj !== "";
  if (result === "absent" && isBySubject && access.visibleSequence < lastSequence) {
    // A message that is not durable yet may have replaced the subject's durable ones, through a
    // rollup or a limit.
    result = find(access, wanted, lastSequence, view);
  }
  if (result === "found") {
    answerWhenDurable(call, stream, view.sequence, messageJson(view, wanted.no_hdr));
  } else if (result === "absent") {
    call.refuse(apiErrors.noMessageFound);
  }
  return result !== "unavailable";
}

function answerWhenDurable(call: ApiCall, stream: ApiStream, found: number, message: object): void {
  const isDurable = (): boolean => found <= stream.access.visibleSequence;
  if (isDurable()) {
    call.answerUncounted({ message });
    return;
  }
  stream.whenDurable(() =>
    isDurable()
      ? call.answerUncounted({ message })
      : call.refuse(apiErrors.streamGeneral(unreadableNow)),
  );
}

/** `STREAM.MSG.DELETE.<stream>` */
export function deleteMessage(call: ApiCall): void {
  const wanted = call.decode(deleteKind);
  const stream = wanted === null ? null : call.stream(call.token(3));
  if (wanted === null || stream === null) {
    return;
  }
  const { access } = stream;
  // A cutover deletes sequence 0, which no message has, to wait for the earlier entries.
  const closure = wanted.seq === 0 ? null : closureOf(access.config.metadata);
  const onDone = (error: ApiError | null): void => {
    if (error === null) {
      const text = `message ${wanted.seq} of stream '${labelOf(stream)}' was deleted`;
      call.logRemoval({ kind: "message deletion", stream: labelOf(stream), text, messages: 1 });
    }
    call.conclude(error);
  };
  if (access.config.sealed) {
    call.refuse(apiErrors.streamSealed);
  } else if (closure !== null) {
    call.refuse(apiErrors.streamMsgDeleteFailed(closure.reason));
  } else if (access.config.denyDelete) {
    call.refuse(apiErrors.streamMsgDeleteFailed("message delete not permitted"));
  } else if (!access.removeMessage(wanted.seq, !wanted.no_erase, onDone)) {
    call.refuse(missingMessageError(access, wanted.seq));
  }
}

/** Whether the request selects a single message in exactly one way. */
function isConsistent(wanted: GetRequest): boolean {
  const hasSequence = wanted.seq > 0;
  const hasStart = wanted.start_time !== null;
  const hasLast = wanted.last_by_subj !== "";
  const hasNext = wanted.next_by_subj !== "";
  const namesNone = !(hasSequence || hasStart || hasLast || hasNext);
  const namesTwo = hasLast && (hasSequence || hasStart || hasNext);
  const isBatch = wanted.batch > 0 || wanted.max_bytes > 0;
  return !(isBatch || namesNone || namesTwo || (hasSequence && hasStart));
}

/** Considers only the messages up to the sequence `upTo`. */
function find(
  { store }: StreamAccess,
  wanted: GetRequest,
  upTo: number,
  view: MessageView,
): ReadResult {
  const { next_by_subj: filter } = wanted;
  const from = startOf(store, wanted);
  if (from === "unavailable") {
    return from;
  }
  if (filter !== "") {
    return readNext(store, new SubjectFilter([filter]), Math.max(from, 1), view, upTo);
  }
  if (from === 0) {
    return readLast(store, new SubjectFilter([wanted.last_by_subj]), upTo, view);
  }
  return from <= upTo ? readMessage(store, from, view) : "absent";
}

function messageJson(view: MessageView, isWithoutHeaders: boolean): object {
  const hasHeaders = view.headerLength > 0 && !isWithoutHeaders;
  return {
    subject: view.subject,
    seq: view.sequence,
    hdrs: hasHeaders ? view.headers.toBase64() : undefined,
    data: view.bodyLength > 0 ? view.body.toBase64() : undefined,
    time: goTime(view.timeNanos),
  };
}
