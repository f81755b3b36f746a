// Matches a message's headers and payload against the text of a search, ignoring case. A JSON
// payload also matches if it differs from the text only in its escapes, or in the whitespace
// between its tokens.

import { utf8Text } from "../base/bytes.ts";

/**
 * This request header turns `STREAM.MSG.GET` into a search, so that both need the same permission.
 * A server that does not know it replies with one message. See
 * docs/decisions/0019-the-dashboard-logs-in-as-a-client.md.
 */
export const searchHeader = "Midge-Search";

/**
 * A longer payload is searched only as it is stored, because decoding it would delay other clients.
 */
const maxDecodedLength: number = 1024 * 1024;

export class ContentFilter {
  readonly #header: readonly [name: string, part: string] | null;
  readonly #text: string;
  /**
   * The text in compact form. A fragment of JSON may begin outside a string or inside one, so there
   * can be two readings.
   */
  readonly #compactTexts: readonly string[];
  readonly #spansTokens: boolean;

  /**
   * `header` is "Name", or "Name: text" for a value that contains the text. "" matches all, for
   * both arguments.
   */
  constructor(header: string, text: string) {
    this.#header = header === "" ? null : nameAndValue(header.toLowerCase());
    this.#text = text.toLowerCase();
    const hasSyntax = /["[\]{},:]/.test(text);
    const readings = [this.#text, compactJson(text, true), compactJson(text, !hasSyntax)];
    this.#compactTexts = [...new Set(readings)];
    this.#spansTokens = hasSyntax;
  }

  get isAll(): boolean {
    return this.#header === null && this.#text === "";
  }

  matches(message: { readonly headers: Uint8Array; readonly body: Uint8Array }): boolean {
    return (
      (this.#header === null || hasHeader(utf8Text(message.headers).toLowerCase(), this.#header)) &&
      (this.#text === "" || this.#hasText(utf8Text(message.body)))
    );
  }

  #hasText(body: string): boolean {
    const lower = body.toLowerCase();
    if (lower.includes(this.#text)) {
      return true;
    }
    if (body.length > maxDecodedLength || !/^\s*["[{]/.test(body)) {
      return false;
    }
    const needsRewrite = body.includes("\\") || (this.#spansTokens && /\s/.test(body));
    const compact = needsRewrite ? compactJson(body, false) : lower;
    return this.#compactTexts.some((text) => compact.includes(text));
  }
}

const escapesQuotesAndSpace = /\\u[0-9a-fA-F]{4}|\\["\\/bfnrt]|"|[ \t\r\n]+/g;

/**
 * Decodes the escapes of a JSON fragment, removes the whitespace outside its strings, and converts
 * it to lower case.
 */
function compactJson(json: string, beginsInString: boolean): string {
  let isInString = beginsInString;
  const rewrite = (part: string): string => {
    if (part === '"') {
      isInString = !isInString;
      return part;
    }
    if (part.startsWith("\\")) {
      return String(JSON.parse(`"${part}"`));
    }
    return isInString ? part : "";
  };
  return json.replace(escapesQuotesAndSpace, rewrite).toLowerCase();
}

function hasHeader(block: string, [name, part]: readonly [string, string]): boolean {
  const lines = block.includes(name) && block.includes(part) ? block.split("\r\n").slice(1) : [];
  return lines.map(nameAndValue).some(([found, value]) => found === name && value.includes(part));
}

function nameAndValue(line: string): readonly [string, string] {
  const [name = "", ...rest] = line.split(":");
  return [name.trim(), rest.join(":").trim()];
}
