// Reads a system request's options from its JSON body, with the error messages of Go's decoder. Keys are case-insensitive.

import { utf8Text } from "../base/bytes.ts";
import { type JsonValue, parseJsonText, syntaxErrorText } from "../formats/exact-json.ts";
import {
  DecodeState,
  flag,
  integerKind,
  type Kind,
  listOf,
  plainText,
  sequence,
} from "../formats/json-kinds.ts";

export class OptionReader {
  readonly #type: string;
  /** The body's members in text order. */
  readonly #members: readonly (readonly [string, JsonValue])[] = [];
  #error: string | null = null;
  /** The index of the member that `#error` is about. */
  #errorIndex = Number.POSITIVE_INFINITY;

  /** `type` is the Go type name used in error messages. An empty body has no options. */
  constructor(type: string, body: Uint8Array) {
    this.#type = `server.${type}`;
    const { values, error } = parseJsonText(body.length === 0 ? "{}" : utf8Text(body));
    const [value = null] = values;
    if (error !== null) {
      this.#error = syntaxErrorText(error);
    } else if (value instanceof Map) {
      this.#members = [...value];
    } else if (value !== null) {
      const state = new DecodeState(this.#type, false);
      state.refuseType(value, this.#type);
      this.#error = state.error;
    }
  }

  /** The first error in text order among the options that were read, or null. */
  get error(): string | null {
    return this.#error;
  }

  text(key: string, typeName = "string"): string {
    return this.#read(key, { ...plainText, typeName });
  }

  flag(key: string): boolean {
    return this.#read(key, flag);
  }

  integer(key: string, typeName = "int"): number {
    return this.#read(key, integerKind(typeName));
  }

  unsigned(key: string): number {
    return this.#read(key, sequence);
  }

  texts(key: string): readonly string[] {
    return this.#read(key, listOf(plainText));
  }

  #read<T>(key: string, kind: Kind<T>): T {
    let option = kind.zero;
    for (const [index, [name, value]] of this.#members.entries()) {
      if (value !== null && name.toLowerCase() === key) {
        const state = new DecodeState(this.#type, false);
        option = state.inside(name, false, () => kind.read(value, state));
        if (state.error !== null && index < this.#errorIndex) {
          this.#error = state.error;
          this.#errorIndex = index;
        }
      }
    }
    return option;
  }
}
