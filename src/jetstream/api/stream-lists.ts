// Requests for the names or the infos of an account's streams, page by page.

import { readableText } from "../../base/byte-text.ts";
import { omitEmpty } from "../../base/go-json.ts";
import { type Gradual, inTurns } from "../../base/gradual.ts";
import { GradualList } from "../../base/gradual-json.ts";
import { sorted } from "../../base/gradual-sort.ts";
import { collide } from "../../subjects/overlap.ts";
import { hasWildcard, isValidSubject } from "../../subjects/subject.ts";
import { integer, shape, subjectText } from "../json-kinds.ts";
import type { ApiCall } from "./api-call.ts";
import type { ApiStream } from "./api-context.ts";
import { answerInfos, namesInCluster } from "./cluster-lists.ts";
import { streamInfoJson } from "./stream-info.ts";

export const namesLimit = 1024;
export const listLimit = 256;
/** Streams asked for their subjects in one go: less than a millisecond. */
const askedAtOnce = 100;

const namesKind = shape("server.JSApiStreamNamesRequest", {
  offset: integer,
  subject: subjectText,
});
const listKind = shape("server.JSApiStreamListRequest", { offset: integer, subject: subjectText });

interface Wanted {
  readonly offset: number;
  readonly subject: string;
}

/** `STREAM.NAMES` */
export function streamNames(call: ApiCall): void {
  const wanted = call.isServed() ? call.decodeOptional(namesKind) : null;
  if (wanted === null) {
    return;
  }
  const { cluster = null } = call.context;
  if (cluster !== null) {
    const names = namesInCluster(call, cluster, wanted.subject);
    const offset = Math.min(Math.max(wanted.offset, 0), names.length);
    const streams = names.slice(offset, offset + namesLimit).map(readableText);
    call.answer({ total: names.length, offset, limit: namesLimit, streams });
    return;
  }
  inTurns(answerNames(call, wanted), call.context.work);
}

function* answerNames(call: ApiCall, wanted: Wanted): Gradual<void> {
  const found = yield* findStreams(call, wanted.subject);
  const offset = Math.min(Math.max(wanted.offset, 0), found.length);
  const page = found.slice(offset, offset + namesLimit);
  call.answer({
    total: found.length,
    offset,
    limit: namesLimit,
    streams: page.map(({ access }) => readableText(access.name)),
  });
}

/** `STREAM.LIST` */
export function streamList(call: ApiCall): void {
  const wanted = call.isServed() ? call.decodeOptional(listKind) : null;
  if (wanted === null) {
    return;
  }
  const { cluster = null } = call.context;
  if (cluster !== null) {
    const all = namesInCluster(call, cluster, wanted.subject);
    const offset = Math.min(Math.max(wanted.offset, 0), all.length);
    const names = all.slice(offset, offset + listLimit);
    answerInfos(call, { total: all.length, offset, limit: listLimit, names });
    return;
  }
  inTurns(answerList(call, wanted), call.context.work);
}

function* answerList(call: ApiCall, wanted: Wanted): Gradual<void> {
  const found = yield* findStreams(call, wanted.subject);
  const offset = Math.min(Math.max(wanted.offset, 0), found.length);
  const page = pageOf(found, offset, listLimit);
  yield* call.answerGradually({
    total: found.length,
    offset,
    limit: listLimit,
    streams: new GradualList(page.online, (stream) =>
      isThere(call, stream) ? streamInfoJson(call.context, stream, { form: "list" }) : undefined,
    ),
    missing: omitEmpty(page.offline.map(({ access }) => readableText(access.name))),
    offline: omitEmpty(
      Object.fromEntries(
        page.offline.map((stream) => [readableText(stream.access.name), stream.offlineReason]),
      ),
    ),
  });
}

export interface Page<T> {
  readonly online: readonly T[];
  readonly offline: readonly T[];
}

/** Those that are offline do not count for the limit. */
export function pageOf<T extends { readonly offlineReason: string }>(
  all: readonly T[],
  offset: number,
  limit: number,
): Page<T> {
  const online: T[] = [];
  const offline: T[] = [];
  for (const each of all.slice(offset)) {
    if (each.offlineReason !== "") {
      offline.push(each);
      continue;
    }
    online.push(each);
    if (online.length === limit) {
      break;
    }
  }
  return { online, offline };
}

/** By name. */
function* findStreams(call: ApiCall, subject: string): Gradual<readonly ApiStream[]> {
  // Clients ask so before they subscribe; subjects of streams do not overlap.
  const isLiteral = isValidSubject(subject) && !hasWildcard(subject);
  const only = isLiteral ? call.account.streamOn?.(subject) : null;
  if (only) {
    return [only];
  }
  const all = [...call.account.streams()];
  const found: ApiStream[] = subject === "" ? all : [];
  for (let asked = found.length; asked < all.length; asked += askedAtOnce) {
    const some = all.slice(asked, asked + askedAtOnce);
    found.push(
      ...some.filter(({ access }) => access.config.subjects.some((own) => collide(subject, own))),
    );
    yield;
  }
  const inOrder = yield* sorted(found, byName);
  return inOrder.filter((stream) => isThere(call, stream));
}

function byName(first: ApiStream, second: ApiStream): number {
  return first.access.name < second.access.name ? -1 : 1;
}

/** It may have gone while others had a turn. */
function isThere({ account }: ApiCall, stream: ApiStream): boolean {
  return account.stream(stream.access.name) === stream;
}
