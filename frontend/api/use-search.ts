// Provides a hook that searches a stream in short steps. The search shows its progress, can be
// cancelled, and pauses after a fixed number of messages.

import { useLayoutEffect, useState } from "preact/hooks";
import { errorMessage } from "./http.ts";
import { type MessageQuery, readStep, type Step } from "./stored-messages.ts";
import { retryMillis } from "./use-fetched.ts";

/** A search pauses after this many messages, until the user continues it. */
const maxSearchedMessages = 5_000_000;

/** As `before`, this begins a search at the stream's last message. */
export const streamEnd: number = Number.POSITIVE_INFINITY;

interface Progress extends Step {
  /** The stream's last sequence when a search from `streamEnd` began. */
  readonly end?: number;
  /** The steps that have failed in a row. */
  readonly failures?: number;
  /** The delay before a failed step is repeated, or 0 if it is not. */
  readonly delayMillis?: number;
  readonly isRunning: boolean;
  readonly error: string;
}

export interface Search extends Progress {
  cancel(): void;
  /** Continues a search that was cancelled, has paused or has failed. */
  resume(): void;
}

function startOf(query: MessageQuery): Progress {
  return { messages: [], searched: 0, rest: { count: 1, ...query }, isRunning: true, error: "" };
}

function isRepeated(first: MessageQuery, second: MessageQuery): boolean {
  return JSON.stringify(first) === JSON.stringify(second);
}

function shownOf(search: Progress & { earlier: Step["messages"] | null }): Step["messages"] {
  return (search.isRunning ? search.earlier : null) ?? search.messages;
}

/**
 * A new `query` object starts a new search. If it equals the last one, the earlier messages remain
 * until the search ends, so that those which the user has opened stay open.
 */
export function useSearch(
  stream: string,
  query: MessageQuery,
  readLastSequence: () => Promise<number>,
): Search {
  const [state, setState] = useState(() => ({
    ...startOf(query),
    query,
    pauseAt: maxSearchedMessages,
    earlier: null as Step["messages"] | null,
  }));
  const restarted = (): typeof state => ({
    ...startOf(query),
    query,
    pauseAt: maxSearchedMessages,
    earlier: isRepeated(state.query, query) ? shownOf(state) : null,
  });
  const current = state.query === query ? state : restarted();
  const { rest, isRunning } = current;
  // Each run of this effect is one step. Its result starts the next one. An ordinary effect would
  // be cleaned up only after the next paint, so a step that ended before it would undo a
  // cancellation.
  useLayoutEffect(() => {
    if (!isRunning || rest === null) {
      return undefined;
    }
    let isActive = true;
    const next = async (): Promise<typeof state> => {
      const begun = rest.before === streamEnd ? { end: await readLastSequence() } : null;
      const step = await readStep(stream, begun ? { ...rest, before: begun.end + 1 } : rest);
      const searched = current.searched + step.searched;
      const messages = [...current.messages, ...step.messages];
      const continues = (step.rest?.count ?? 0) > 0 && searched < current.pauseAt;
      const progress = { messages, searched, rest: step.rest, isRunning: continues };
      return { ...current, ...begun, ...progress, failures: 0 };
    };
    next().then(
      (progress) => isActive && setState(progress),
      (failure: unknown) => {
        const failures = (current.failures ?? 0) + 1;
        const stop = { failures, delayMillis: retryMillis(failure, failures), isRunning: false };
        if (isActive) {
          setState({ ...current, ...stop, error: errorMessage(failure) });
        }
      },
    );
    return () => {
      isActive = false;
    };
  }, [stream, query, current.searched, isRunning]);
  const pauseAt = current.searched + maxSearchedMessages;
  const resume = (): void =>
    setState({ ...current, isRunning: true, error: "", pauseAt, earlier: null });
  const { error, delayMillis = 0 } = current;
  useLayoutEffect(() => {
    const isRetried = error !== "" && delayMillis > 0;
    const timer = isRetried
      ? window.setInterval(() => document.hidden || resume(), delayMillis)
      : 0;
    return () => window.clearInterval(timer);
  }, [query, error]);
  return {
    ...current,
    messages: shownOf(current),
    cancel: () => setState({ ...current, isRunning: false }),
    resume,
  };
}
