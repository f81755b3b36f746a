// Provides a hook that keeps one page of a stream's messages true while the stream changes.
// Messages that arrive later are only announced, so that the list does not move while the user
// reads it.

import { useEffect, useMemo, useState } from "preact/hooks";
import { pathOf } from "../api/http.ts";
import type { StreamInfo } from "../api/responses.ts";
import { type MessageQuery, messagesOf, readStep } from "../api/stored-messages.ts";
import { useChanges, useFollowed } from "../api/use-fetched.ts";
import { type Search, streamEnd, useSearch } from "../api/use-search.ts";
import { readAsViewer } from "../session/session.ts";
import { count } from "../ui/format.tsx";

const pageSize = 20;

export type StreamState = NonNullable<StreamInfo["state"]>;

interface Source {
  readonly account: string;
  readonly stream: string;
  /** The state of the last poll, which may be older than the list. */
  readonly state: StreamState;
  /** Removed messages leave the list. Otherwise they stay, so that the user can read them. */
  readonly isKept: boolean;
}

export interface MessageList {
  readonly query: MessageQuery;
  readonly search: Search;
  /** The sequences that are no longer stored. */
  readonly removed: ReadonlySet<number>;
  /** The button that shows newer messages, or null if there are none. */
  readonly update: { readonly title: string; run(): void } | null;
  /** Shows the next page. It is null on the last one. */
  readonly next: (() => void) | null;
  start(filter: MessageQuery): void;
}

function firstPage(filter: MessageQuery): MessageQuery {
  const isLatest = filter.from === undefined && filter.since === undefined;
  return { ...filter, ...(isLatest ? { before: streamEnd } : {}), count: pageSize };
}

async function readLastSequence({ account, stream, state }: Source): Promise<number> {
  const path = pathOf("dashboard/stream", { account, name: stream, limit: 0 });
  return ((await readAsViewer<StreamInfo>(path)).state ?? state).last_seq;
}

/** Only a removal after the first sequence needs a request. */
function useRemoved({ stream, state }: Source, { messages }: Search): ReadonlySet<number> {
  const sequences = messages.map(({ seq }) => seq);
  const stored = sequences.filter((seq) => seq >= state.first_seq);
  const hasGaps = (state.num_deleted ?? 0) > 0 && stored.length > 0;
  const version = hasGaps ? String(state.last_seq - state.messages) : "";
  // The messages were stored when they were listed.
  const listed = useMemo(() => ({ version }), [messages]);
  const { value } = useFollowed(sequences.join(), version, async () => {
    if (!hasGaps || version === listed.version) {
      return [];
    }
    const found = await messagesOf(stream, { sequences: stored });
    return stored.filter((seq) => !found.some((one) => one.seq === seq));
  });
  return new Set(sequences.filter((seq) => seq < state.first_seq || value?.includes(seq)));
}

/**
 * Returns the number of matching messages after `newest`, or "" if there are none. A search
 * examines each message once, and ends when it has found more than a page.
 */
function useArrivals({ stream, state }: Source, query: MessageQuery, newest: number): string {
  const { subject = "", header = "", text = "", since = "" } = query;
  const isFiltered = subject + header + text + since !== "";
  const key = JSON.stringify([subject, header, text, since, newest]);
  const progress = useMemo(() => ({ from: newest + 1, found: 0 }), [key]);
  const { last_seq: last } = state;
  useFollowed(key, isFiltered ? String(last) : "", async (signal) => {
    while (isFiltered && progress.from <= last && progress.found <= pageSize) {
      const wanted = { subject, header, text, from: progress.from, count: pageSize + 1 };
      const { messages, rest } = await readStep(stream, wanted);
      signal.throwIfAborted();
      const isWanted = ({ time }: { time: string }) => !(Date.parse(time) < Date.parse(since));
      progress.found += messages.filter(isWanted).length;
      progress.from = rest?.from ?? Math.max(last, messages.at(-1)?.seq ?? 0) + 1;
    }
  });
  const unfiltered = Math.min(last - Math.max(newest, state.first_seq - 1), state.messages);
  const arrived = isFiltered ? progress.found : unfiltered;
  if (arrived <= 0) {
    return "";
  }
  return isFiltered && arrived > pageSize ? `More than ${pageSize}` : count(arrived);
}

function updateTitle(
  { before = streamEnd }: MessageQuery,
  hasNewer: boolean,
  arrived: string,
): string {
  if (hasNewer) {
    return arrived === "" ? "Show the latest" : `${arrived} new: show the latest`;
  }
  return before === streamEnd ? "" : "Back to the latest";
}

export function useMessageList(source: Source, initial: MessageQuery): MessageList {
  const { stream, state, isKept } = source;
  const [page, setPage] = useState(() => ({ query: firstPage(initial), newest: state.last_seq }));
  const { query } = page;
  const search = useSearch(stream, query, () => readLastSequence(source));
  const { messages, rest, isRunning } = search;
  const isBackward = query.before !== undefined;
  const isLatest = query.before === streamEnd;
  const lastListed = messages.at(-1)?.seq ?? (query.from ?? 1) - 1;
  const newest = search.end ?? Math.max(page.newest, isBackward ? 0 : lastListed);
  // Nothing is announced during a search, or for a range that ends before the stream does.
  const follows = !isRunning && (isBackward || (rest === null && !query.until));
  const arrived = useArrivals(source, query, follows && isKept ? newest : streamEnd);
  const removed = useRemoved(source, search);
  const listed = isKept ? messages.filter(({ seq }) => !removed.has(seq)) : messages;
  const start = (filter: MessageQuery): void =>
    setPage({ query: firstPage(filter), newest: state.last_seq });
  const repeat = (): void =>
    setPage({ query: { ...query }, newest: isBackward ? newest : state.last_seq });
  const hasNewer = isKept ? arrived !== "" : follows && state.last_seq > newest;
  // On a busy stream, the latest page would be a different one after each action.
  useChanges(() => (isLatest && hasNewer) || repeat());
  const isOutdated =
    listed.length === 0 &&
    !isRunning &&
    search.error === "" &&
    (messages.length > 0 || (arrived !== "" && (isLatest || !isBackward)));
  useEffect(() => {
    if (isOutdated) {
      repeat();
    }
  }, [isOutdated, state]);
  const title = updateTitle(query, hasNewer, arrived);
  return {
    query,
    search: { ...search, messages: listed },
    removed,
    update: title === "" ? null : { title, run: () => start(query) },
    next:
      rest === null || rest.count > 0
        ? null
        : () => setPage({ query: { ...rest, count: pageSize }, newest }),
    start,
  };
}
