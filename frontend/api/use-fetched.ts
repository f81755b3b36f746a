// Provides a hook that fetches a value, and fetches it again when its inputs change.

import { useEffect, useState } from "preact/hooks";
import { errorMessage } from "./http.ts";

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
 * is no longer needed. With `intervalMillis`, a visible tab also reloads regularly.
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
  const reload = (): void => setRound((before) => before + 1);
  useEffect(() => {
    const need = new AbortController();
    let timer = 0;
    const finish = (next: typeof state): void => {
      if (!need.signal.aborted) {
        setState(next);
        setLoadedKey(key);
        timer =
          intervalMillis && window.setInterval(() => document.hidden || reload(), intervalMillis);
      }
    };
    load(need.signal).then(
      (value) => finish({ value, error: "" }),
      (failure: unknown) => finish({ value: null, error: errorMessage(failure) }),
    );
    return () => {
      need.abort();
      window.clearInterval(timer);
    };
  }, [key, round]);
  return { ...state, isLoading: loadedKey !== key, reload };
}
