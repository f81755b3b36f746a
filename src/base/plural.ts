// Formats a count with the words that agree with it.

/** The words may include a verb: `plural(2, "key is", "keys are")` returns "2 keys are". */
export function plural(count: number, one: string, many = `${one}s`): string {
  return `${count} ${count === 1 ? one : many}`;
}
