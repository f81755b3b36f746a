// Provides hooks that fetch a value, and fetch it again when its inputs change.

import { useEffect, useRef, useState } from "preact/hooks";
import { errorMessage, isRefused } from "./http.ts";

/** A followed value waits this many times as long as its last load took, to spare a busy server. */
const pauseFactor = 3;
const maxPauseMillis = 5000;

const minRetryMillis = 1000;

/** Returns the delay after this many failures in a row, or 0 if a retry is pointless. */
export function retryMillis(failure: unknown, failures: number): number {
  return isRefused(failure) ? 0 : Math.min(minRetryMillis * failures, maxPauseMillis);
}

const changes: EventTarget = new EventTarget();

/** Reports that an action of the user may have changed stored data. */
export function announceChange(): void {
  changes.dispatchEvent(new Event("change"));
}

/** Calls back after each action of the user, so that a list can be loaded again. */
export function useChanges(onChange: () => void): void {
  useEffect(() => {
    changes.addEventListener("change", onChange);
    return () => changes.removeEventListener("change", onChange);
  });
}

export interface Fetched<T> {
  /** Null before the first response and after a failure. */
  readonly value: T | null;
  readonly error: string;
  /** The value is still that of earlier inputs. */
  readonly isLoading: boolean;
  reload(): void;
}

/**
 * `key` must include every input that the request depends on. The signal is aborted when the value
 * is no longer needed. With `intervalMillis`, a visible tab also reloads regularly. A failed load
 * is retried.
 */
export function useFetched<T>(
  key: string,
  load: (signal: AbortSignal) => Promise<T>,
  intervalMillis = 0,
): Fetched<T> {
  const [state, setState] = useState<Pick<Fetched<T>, "value" | "error">>({
    value: null,
    error: "",
  });
  const [loadedKey, setLoadedKey] = useState<string | null>(null);
  const [round, setRound] = useState(0);
  const failures = useRef(0);
  const reload = (): void => setRound((before) => before + 1);
  useEffect(() => {
    const need = new AbortController();
    let timer = 0;
    const finish = (next: typeof state, millis: number): void => {
      if (!need.signal.aborted) {
        setState(next);
        setLoadedKey(key);
        failures.current = next.error === "" ? 0 : failures.current + 1;
        timer = millis && window.setInterval(() => document.hidden || reload(), millis);
      }
    };
    load(need.signal).then(
      (value) => finish({ value, error: "" }, intervalMillis),
      (failure: unknown) =>
        finish(
          { value: null, error: errorMessage(failure) },
          retryMillis(failure, failures.current + 1),
        ),
    );
    return () => {
      need.abort();
      window.clearInterval(timer);
    };
  }, [key, round]);
  return { ...state, isLoading: loadedKey !== key, reload };
}

/**
 * Like `useFetched`, but also reloads when `version` changes. A load in progress finishes first, so
 * that frequent changes cannot starve it. A failed reload keeps the previous value of the same key.
 */
export function useFollowed<T>(
  key: string,
  version: string,
  load: (signal: AbortSignal) => Promise<T>,
): Fetched<T> {
  const [loaded, setLoaded] = useState({ version, millis: 0 });
  const fetched = useFetched(key, async (signal) => {
    const start = performance.now();
    const value = await load(signal);
    if (!signal.aborted) {
      setLoaded({ version, millis: performance.now() - start });
    }
    return value;
  });
  const needsReload = loaded.version !== version && !fetched.isLoading && fetched.error === "";
  useEffect(() => {
    const pause = Math.min(loaded.millis * pauseFactor, maxPauseMillis);
    const timer = needsReload ? window.setTimeout(fetched.reload, pause) : 0;
    return () => window.clearTimeout(timer);
  }, [needsReload, loaded]);
  const previous = useRef({ key, value: fetched.value });
  if (!fetched.isLoading && (fetched.error === "" || previous.current.key !== key)) {
    previous.current = { key, value: fetched.value };
  }
  return { ...fetched, value: previous.current.value };
}
