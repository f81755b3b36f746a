// Reads and parses the request line and headers of a WebSocket upgrade request.

import { trim } from "../base/trim.ts";
import { targetOf } from "./request-target.ts";

/** The same limit as in nats-server. */
const maxHeadBytes = 1024 * 1024;
const headEnd = "\r\n\r\n";

export interface UpgradeHead {
  readonly method: string;
  readonly path: string;
  /** Keyed by lower-case name. Repeated headers are joined into one value. */
  readonly headers: ReadonlyMap<string, string>;
  /** The bytes received after the headers. */
  readonly rest: Uint8Array;
}

const requestLine = /^([!#$%&'*+.^_`|~\w-]+) (\S+) HTTP\/1\.[01]$/;
const headerLine = /^([!#$%&'*+.^_`|~\w-]+):(.*)$/;

export class HeadReader {
  readonly #chunks: Uint8Array[] = [];
  #length = 0;
  /** The last characters received, because the blank line that ends the headers may span chunks. */
  #tail = "";

  /** Returns the parsed head, null if more data is needed, or an HTTP error status. */
  take(chunk: Uint8Array): UpgradeHead | number | null {
    const bytes = Buffer.from(chunk.buffer, chunk.byteOffset, chunk.length);
    const text = this.#tail + bytes.toString("latin1");
    const found = text.indexOf(headEnd);
    const end = this.#length - this.#tail.length + found;
    this.#chunks.push(chunk);
    this.#length += chunk.length;
    this.#tail = text.slice(1 - headEnd.length);
    if ((found < 0 ? this.#length : end) > maxHeadBytes) {
      return 431;
    }
    if (found < 0) {
      return null;
    }
    const all = Buffer.concat(this.#chunks);
    return headOf(all.toString("utf8", 0, end), all.subarray(end + headEnd.length)) ?? 400;
  }
}

function headOf(text: string, rest: Uint8Array): UpgradeHead | null {
  const [first = "", ...lines] = text.split("\r\n");
  const [, method, target] = requestLine.exec(first) ?? [];
  if (method === undefined || target === undefined) {
    return null;
  }
  const headers = new Map<string, string>();
  for (const line of lines) {
    const [, name, value] = headerLine.exec(line) ?? [];
    if (name === undefined || value === undefined) {
      return null;
    }
    const key = name.toLowerCase();
    const before = headers.get(key);
    const between = key === "cookie" ? "; " : ", ";
    headers.set(key, (before === undefined ? "" : before + between) + trim(value, " \t"));
  }
  return { method, path: targetOf(target).path, headers, rest };
}
