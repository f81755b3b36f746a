// Provides a hook that fetches a value, and fetches it again when its inputs change.

import { useEffect, useState } from "preact/hooks";
import { errorMessage } from "./http.ts";

export interface Fetched<T> {
  /** Null before the first response and after a failure. */
  readonly value: T | null;
  readonly error: string;
  reload(): void;
}

/** `key` must include every input that the request depends on. With `intervalMillis`, a visible tab also reloads regularly. */
export function useFetched<T>(key: string, load: () => Promise<T>, intervalMillis = 0): Fetched<T> {
  const [state, setState] = useState<Omit<Fetched<T>, "reload">>({ value: null, error: "" });
  const [round, setRound] = useState(0);
  const reload = (): void => setRound((before) => before + 1);
  useEffect(() => {
    let isActive = true;
    let timer = 0;
    const finish = (next: typeof state): void => {
      if (isActive) {
        setState(next);
        timer =
          intervalMillis && window.setInterval(() => document.hidden || reload(), intervalMillis);
      }
    };
    load().then(
      (value) => finish({ value, error: "" }),
      (failure: unknown) => finish({ value: null, error: errorMessage(failure) }),
    );
    return () => {
      isActive = false;
      window.clearInterval(timer);
    };
  }, [key, round]);
  return { ...state, reload };
}
