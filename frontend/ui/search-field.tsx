// Renders the text input of a list's filter. The input owns its text, so rendering the list never
// changes what the user is typing.

import type { JSX } from "preact";
import { useLayoutEffect, useRef } from "preact/hooks";

/** A search may scan every connection or key, so it waits for a pause in the typing. */
const pauseMillis = 250;

interface SearchFieldProps {
  readonly label: string;
  /** The filter that is in effect. */
  readonly value: string;
  /** Receives the text without surrounding spaces. */
  onSearch(text: string): void;
}

export function SearchField(props: SearchFieldProps): JSX.Element {
  const input = useRef<HTMLInputElement>(null);
  const timer = useRef(0);
  const latest = useRef(props);
  latest.current = props;
  // A link or the browser's history can also change the filter.
  useLayoutEffect(() => {
    if (
      input.current !== null &&
      timer.current === 0 &&
      input.current.value.trim() !== props.value
    ) {
      input.current.value = props.value;
    }
  }, [props.value]);
  useLayoutEffect(() => () => window.clearTimeout(timer.current), []);
  const onInput = (): void => {
    window.clearTimeout(timer.current);
    timer.current = window.setTimeout(() => {
      timer.current = 0;
      latest.current.onSearch(input.current?.value.trim() ?? "");
    }, pauseMillis);
  };
  return (
    <label>
      {props.label}
      <input ref={input} type="search" onInput={onInput} />
    </label>
  );
}
