// Quotes strings for error messages as nats-server does (Go's %q).

const short: Readonly<Record<string, string>> = {
  "\x07": "\\a",
  "\b": "\\b",
  "\f": "\\f",
  "\n": "\\n",
  "\r": "\\r",
  "\t": "\\t",
  "\v": "\\v",
  "\\": "\\\\",
  '"': '\\"',
};

const unprintable = /[\p{C}\p{Z}]/u;

/** Wraps the text in double quotes and escapes unprintable characters. A space counts as printable. */
export function quote(text: string): string {
  let quoted = "";
  for (const char of text) {
    quoted += short[char] ?? (char !== " " && unprintable.test(char) ? escapeOf(char) : char);
  }
  return `"${quoted}"`;
}

/** Formats a list as space-separated quoted strings in brackets. */
export function quoteAll(texts: readonly string[]): string {
  return `[${texts.map(quote).join(" ")}]`;
}

function escapeOf(char: string): string {
  const code = char.codePointAt(0) ?? 0;
  if (code < 0x80) {
    return `\\x${code.toString(16).padStart(2, "0")}`;
  }
  return code > 0xffff
    ? `\\U${code.toString(16).padStart(8, "0")}`
    : `\\u${code.toString(16).padStart(4, "0")}`;
}
