// Serializes definitions as JSON that the configuration parser accepts.

/** The parser takes a raw U+FFFD for a sign that the file has the wrong encoding. */
export function definitionsJson(value: object, indent = 0): string {
  return JSON.stringify(value, null, indent).replaceAll("\ufffd", "\\ufffd");
}
