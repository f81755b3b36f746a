// Shows how each action has ended, on top of whichever page is open. An action is listed from the
// moment that its dialog has closed, so a slow one appears as waiting.

import { type JSX, render } from "preact";
import { visible } from "./format.tsx";

/** Failures stay until they are dismissed. */
const successMillis = 10_000;

export interface Outcome {
  readonly state: "waiting" | "done" | "failed";
  readonly text: string;
}

const outcomes: Map<object, Outcome> = new Map();
const container: HTMLElement = document.body.appendChild(document.createElement("aside"));
container.className = "outcomes";
container.ariaLive = "polite";

function item(action: object, { state, text }: Outcome): JSX.Element {
  return (
    <p class={state}>
      <span>{visible(text)}</span>
      <button
        type="button"
        class="dismiss"
        aria-label="Dismiss"
        onClick={() => showOutcome(action, null)}
      >
        ×
      </button>
    </p>
  );
}

/** Replaces the outcome of this action. Null removes it. */
export function showOutcome(action: object, outcome: Outcome | null): void {
  outcomes.delete(action);
  if (outcome?.state === "done") {
    for (const [earlier, { state }] of outcomes) {
      if (state === "done") {
        outcomes.delete(earlier);
      }
    }
    window.setTimeout(() => showOutcome(action, null), successMillis);
  }
  if (outcome !== null) {
    outcomes.set(action, outcome);
  }
  render(
    Array.from(outcomes, ([key, shown]) => item(key, shown)),
    container,
  );
}
