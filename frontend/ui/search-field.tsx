// Renders the text input of a list's filter. The input owns its text, so rendering the list never
// changes what the user is typing.

import type { JSX } from "preact";
import { useLayoutEffect, useRef } from "preact/hooks";

/** A search may scan every connection or key, so it waits for a pause in the typing. */
const pauseMillis = 250;

interface TypingPause {
  restart(): void;
  cancel(): void;
  isWaiting(): boolean;
}

/** Calls back when `restart` has not been called for a while. */
export function useTypingPause(onPause: () => void, millis: number = pauseMillis): TypingPause {
  const timer = useRef(0);
  const latest = useRef(onPause);
  latest.current = onPause;
  const cancel = (): void => {
    window.clearTimeout(timer.current);
    timer.current = 0;
  };
  useLayoutEffect(() => cancel, []);
  const restart = (): void => {
    cancel();
    timer.current = window.setTimeout(() => {
      timer.current = 0;
      latest.current();
    }, millis);
  };
  return { restart, cancel, isWaiting: () => timer.current !== 0 };
}

interface SearchFieldProps {
  readonly label: string;
  /** The filter that is in effect. */
  readonly value: string;
  /** Receives the text without surrounding spaces. */
  onSearch(text: string): void;
}

export function SearchField(props: SearchFieldProps): JSX.Element {
  const input = useRef<HTMLInputElement>(null);
  const typing = useTypingPause(() => props.onSearch(input.current?.value.trim() ?? ""));
  // A link or the browser's history can also change the filter.
  useLayoutEffect(() => {
    if (
      input.current !== null &&
      !typing.isWaiting() &&
      input.current.value.trim() !== props.value
    ) {
      input.current.value = props.value;
    }
  }, [props.value]);
  return (
    <label>
      {props.label}
      <input ref={input} type="search" autocapitalize="off" onInput={typing.restart} />
    </label>
  );
}
