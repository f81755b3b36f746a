// Keeps the second half of a double click, or a repeated Enter key, from pressing a button that the
// first half has brought up.

import type { DOMAttributes } from "preact";
import { useState } from "preact/hooks";

/** Longer than the usual interval of a double click, which is 500 ms. */
export const reactionMillis = 800;

/** Returns the event handlers for the element that contains the buttons. */
export function useRepeatGuard(): DOMAttributes<HTMLElement> {
  const [{ handlers }] = useState(() => {
    let readyMillis = performance.now() + reactionMillis;
    const onClickCapture = (event: MouseEvent): void => {
      if (event.detail > 1 && (event.target as Element).closest("button") !== null) {
        event.preventDefault();
        event.stopPropagation();
      }
    };
    const onKeyDown = (event: KeyboardEvent): void => {
      if (event.key !== "Enter") {
        readyMillis = 0;
      } else if (
        (event.repeat || performance.now() < readyMillis) &&
        !(event.target instanceof HTMLTextAreaElement)
      ) {
        event.preventDefault();
      }
    };
    const onInputCapture = (): void => {
      readyMillis = 0;
    };
    return { handlers: { onClickCapture, onKeyDown, onInputCapture } };
  });
  return handlers;
}
