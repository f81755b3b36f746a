// Provides a hook that subscribes to a subject as the logged-in user, by polling the server's
// buffer while the tab is visible.

import { useEffect, useState } from "preact/hooks";
import { asUser, fromBase64, textOf } from "../session/session.ts";
import { errorMessage, isUnanswered } from "./http.ts";
import { headersIn } from "./stored-messages.ts";

export const maxKeptMessages = 500;
const intervalMillis = 250;

interface Batch {
  readonly messages: readonly {
    readonly subject: string;
    readonly reply: string;
    readonly headers: string;
    readonly data: string;
    readonly size: number;
  }[];
  readonly isFull: boolean;
  readonly isNew: boolean;
}

export interface LiveMessage {
  /** Counts the messages of this subscription, from 1. */
  readonly number: number;
  readonly time: number;
  readonly subject: string;
  readonly reply: string;
  readonly headers: readonly (readonly [string, string])[];
  readonly bytes: Uint8Array;
  readonly size: number;
}

export interface Subscription {
  /** Newest first. */
  readonly messages: readonly LiveMessage[];
  readonly isStarted: boolean;
  /** The subscription was interrupted at least once, so messages may have been skipped. */
  readonly hasGaps: boolean;
  /** The server cannot be reached. The subscription continues when it can. */
  readonly isInterrupted?: boolean;
  readonly error: string;
}

const idle: Subscription = { messages: [], isStarted: false, hasGaps: false, error: "" };

function withBatch(before: Subscription, { messages, isFull, isNew }: Batch): Subscription {
  const received = before.messages[0]?.number ?? 0;
  const decoded = messages.map((message, index) => ({
    ...message,
    number: received + index + 1,
    time: Date.now(),
    headers: headersIn(textOf(message.headers)),
    bytes: fromBase64(message.data),
  }));
  return {
    messages: [...decoded.reverse(), ...before.messages].slice(0, maxKeptMessages),
    isStarted: true,
    hasGaps: before.hasGaps || isFull || (isNew && before.isStarted),
    error: "",
  };
}

/**
 * A new `request` object starts a new subscription. Null ends it, and keeps the received messages.
 */
export function useSubscription(request: { readonly subject: string } | null): Subscription {
  const [state, setState] = useState(idle);
  useEffect(() => {
    if (request === null) {
      return undefined;
    }
    const id = Math.floor(Math.random() * Number.MAX_SAFE_INTEGER);
    let isActive = true;
    // The response that was lost may have had messages.
    const poll = (): Promise<Batch | null> =>
      asUser<Batch>("watch", { id, ...request }).catch((failure: unknown) => {
        if (!isUnanswered(failure)) {
          throw failure;
        }
        setState((before) =>
          isActive ? { ...before, isInterrupted: true, hasGaps: true } : before,
        );
        return null;
      });
    const follow = async (): Promise<void> => {
      while (isActive) {
        const batch = document.hidden ? null : await poll();
        if (isActive && batch !== null) {
          setState((before) =>
            batch.messages.length > 0 || batch.isNew || before.isInterrupted
              ? withBatch(before, batch)
              : before,
          );
        }
        await new Promise((resolve) => window.setTimeout(resolve, intervalMillis));
      }
      await asUser("watch", { id });
    };
    setState(idle);
    follow().catch(
      (failure: unknown) =>
        isActive && setState((before) => ({ ...before, error: errorMessage(failure) })),
    );
    return () => {
      isActive = false;
    };
  }, [request]);
  return state;
}
