// Defines an action that changes something, and what its dialog says about it.

import type { ComponentChildren } from "preact";
import type { StreamInfo } from "../api/responses.ts";
import type { Statement } from "./consent.ts";

export interface Effect extends Statement {
  /** Sentences with the current figures. */
  readonly figures?: string;
  /** Explains why the server would reject the action, which then cannot be confirmed. */
  readonly refusal?: string;
  /** The purpose of the action is to delete data. Both of its buttons are marked. */
  readonly isDestructive?: boolean;
  /** The action can delete data as a side effect. Only the button that confirms it is marked. */
  readonly canDestroy?: boolean;
  /**
   * Returns the effect on the stream as it is now. The dialog calls it repeatedly, and once more
   * before the action runs.
   */
  follow?(info: StreamInfo, values: FormData): Effect | Promise<Effect>;
  /** Takes the place of `follow` for an action that concerns no stream. */
  reload?(): Promise<Effect>;
}

/** A consequence of what the user has entered, which needs a second confirmation. */
export interface Warning extends Statement {
  readonly figures?: string;
}

export interface Run {
  /** Is aborted when the user closes the dialog. An action of several steps then stops. */
  readonly signal: AbortSignal;
  /** The stream of the page, read just before the action. Null on other pages. */
  readonly info: StreamInfo | null;
  progress(text: string): void;
  /**
   * Returns if the user has agreed to this question. Otherwise it throws, the dialog asks, and the
   * action runs again. `key` identifies the input that the question is about.
   */
  confirm(question: string, key?: string): void;
  /**
   * Like `confirm`, for a warning whose figures change. It asks again if they have grown much, and
   * not at all if there is no warning. Resolves with the current warning.
   */
  warn<T extends Warning>(key: string, load: () => Promise<T | null>): Promise<T | null>;
}

export interface Action extends Effect {
  readonly title: string;
  /** Additional form fields. Their values are passed to `run` by name. */
  readonly children?: ComponentChildren;
  /** Resolves with a sentence that says what has happened. */
  run(values: FormData, run: Run): Promise<string>;
  /** Is not called after the user has closed the dialog. */
  onDone?(): void;
}

/**
 * Reads the stream that the page shows, or resolves with null on other pages. Rejects if the stream
 * or the consumer has been deleted or created again.
 */
export type ReadShown = () => Promise<StreamInfo | null>;
