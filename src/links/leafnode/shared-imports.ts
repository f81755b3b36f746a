// Negotiates which imports both ends of a leaf node link define between two linked accounts. Both
// ends would apply such an import, and each message would arrive twice.
//
//   IMPORT+ <key>     IMPORT- <key>
//
// The dialling side offers its imports, because only it knows that the exporting account is linked
// too. The accepting side repeats the offers that it also defines. Only Midge servers that announce
// `midge_imports` are sent these lines.

import { utf8Length } from "../../base/text.ts";

/**
 * The total length of the keys that one side offers or remembers. Further imports are not shared.
 */
const maxKeyBytes = 1024 * 1024;
const maxKeyLength = 16 * 1024;
const verbLength = "IMPORT+ ".length;

export function isImportLine(line: string): boolean {
  return line.startsWith("IMPORT+ ") || line.startsWith("IMPORT- ");
}

export class SharedImports {
  readonly #send: (line: string) => void;
  readonly #received: Set<string> = new Set();
  #receivedBytes = 0;
  #offered: ReadonlySet<string> = new Set();

  constructor(send: (line: string) => void) {
    this.#send = send;
  }

  isShared(key: string): boolean {
    return this.#offered.has(key) && this.#received.has(key);
  }

  wasReceived(key: string): boolean {
    return this.#received.has(key);
  }

  /** Replaces this side's offers, and sends the difference. */
  offer(keys: readonly string[]): void {
    const offered = new Set<string>();
    let bytes = 0;
    for (const key of keys.filter(({ length }) => length <= maxKeyLength)) {
      bytes += utf8Length(key);
      if (bytes <= maxKeyBytes) {
        offered.add(key);
      }
    }
    for (const key of this.#offered.difference(offered)) {
      this.#send(`IMPORT- ${key}`);
    }
    for (const key of offered.difference(this.#offered)) {
      this.#send(`IMPORT+ ${key}`);
    }
    this.#offered = offered;
  }

  /** Takes a line for which `isImportLine` is true. */
  receive(line: string): void {
    const key = line.slice(verbLength);
    if (line.startsWith("IMPORT-")) {
      this.#receivedBytes -= this.#received.delete(key) ? utf8Length(key) : 0;
    } else if (!this.#received.has(key) && this.#receivedBytes + utf8Length(key) <= maxKeyBytes) {
      this.#received.add(key);
      this.#receivedBytes += utf8Length(key);
    }
  }
}
