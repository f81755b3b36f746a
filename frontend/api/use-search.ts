// Provides a hook that searches a stream in short steps. The search shows its progress, can be
// cancelled, and pauses after a fixed number of messages.

import { useLayoutEffect, useState } from "preact/hooks";
import { errorMessage } from "./http.ts";
import { type MessageQuery, readStep, type Step } from "./stored-messages.ts";

/** A search pauses after this many messages, until the user continues it. */
const maxSearchedMessages = 5_000_000;

interface Progress extends Step {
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
export function useSearch(stream: string, query: MessageQuery): Search {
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
    readStep(stream, rest).then(
      (step) => {
        const searched = current.searched + step.searched;
        const messages = [...current.messages, ...step.messages];
        const continues = (step.rest?.count ?? 0) > 0 && searched < current.pauseAt;
        if (isActive) {
          setState({ ...current, messages, searched, rest: step.rest, isRunning: continues });
        }
      },
      (failure: unknown) =>
        isActive && setState({ ...current, isRunning: false, error: errorMessage(failure) }),
    );
    return () => {
      isActive = false;
    };
  }, [stream, query, current.searched, isRunning]);
  const pauseAt = current.searched + maxSearchedMessages;
  return {
    ...current,
    messages: shownOf(current),
    cancel: () => setState({ ...current, isRunning: false }),
    resume: () => setState({ ...current, isRunning: true, error: "", pauseAt, earlier: null }),
  };
}
