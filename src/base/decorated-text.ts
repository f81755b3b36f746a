// Reads the format of .creds and .jwt files, in which a JWT or seed is one line between a BEGIN and
// an END line of dashes.

const dashes = "---";

/** The JWTs and seeds, in the order of the file. */
export function decoratedValues(text: string): readonly string[] {
  const lines = text
    .split("\n")
    .map((line) => line.trim())
    .filter((line) => line !== "");
  const values: string[] = [];
  for (let at = 0; at + 2 < lines.length; at++) {
    const [begin = "", value = "", end = ""] = lines.slice(at, at + 3);
    if (isMarker(begin) && /^[\w.=-]+$/.test(value) && isMarker(end)) {
      values.push(value);
      at += 2;
    }
  }
  return values;
}

function isMarker(line: string): boolean {
  return line.endsWith(dashes) && line.slice(0, -dashes.length).includes(dashes);
}
