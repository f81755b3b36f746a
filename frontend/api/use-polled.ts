// Provides a hook that polls a monitoring endpoint while the browser tab is visible.

import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { readAsViewer, type Session, useSession } from "../session/session.ts";
import { errorMessage, HttpError } from "./http.ts";
import { useChanges } from "./use-fetched.ts";

export interface Polled<T> {
  /** Null until the first response, and once the server has said that there is no such thing. */
  readonly value: T | null;
  /** The error of the last request, or "" if it succeeded. */
  readonly error: string;
}

/**
 * A null path disables polling. The delay starts after each response and grows with its latency, to
 * spare a busy server. An action of the user ends the delay.
 */
export function usePolled<T>(
  path: string | null,
  intervalMillis: number,
  maxDelayMillis: number = intervalMillis * 3,
): Polled<T> {
  const session = useSession();
  const [state, setState] = useState<Polled<T> & { readonly viewer: Session | null }>({
    value: null,
    error: "",
    viewer: session,
  });
  // A new interval applies to the next delay, and does not repeat the request.
  const delays = useRef({ intervalMillis, maxDelayMillis });
  delays.current = { intervalMillis, maxDelayMillis };
  const refresh = useRef<(() => void) | null>(null);
  useChanges(() => refresh.current?.());
  // An ordinary effect would delay the first request until after the next paint.
  useLayoutEffect(() => {
    if (path === null) {
      return undefined;
    }
    let isActive = true;
    let timer = 0;
    // After a failure, the previous response stays only if it is for the same path and user.
    let value: T | null = null;
    let shownStart = 0;
    const load = async (): Promise<void> => {
      const start = performance.now();
      if (!document.hidden) {
        const next = await responseOf<T>(path);
        // The response to an earlier request may arrive later.
        if (isActive && start >= shownStart) {
          shownStart = start;
          value = next.value ?? (next.isMissing ? null : value);
          setState({ value, error: next.error, viewer: session });
        }
      }
      const took = performance.now() - start;
      if (isActive) {
        window.clearTimeout(timer);
        timer = window.setTimeout(
          () => void load(),
          Math.min(
            Math.max(delays.current.intervalMillis, took * 10),
            delays.current.maxDelayMillis,
          ),
        );
      }
    };
    const onShown = (): void => {
      if (!document.hidden) {
        window.clearTimeout(timer);
        void load();
      }
    };
    document.addEventListener("visibilitychange", onShown);
    refresh.current = onShown;
    void load();
    return () => {
      isActive = false;
      refresh.current = null;
      window.clearTimeout(timer);
      document.removeEventListener("visibilitychange", onShown);
    };
  }, [path, session]);
  // A response to one user is not shown after a logout, or to the next user.
  return state.viewer === session ? state : { value: null, error: "" };
}

async function responseOf<T>(path: string): Promise<Polled<T> & { isMissing?: boolean }> {
  try {
    return { value: await readAsViewer<T>(path), error: "" };
  } catch (failure) {
    const isMissing = failure instanceof HttpError && failure.status === 404;
    return { value: null, error: errorMessage(failure), isMissing };
  }
}
