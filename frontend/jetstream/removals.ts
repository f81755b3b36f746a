// Predicts which messages a change of a stream's or a consumer's configuration removes.

import { plural } from "../ui/format.tsx";
import type { Config } from "./config-fields.ts";

const nanosPerMilli = 1_000_000;

export interface StreamState {
  readonly messages: number;
  readonly bytes: number;
  readonly first_ts: string;
  readonly num_subjects?: number;
}

/** Returns a warning, or "" if the change removes nothing. */
export function streamRemovals(current: Config, next: Config, state: StreamState): string {
  const { messages, bytes, first_ts: first, num_subjects: subjects = 1 } = state;
  const excess = (key: string, used: number): number => {
    const limit = Number(JSON.stringify(next[key]));
    const isChanged = JSON.stringify(next[key]) !== JSON.stringify(current[key]);
    return messages > 0 && isChanged && limit > 0 ? Math.max(0, used - limit) : 0;
  };
  const counted = excess("max_msgs", messages);
  const uncounted = [
    excess("max_bytes", bytes) > 0 && "the oldest messages beyond the maximum bytes",
    excess("max_age", (Date.now() - Date.parse(first)) * nanosPerMilli) > 0 &&
      "the messages beyond the maximum age",
    excess("max_msgs_per_subject", messages - subjects + 1) > 0 &&
      "each subject's messages beyond its limit",
    messages > 0 &&
      next["retention"] === "interest" &&
      current["retention"] !== "interest" &&
      "the messages that no consumer is waiting for",
  ].filter(Boolean);
  const all = [...(counted > 0 ? [`the oldest ${plural(counted, "message")}`] : []), ...uncounted];
  const doubt = uncounted.length > 0 ? " The dashboard cannot tell how many those are." : "";
  return all.length === 0 ? "" : `This permanently deletes ${all.join(", and ")}.${doubt}`;
}

/** The arguments are filters, of which an empty list matches everything. */
export function filterRemovals(current: readonly string[], next: readonly string[]): string {
  const covers = (outer: string, inner: string): boolean => {
    const tokens = inner.split(".");
    const own = outer.split(".");
    const fits = (token: string, at: number): boolean =>
      token === tokens[at] ||
      (at < tokens.length && (token === ">" || (token === "*" && tokens[at] !== ">")));
    return own.every(fits) && (own.length === tokens.length || own.at(-1) === ">");
  };
  const isKept = (filter: string): boolean =>
    next.length === 0 || next.some((outer) => covers(outer, filter));
  return (current.length === 0 ? [">"] : current).every(isKept)
    ? ""
    : "The stream permanently deletes the messages that leave the filter, unless another consumer is waiting for them. The dashboard cannot tell how many those are.";
}
