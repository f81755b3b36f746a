// Provides a hook that fetches a value once, and again when its inputs change.

import { useEffect, useState } from "preact/hooks";
import { wordsOf } from "../session/session.ts";

export interface Asked<T> {
  /** Null before the first response and after a failure. */
  readonly value: T | null;
  readonly problem: string;
  again(): void;
}

/** `key` must include every input that the request depends on. */
export function useAsked<T>(key: string, ask: () => Promise<T>): Asked<T> {
  const [state, setState] = useState<Omit<Asked<T>, "again">>({ value: null, problem: "" });
  const [round, setRound] = useState(0);
  useEffect(() => {
    let isWanted = true;
    ask().then(
      (value) => isWanted && setState({ value, problem: "" }),
      (failure: unknown) => isWanted && setState({ value: null, problem: wordsOf(failure) }),
    );
    return () => {
      isWanted = false;
    };
  }, [key, round]);
  return { ...state, again: () => setRound((before) => before + 1) };
}
