// Handles the requests for the names and the infos of an account's streams, page by page.

import { readableText } from "../../base/byte-text.ts";
import { omitEmpty } from "../../base/go-json.ts";
import { type Gradual, inTurns } from "../../base/gradual.ts";
import { integer, shape, subjectText } from "../json/json-kinds.ts";
import type { ApiCall } from "./api-call.ts";

export const namesLimit = 1024;
export const listLimit = 256;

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
  if (wanted !== null) {
    inTurns(answerNames(call, wanted), call.context.work);
  }
}

function* answerNames(call: ApiCall, wanted: Wanted): Gradual<void> {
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
  const wanted = call.isServed() ? call.decodeOptional(listKind) : null;
  if (wanted !== null) {
    inTurns(answerList(call, wanted), call.context.work);
  }
}

function* answerList(call: ApiCall, wanted: Wanted): Gradual<void> {
  const { catalog, work } = call.context;
  const names = yield* catalog.names(call.account, wanted.subject);
  const offset = Math.min(Math.max(wanted.offset, 0), names.length);
  catalog.list(call.account, names.slice(offset), listLimit, ({ streams, missing, offline }) => {
    const page = { total: names.length, offset, limit: listLimit, streams };
    const fields = { ...page, missing: omitEmpty(missing), offline: omitEmpty(offline) };
    inTurns(call.answerGradually(fields), work);
  });
}

export interface Page<T> {
  readonly online: readonly T[];
  readonly offline: readonly T[];
}

/** Offline items do not count towards the limit. */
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
