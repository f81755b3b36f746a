// Handles a `STREAM.MSG.GET` request that has the search header. The reply has the sequences of the
// matches, and the position from which to continue.

import {
  decodeText,
  flag,
  integer,
  plainText,
  shape,
  timeNanos,
} from "../../formats/json-kinds.ts";
import { ContentFilter } from "../../protocol/content-filter.ts";
import { apiErrors, unreadableNow } from "../api-error.ts";
import { awaitDownload, maxGetWaitMillis } from "../store/read-waits.ts";
import { SubjectFilter } from "../store/subject-filter.ts";
import { ContentSearch } from "../stream/read/content-search.ts";
import type { StreamAccess } from "../stream/stream-access.ts";
import type { ApiCall } from "./api-call.ts";

/** A search leaves most of the time to other clients, instead of filling every turn. */
const burstMillis = 0.5;
const pauseMillis = 1;

const searchKind = shape("search", {
  header: plainText,
  text: plainText,
  backward: flag,
  until: timeNanos,
  count: integer,
});

/** `json` is the header's value. `subject` and `from` come from the body. */
export function searchMessages(
  call: ApiCall,
  access: StreamAccess,
  {
    json,
    subject,
    from,
  }: { readonly json: string; readonly subject: string; readonly from: number },
): void {
  const wanted = call.decoded(decodeText(json, searchKind));
  if (wanted === null) {
    return;
  }
  const { clock, timers } = call.context;
  const { store, scans } = access;
  const query = {
    subjects: new SubjectFilter([subject]),
    content: new ContentFilter(wanted.header, wanted.text),
    from: Math.max(from, 1),
    isBackward: wanted.backward,
    untilNanos: wanted.until,
    count: Math.max(wanted.count, 1),
  };
  const search = new ContentSearch(access, query, clock);
  // An unreadable message is an error only for the request that begins with it.
  const reply = (): void => {
    const { matches, searched, lastSearched, isAtEnd } = search;
    if (searched > 0 || isAtEnd) {
      call.answerUncounted({ search: { matches, searched, last_seq: lastSearched, end: isAtEnd } });
    } else {
      call.refuse(apiErrors.streamGeneral(unreadableNow));
    }
  };
  const resume = (): boolean => {
    // The store may have been closed during the pause.
    if (scans.isEnded) {
      reply();
      return true;
    }
    scans.request(search.advance(burstMillis), (result) => {
      if (search.isOver) {
        reply();
      } else if (result !== "unavailable") {
        timers.after(pauseMillis, resume);
      } else if (search.elapsedMillis < maxGetWaitMillis) {
        const maxWaitMillis = maxGetWaitMillis - search.elapsedMillis;
        awaitDownload({ store, timers, maxWaitMillis, onFailed: reply }, resume);
      } else {
        reply();
      }
    });
    return true;
  };
  resume();
}
