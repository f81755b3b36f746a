// Handles the requests for the names and the infos of an account's streams, page by page.

import type { Gradual } from "../../base/gradual.ts";
import { omitEmpty } from "../../formats/go-json.ts";
import { integer, type Kind, plainText, shape } from "../../formats/json-kinds.ts";
import type { ApiCall } from "./api-call.ts";
import type { StreamPage } from "./api-context.ts";

export const namesLimit = 1024;
export const listLimit = 256;

export const namesKind: Kind<{ offset: number; subject: string }> = shape(
  "server.JSApiStreamNamesRequest",
  {
    offset: integer,
    subject: plainText,
  },
);
const listKind = shape("server.JSApiStreamListRequest", { offset: integer, subject: plainText });

/** `STREAM.NAMES` */
export function streamNames(call: ApiCall): void {
  withNames(call, namesKind, (names, position) => {
    // Clients rely on null, rather than an empty list, to tell that no stream matches.
    const streams = names.length === 0 ? null : names.slice(0, namesLimit);
    call.answer({ ...position, limit: namesLimit, streams });
  });
}

/** `STREAM.LIST` */
export function streamList(call: ApiCall): void {
  const { catalog, work } = call.context;
  withNames(call, listKind, (names, position) =>
    catalog.list(call.account, names, listLimit, ({ streams, missing, offline }) => {
      const unavailable = { missing: omitEmpty(missing), offline: omitEmpty(offline) };
      const page = { ...position, limit: listLimit, streams, ...unavailable };
      work.run("stream list", call.answerGradually(page));
    }),
  );
}

/** `use` gets the sorted names of the matching streams, from the requested offset on. */
function withNames(
  call: ApiCall,
  kind: typeof namesKind,
  use: (names: readonly string[], position: { total: number; offset: number }) => void,
): void {
  function* find(subject: string, from: number): Gradual<void> {
    const names = yield* call.context.catalog.names(call.account, subject);
    const offset = Math.min(Math.max(from, 0), names.length);
    use(names.slice(offset), { total: names.length, offset });
  }
  const wanted = call.decodeOptional(kind);
  if (wanted !== null) {
    call.context.work.run("stream list", find(wanted.subject, wanted.offset));
  }
}

export interface Page<T> extends Omit<StreamPage, "streams"> {
  readonly online: readonly T[];
}

/**
 * Takes the first `limit` online streams or consumers. Offline ones among them do not count towards
 * the limit.
 */
export function pageOf<T extends { readonly offlineReason: string }>(
  all: readonly T[],
  limit: number,
  nameOf: (item: T) => string,
): Page<T> {
  const online: T[] = [];
  const reasons: [name: string, reason: string][] = [];
  for (const item of all) {
    if (item.offlineReason !== "") {
      reasons.push([nameOf(item), item.offlineReason]);
    } else if (online.push(item) === limit) {
      break;
    }
  }
  return { online, missing: reasons.map(([name]) => name), offline: Object.fromEntries(reasons) };
}
