// Encodes JSON like Go's encoding/json, with the same escapes, `omitempty` and sorted map keys.

const escaped = /[<>&\u2028\u2029]/g;

/** Keys whose value is undefined are left out. With an indent, one member per line. */
export function goJson(value: unknown, indent = ""): string {
  // In JSON these characters can only occur inside strings, so replacing them everywhere is safe.
  return JSON.stringify(value, null, indent).replace(escaped, escapeOf);
}

/** Undefined for "", 0, false, null, and an empty list or map: what `omitempty` leaves out. */
export function omitEmpty<T>(value: T): T | undefined {
  if (value === null || value === undefined || value === "" || value === 0 || value === false) {
    return undefined;
  }
  return typeof value === "object" && isEmpty(value) ? undefined : value;
}

function isEmpty(value: object): boolean {
  return (Array.isArray(value) ? value : Object.keys(value)).length === 0;
}

/** A map with its keys in order, as Go's encoder writes maps. */
export function sortedMap<T>(map: Readonly<Record<string, T>>): Record<string, T> {
  const keys = Object.keys(map).sort((first, second) => (first < second ? -1 : 1));
  return Object.fromEntries(keys.map((key) => [key, map[key] as T]));
}

function escapeOf(character: string): string {
  return `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`;
}
