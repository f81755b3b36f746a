// Replaces lone surrogates in JSON text by U+FFFD, as Go does. In a string they represent invalid
// bytes (base/text.ts). In input they would give a subject a second spelling that no deny list
// matches, and in output many parsers reject them.

const escapes = /\\(?:\\|ud[89ab][\da-f]{2}\\ud[c-f][\da-f]{2}|(ud[89a-f][\da-f]{2}))/gi;

export function withoutLoneSurrogates(json: string): string {
  const text = json.toWellFormed();
  // JSON inside a JSON string has many escapes, but seldom one of this kind.
  return text.includes("\\ud") || text.includes("\\uD")
    ? text.replace(escapes, (all, lone?: string) => (lone === undefined ? all : "\\ufffd"))
    : text;
}
