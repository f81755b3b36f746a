// Handles the requests for the names and the infos of an account's streams, page by page.

import { readableText } from "../../base/byte-text.ts";
import { omitEmpty } from "../../base/go-json.ts";
import { type Gradual, inTurns } from "../../base/gradual.ts";
import { integer, shape, subjectText } from "../json/json-kinds.ts";
import type { ApiCall } from "./api-call.ts";
import type { StreamPage } from "./stream-catalog.ts";

export const namesLimit = 1024;
export const listLimit = 256;

const namesKind = shape("server.JSApiStreamNamesRequest", {
  offset: integer,
  subject: subjectText,
});
const listKind = shape("server.JSApiStreamListRequest", { offset: integer, subject: subjectText });

interface ListRequest {
  readonly offset: number;
  readonly subject: string;
}

/** `STREAM.NAMES` */
export function streamNames(call: ApiCall): void {
  const wanted = call.decodeOptional(namesKind);
  if (wanted !== null) {
    inTurns(answerNames(call, wanted), call.context.work);
  }
}

function* answerNames(call: ApiCall, wanted: ListRequest): Gradual<void> {
  const { catalog } = call.context;
  const names = yield* catalog.names(call.account, wanted.subject);
  const offset = Math.min(Math.max(wanted.offset, 0), names.length);
  const page = names.slice(offset, offset + namesLimit).map(readableText);
  // Clients rely on null, rather than an empty list, to tell that no stream matches.
  const streams = page.length === 0 ? null : page;
  call.answer({ total: names.length, offset, limit: namesLimit, streams });
}

/** `STREAM.LIST` */
export function streamList(call: ApiCall): void {
  const wanted = call.decodeOptional(listKind);
  if (wanted !== null) {
    inTurns(answerList(call, wanted), call.context.work);
  }
}

function* answerList(call: ApiCall, wanted: ListRequest): Gradual<void> {
  const { catalog, work } = call.context;
  const names = yield* catalog.names(call.account, wanted.subject);
  const offset = Math.min(Math.max(wanted.offset, 0), names.length);
  catalog.list(call.account, names.slice(offset), listLimit, ({ streams, missing, offline }) => {
    const page = { total: names.length, offset, limit: listLimit, streams };
    const fields = { ...page, missing: omitEmpty(missing), offline: omitEmpty(offline) };
    inTurns(call.answerGradually(fields), work);
  });
}

export interface Page<T> extends Omit<StreamPage, "streams"> {
  readonly online: readonly T[];
}

/** Takes the first `limit` online streams or consumers. Offline ones among them do not count towards the limit. */
export function pageOf<T extends { readonly offlineReason: string }>(
  all: readonly T[],
  limit: number,
  nameOf: (item: T) => string,
): Page<T> {
  const online: T[] = [];
  const reasons: [name: string, reason: string][] = [];
  for (const item of all) {
    if (item.offlineReason !== "") {
      reasons.push([readableText(nameOf(item)), item.offlineReason]);
    } else if (online.push(item) === limit) {
      break;
    }
  }
  return { online, missing: reasons.map(([name]) => name), offline: Object.fromEntries(reasons) };
}
