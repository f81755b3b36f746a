// Reads a system request's options from its JSON body, including the filters that select the
// servers which respond. Keys are case-insensitive, and the error messages are those of Go's
// decoder.

import { utf8Text } from "../base/bytes.ts";
import { type JsonValue, parseJsonText, syntaxErrorText } from "../formats/exact-json.ts";
import {
  DecodeState,
  flag,
  integer,
  integerKind,
  type Kind,
  listOf,
  plainText,
  sequence,
} from "../formats/json-kinds.ts";
import type { ServerIdentity } from "./server-stats.ts";

const textList = listOf(plainText);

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
    if (body.length === 0) {
      return;
    }
    const { values, error } = parseJsonText(utf8Text(body));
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

  text(key: string, typeName?: string): string {
    return this.#read(key, typeName === undefined ? plainText : { ...plainText, typeName });
  }

  flag(key: string): boolean {
    return this.#read(key, flag);
  }

  integer(key: string, typeName?: string): number {
    return this.#read(key, typeName === undefined ? integer : integerKind(typeName));
  }

  unsigned(key: string): number {
    return this.#read(key, sequence);
  }

  texts(key: string): readonly string[] {
    return this.#read(key, textList);
  }

  #read<T>(key: string, kind: Kind<T>): T {
    let option = kind.zero;
    let index = -1;
    for (const [name, value] of this.#members) {
      index++;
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

/**
 * Decides whether a request sent to all servers applies to this one, by its name, host, cluster,
 * tags and domain filters.
 */
export function matchesServerFilter(identity: ServerIdentity, options: OptionReader): boolean {
  const isExact = options.flag("exact_match");
  const fits = (wanted: string, name: string): boolean =>
    wanted === "" || (isExact ? wanted === name : name.includes(wanted));
  const domain = options.text("domain");
  const tags = identity.tags.map((tag) => tag.toLowerCase());
  return (
    fits(options.text("server_name"), identity.name) &&
    fits(options.text("host"), identity.host) &&
    fits(options.text("cluster"), identity.cluster) &&
    options.texts("tags").every((tag) => tags.includes(tag.toLowerCase())) &&
    (domain === "" || domain === identity.domain)
  );
}
