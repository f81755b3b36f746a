// Predicts what a change of a stream's or a consumer's configuration removes, and what it makes
// permanent.

import type { Warning } from "../ui/action.ts";
import { plural } from "../ui/format.tsx";
import type { Config } from "./config-fields.ts";

const nanosPerMilli = 1_000_000;

/** The settings that no later update can turn off, with their consequences. */
const permanentSettings: Readonly<Record<string, string>> = {
  sealed:
    "A sealed stream stores no more messages, and none can be deleted or expire. It can never be unsealed.",
  deny_delete: "After deny_delete is set, single messages can never be deleted again.",
  deny_purge: "After deny_purge is set, the stream can never be purged again.",
  allow_msg_ttl: "allow_msg_ttl can never be turned off again.",
  allow_msg_schedules: "allow_msg_schedules can never be turned off again.",
};

export interface StreamState {
  readonly messages: number;
  readonly bytes: number;
  readonly first_seq: number;
  readonly first_ts: string;
  readonly last_seq: number;
  readonly num_subjects?: number;
}

/** The number of messages that were removed between two states, whatever has arrived meanwhile. */
export function removedBetween(before: StreamState, after: StreamState): number {
  return Math.max(0, before.messages + after.last_seq - before.last_seq - after.messages);
}

/** Whether the settings of an update that can remove messages are in force. */
export function hasLimitsOf(current: Config, sent: Config): boolean {
  return ["max_msgs", "max_bytes", "max_age", "max_msgs_per_subject", "retention"].every(
    (key) => sent[key] === undefined || JSON.parse(JSON.stringify(sent[key])) === current[key],
  );
}

function permanentChanges(current: Config, next: Config): readonly string[] {
  return [
    ...Object.entries(permanentSettings)
      .filter(([key]) => next[key] === true && current[key] !== true)
      .map(([, consequence]) => consequence),
    ...(current["mirror"] && !next["mirror"]
      ? ["The stream stops mirroring its origin, and can never become a mirror again."]
      : []),
  ];
}

interface Removal {
  readonly what: string;
  readonly messages: number;
  /** Says how the number relates to the true one; "" if it is exact. */
  readonly precision: "" | "about " | "up to ";
}

/** `firstSince` resolves with the first sequence that was stored at or after a time, if any. */
async function streamRemovals(
  [current, next]: readonly [Config, Config],
  state: StreamState,
  firstSince: (time: Date) => Promise<number | undefined>,
): Promise<readonly Removal[]> {
  const { messages, bytes, num_subjects: subjects = 1 } = state;
  const limitOf = (key: string): number => {
    const limit = Number(JSON.stringify(next[key]));
    const isChanged = JSON.stringify(next[key]) !== JSON.stringify(current[key]);
    return isChanged && limit > 0 ? limit : Number.POSITIVE_INFINITY;
  };
  const oldestKept = Date.now() - limitOf("max_age") / nanosPerMilli;
  const expired =
    Date.parse(state.first_ts) < oldestKept && messages > 0
      ? ((await firstSince(new Date(oldestKept))) ?? state.last_seq + 1) - state.first_seq
      : 0;
  const isCrowded = messages - subjects + 1 > limitOf("max_msgs_per_subject");
  const becomesInterest = next["retention"] === "interest" && current["retention"] !== "interest";
  const all: readonly Removal[] = [
    { what: "to meet the message limit", messages: messages - limitOf("max_msgs"), precision: "" },
    {
      what: "to meet the size limit",
      messages: Math.ceil(messages * (1 - limitOf("max_bytes") / bytes)),
      precision: "about ",
    },
    { what: "to meet the age limit", messages: Math.min(expired, messages), precision: "up to " },
    {
      what: "to meet the limit per subject",
      messages: isCrowded ? messages - subjects : 0,
      precision: "up to ",
    },
    {
      what: "that no consumer is waiting for",
      messages: becomesInterest ? messages : 0,
      precision: "up to ",
    },
  ];
  return all.filter((one) => one.messages > 0);
}

/** Returns null if the change removes no message and can be undone. */
export async function streamWarning(
  configs: readonly [current: Config, next: Config],
  state: StreamState,
  firstSince: (time: Date) => Promise<number | undefined>,
): Promise<Warning | null> {
  const removals = await streamRemovals(configs, state, firstSince);
  const description = permanentChanges(...configs).join(" ");
  const parts = removals.map(
    ({ what, messages, precision }) => `${precision}${plural(messages, "message")} ${what}`,
  );
  const total = removals.reduce((sum, one) => sum + one.messages, 0);
  return description === "" && total === 0
    ? null
    : {
        description,
        figures: total === 0 ? "" : `This permanently deletes ${parts.join(", and ")}.`,
        losses: { message: Math.min(total, state.messages) },
      };
}

/** The arguments are filters, of which an empty list matches everything. */
export function isNarrowed(current: readonly string[], next: readonly string[]): boolean {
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
  return !(current.length === 0 ? [">"] : current).every(isKept);
}
