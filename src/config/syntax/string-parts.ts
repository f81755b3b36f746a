// Assembles a string from text and escaped bytes. Consecutive escaped bytes may form one UTF-8 character.

import { pushAll } from "../../base/lists.ts";

const encoder: TextEncoder = new TextEncoder();
const decoder: TextDecoder = new TextDecoder("utf-8", { ignoreBOM: true });

export class StringParts {
  readonly #pieces: (string | number)[] = [];
  #hasWideBytes = false;

  add(text: string): void {
    this.#pieces.push(text);
  }

  addByte(byte: number): void {
    this.#hasWideBytes ||= byte > 0x7f;
    this.#pieces.push(byte > 0x7f ? byte : String.fromCharCode(byte));
  }

  text(): string {
    if (!this.#hasWideBytes) {
      return this.#pieces.join("");
    }
    const bytes: number[] = [];
    for (const piece of this.#pieces) {
      if (typeof piece === "number") {
        bytes.push(piece);
      } else {
        pushAll(bytes, encoder.encode(piece));
      }
    }
    return decoder.decode(Uint8Array.from(bytes));
  }
}
