// Matches a message's headers and payload against the text of a search, ignoring case.

import { utf8Text } from "../base/bytes.ts";

/**
 * This request header turns `STREAM.MSG.GET` into a search, so that both need the same permission. A server that does not know it
 * replies with one message. See docs/decisions/0019-the-dashboard-logs-in-as-a-client.md.
 */
export const searchHeader = "Midge-Search";

export class ContentFilter {
  readonly #header: readonly [name: string, part: string] | null;
  readonly #text: string;

  /** `header` is "Name", or "Name: text" for a value that contains the text. "" matches all, for both arguments. */
  constructor(header: string, text: string) {
    this.#header = header === "" ? null : nameAndValue(header.toLowerCase());
    this.#text = text.toLowerCase();
  }

  get isAll(): boolean {
    return this.#header === null && this.#text === "";
  }

  matches(message: { readonly headers: Uint8Array; readonly body: Uint8Array }): boolean {
    return (
      (this.#header === null || hasHeader(utf8Text(message.headers).toLowerCase(), this.#header)) &&
      (this.#text === "" || utf8Text(message.body).toLowerCase().includes(this.#text))
    );
  }
}

function hasHeader(block: string, [name, part]: readonly [string, string]): boolean {
  const lines = block.includes(name) && block.includes(part) ? block.split("\r\n").slice(1) : [];
  return lines.map(nameAndValue).some(([found, value]) => found === name && value.includes(part));
}

function nameAndValue(line: string): readonly [string, string] {
  const [name = "", ...rest] = line.split(":");
  return [name.trim(), rest.join(":").trim()];
}
