// Defines the diagnostics that the doctor command, the dashboard and the metrics report.

import type { Fields } from "../../formats/json-fields.ts";
import { type CheckName, checkNames } from "./checks.ts";
import { objectsIn } from "./page-fields.ts";

export interface Diagnostic {
  /** A "note" requires no action. */
  readonly severity: "error" | "warning" | "note";
  /** The affected object, in readable form: stream 'A > S', connection 7. */
  readonly subject: string;
  readonly problem: string;
  /** "" if there is no advice. */
  readonly advice: string;
}

/** A diagnostic about a running server. */
export interface Finding extends Diagnostic {
  readonly check: CheckName;
  /** The account whose users or streams the finding names, if it has no `asset`. */
  readonly account?: string;
  /** The account, the stream and perhaps the consumer that the finding is about. */
  readonly asset?: readonly string[];
}

/** The share of a limit above which it is reported. */
export const nearLimit = 0.9;

/** From the most to the least severe. */
export const severities: readonly Diagnostic["severity"][] = ["error", "warning", "note"];

/**
 * Reads the `findings` of a response. A check that only a later release knows is classified as
 * "health".
 */
export function readFindings(response: Fields): readonly Finding[] {
  return Array.from(objectsIn(response, "findings"), (fields) => {
    const [check, severity] = [fields.string("check", ""), fields.string("severity", "")];
    return {
      check: checkNames.find((name) => name === check) ?? "health",
      severity: severities.find((name) => name === severity) ?? "warning",
      subject: fields.string("subject", ""),
      problem: fields.string("problem", ""),
      advice: fields.string("advice", ""),
      ...(fields.has("account") ? { account: fields.string("account", "") } : {}),
      ...(fields.has("asset") ? { asset: fields.strings("asset") } : {}),
    };
  });
}

/** Formats sorted numbers as ranges, such as "3-5, 9". */
export function formatRanges(numbers: readonly number[], max = 10): string {
  const runs: string[] = [];
  let first = 0;
  for (const [at, number] of numbers.entries()) {
    const next = numbers[at + 1];
    first = at === 0 || numbers[at - 1] !== number - 1 ? number : first;
    if (next !== number + 1) {
      runs.push(first === number ? `${number}` : `${first}-${number}`);
    }
  }
  const more = runs.length > max ? `, and ${runs.length - max} more` : "";
  return `${runs.slice(0, max).join(", ")}${more}`;
}
