// Renders a stored payload as JSON, text, MessagePack or a hex dump. The content is always inserted
// as text, never as HTML.

import type { JSX } from "preact";
import { useMemo, useState } from "preact/hooks";
import { count, visible } from "./format.tsx";
import { messagePackAsJson } from "./message-pack.ts";

export type Format = "json" | "text" | "msgpack" | "bytes";

const formats: readonly Format[] = ["json", "text", "msgpack", "bytes"];
const bytesPerRow = 16;
/** A hex dump begins with this many bytes, and each request for more doubles them. */
const firstDumpBytes = 8192;
/**
 * The size of indented JSON grows with the square of its depth, so deeper JSON is shown as it is.
 */
const maxIndentedDepth = 32;
const previewBytes = 200;
const maxUnpackedPreviewBytes = 4096;

/**
 * Returns null if the bytes are not valid UTF-8. A truncated payload may end within a character,
 * which is omitted.
 */
export function textIn(bytes: Uint8Array, isTruncated = false): string | null {
  try {
    return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes, {
      stream: isTruncated,
    });
  } catch {
    return null;
  }
}

/**
 * Returns indented JSON, or null if the text is not JSON. Numbers stay as written, because
 * JavaScript would round long ones.
 */
function jsonIn(text: string | null): string | null {
  if (text === null || !/^\s*[[{"]/.test(text)) {
    return null;
  }
  try {
    JSON.parse(text);
  } catch {
    return null;
  }
  return indented(text);
}

const jsonParts = /"(?:[^"\\]|\\.)*"|[[\]{},:]|[^\s[\]{},:"]+/g;

function indented(json: string): string {
  let shown = "";
  let depth = 0;
  let before = "";
  for (const [part] of json.matchAll(jsonParts)) {
    const isEnd = part === "}" || part === "]";
    depth -= isEnd ? 1 : 0;
    const isEmpty = isEnd && (before === "{" || before === "[");
    const isOnNewLine = isEnd ? !isEmpty : before === "{" || before === "[" || before === ",";
    shown += (isOnNewLine ? `\n${"  ".repeat(depth)}` : "") + (part === ":" ? ": " : part);
    depth += part === "{" || part === "[" ? 1 : 0;
    before = part;
    if (depth > maxIndentedDepth) {
      return json;
    }
  }
  return shown;
}

function hexDump(bytes: Uint8Array): string {
  const rows: string[] = [];
  for (let start = 0; start < bytes.length; start += bytesPerRow) {
    const row = [...bytes.subarray(start, start + bytesPerRow)];
    const codes = row.map((byte) => byte.toString(16).padStart(2, "0")).join(" ");
    const letters = row.map((byte) =>
      byte >= 0x20 && byte < 0x7f ? String.fromCharCode(byte) : "·",
    );
    const offset = start.toString(16).padStart(6, "0");
    rows.push(`${offset}  ${codes.padEnd(bytesPerRow * 3 - 1)}  ${letters.join("")}`);
  }
  return rows.join("\n");
}

/**
 * Recognizes only a map or an array, because almost any few bytes are some other MessagePack value.
 */
function looksPacked(json: string | null): json is string {
  return json !== null && /^[[{]/.test(json);
}

/** Returns the start of the payload on one line, or "bytes" if it does not look like text. */
export function preview(bytes: Uint8Array): string {
  const isBinary = bytes.length <= maxUnpackedPreviewBytes && textIn(bytes) === null;
  const unpacked = isBinary ? messagePackAsJson(bytes) : null;
  if (looksPacked(unpacked)) {
    return visible(unpacked.slice(0, previewBytes));
  }
  const start = bytes.subarray(0, previewBytes);
  const text = new TextDecoder().decode(start, { stream: bytes.length > previewBytes });
  const strange = text.match(/(?!\s)[\p{Cc}\ufffd]/gu)?.length ?? 0;
  return strange > text.length / 10 ? "bytes" : visible(text.replace(/\s+/g, " "));
}

export interface PayloadProps {
  readonly bytes: Uint8Array;
  /** The bytes are only the start of the payload. */
  readonly isTruncated: boolean;
}

export function Payload({ bytes, isTruncated }: PayloadProps): JSX.Element {
  const [dumped, setDumped] = useState(firstDumpBytes);
  const text = textIn(bytes, isTruncated);
  const json = jsonIn(text);
  const unpacked = useMemo(() => messagePackAsJson(bytes), [bytes]);
  const binary = looksPacked(unpacked) ? "msgpack" : "bytes";
  const natural: Format = json === null ? (text === null ? binary : "text") : "json";
  const [chosen, setChosen] = useState<Format | null>(null);
  const format = chosen ?? natural;
  const shown = {
    json: json ?? "The payload is not valid JSON.",
    text: text ?? "The payload is not valid text.",
    msgpack: unpacked === null ? "The payload is not valid MessagePack." : indented(unpacked),
    bytes: "",
  };
  return (
    <div>
      <fieldset class="formats">
        <legend>Shown as</legend>
        {formats.map((one) => (
          <button
            key={one}
            type="button"
            aria-pressed={one === format}
            onClick={() => setChosen(one)}
          >
            {one}
          </button>
        ))}
      </fieldset>
      <pre dir="auto">
        {format === "bytes" ? hexDump(bytes.subarray(0, dumped)) : visible(shown[format])}
      </pre>
      {format === "bytes" && bytes.length > dumped ? (
        <button type="button" onClick={() => setDumped(2 * dumped)}>
          The dump ends after {count(dumped)} bytes: show more
        </button>
      ) : null}
    </div>
  );
}
