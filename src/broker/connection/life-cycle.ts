// Defines the states of a connection between its opening and its close, and the transitions that
// are allowed. Whatever ends a connection, the input that it has received is processed first,
// unless the server closes it at once.

import { assert } from "../../base/assert.ts";
import type { ClosedReason } from "../../protocol/closed-reason.ts";

export interface Ending {
  /**
   * - `halfClosed`: the output has ended. The input is read until the peer closes.
   * - `inputEnded`: no more input is expected. The connection still has to close its socket.
   * - `disconnected`: the peer was sent its last bytes, and its further input is discarded.
   * - `socketClosed`: the socket has reported its close.
   */
  readonly kind: "halfClosed" | "inputEnded" | "disconnected" | "socketClosed";
  /** The connection closes for this reason when its input is done. */
  readonly reason: ClosedReason;
  /** Set after a half-close, whose reason replaces that of any later close. */
  readonly isReasonFixed: boolean;
}

export type LifeCycle = { readonly kind: "open" } | Ending | { readonly kind: "closed" };

export const open: LifeCycle = { kind: "open" };
const closed: LifeCycle = { kind: "closed" };

const successors: Readonly<Record<LifeCycle["kind"], readonly LifeCycle["kind"][]>> = {
  open: ["halfClosed", "inputEnded", "disconnected", "socketClosed", "closed"],
  halfClosed: ["inputEnded", "socketClosed", "closed"],
  inputEnded: ["disconnected", "socketClosed", "closed"],
  disconnected: ["socketClosed", "closed"],
  socketClosed: ["closed"],
  closed: [],
};

function checked<State extends LifeCycle>(from: LifeCycle, to: State): State {
  assert(successors[from.kind].includes(to.kind), "the connection may enter this state");
  return to;
}

/** Returns the next state. It keeps the reason of an ending that has begun earlier. */
export function toEnding(from: LifeCycle, kind: Ending["kind"], reason: ClosedReason): Ending {
  const first = "reason" in from ? from : { reason, isReasonFixed: kind === "halfClosed" };
  return checked(from, { ...first, kind });
}

export function toClosed(from: LifeCycle): LifeCycle {
  return checked(from, closed);
}

/** The reason that is recorded if the connection is closed now for the given one. */
export function recordedReason(state: LifeCycle, given: ClosedReason): ClosedReason {
  return "reason" in state && state.isReasonFixed ? state.reason : given;
}

/** The reason for which the connection closes as soon as no input waits, or null. */
export function reasonAfterInput(state: LifeCycle): ClosedReason | null {
  return "reason" in state && state.kind !== "halfClosed" ? state.reason : null;
}
