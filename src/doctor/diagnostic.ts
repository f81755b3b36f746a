// What the doctor says of a store or a server.

export interface Diagnostic {
  /** "note" is nothing to do anything about. */
  readonly severity: "error" | "warning" | "note";
  /** What it is about, as people call it: stream 'A > S', connection 7. */
  readonly subject: string;
  readonly problem: string;
  /** "" is nothing. */
  readonly advice: string;
}

/** Runs of numbers as people write them: 3-5, 9 */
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
