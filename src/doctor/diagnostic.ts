// Defines the diagnostics that the doctor command reports about a store or a server.

export interface Diagnostic {
  /** A "note" requires no action. */
  readonly severity: "error" | "warning" | "note";
  /** The affected object, in readable form: stream 'A > S', connection 7. */
  readonly subject: string;
  readonly problem: string;
  /** "" if there is no advice. */
  readonly advice: string;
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
