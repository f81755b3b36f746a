// Provides a hook that polls a monitoring endpoint while the browser tab is visible.

import { useEffect, useState } from "preact/hooks";
import { read } from "./server.ts";

export interface Polled<T> {
  /** Null until the first response. */
  readonly value: T | null;
  /** The error of the last request, or "" if it succeeded. */
  readonly error: string;
}

/** A null path disables polling. The delay starts after each response and grows with its latency, to spare a busy server. */
export function usePolled<T>(path: string | null, everyMillis: number): Polled<T> {
  const [state, setState] = useState<Polled<T> & { readonly of: string | null }>({
    value: null,
    error: "",
    of: null,
  });
  useEffect(() => {
    if (path === null) {
      return undefined;
    }
    let isWanted = true;
    let timer = 0;
    const ask = async (): Promise<void> => {
      const start = performance.now();
      if (!document.hidden) {
        const next = await answerOf<T>(path);
        if (isWanted) {
          setState((old) => ({ value: next.value ?? old.value, error: next.error, of: path }));
        }
      }
      const took = performance.now() - start;
      if (isWanted) {
        timer = window.setTimeout(() => void ask(), Math.max(everyMillis, took * 10));
      }
    };
    const onShown = (): void => {
      if (!document.hidden) {
        window.clearTimeout(timer);
        void ask();
      }
    };
    document.addEventListener("visibilitychange", onShown);
    void ask();
    return () => {
      isWanted = false;
      window.clearTimeout(timer);
      document.removeEventListener("visibilitychange", onShown);
    };
  }, [path, everyMillis]);
  return state;
}

async function answerOf<T>(path: string): Promise<Polled<T>> {
  try {
    return { value: await read<T>(path), error: "" };
  } catch (failure) {
    return { value: null, error: failure instanceof Error ? failure.message : String(failure) };
  }
}
