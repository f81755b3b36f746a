// Shortens error messages and warnings that quote their input, which may be megabytes long.

const maxLineLength = 4096;

/** The characters that remain at each end of a longer line: its location, and often the reason. */
const keptLength = 256;

/** Replaces the middle of each very long line with the number of omitted characters. */
export function shortenedLines(text: string): string {
  return text.length <= maxLineLength ? text : text.split("\n").map(shortened).join("\n");
}

function shortened(line: string): string {
  if (line.length <= maxLineLength) {
    return line;
  }
  const start = line.slice(0, keptLength).toWellFormed();
  const end = line.slice(-keptLength).toWellFormed();
  return `${start}[${line.length - 2 * keptLength} characters omitted]${end}`;
}
