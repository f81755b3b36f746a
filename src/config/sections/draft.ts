// Defines the draft (mutable options under construction) and the decoders of top-level keys. Unset fields keep their defaults.

import type { Gradual } from "../../base/gradual.ts";
import type { ListenOptions } from "../options/listen-options.ts";
import { type AccountOptions, defaultOptions, type Options } from "../options/options.ts";
import type { ConfigNode } from "../syntax/tree.ts";
import type { Diagnostics } from "./diagnostics.ts";

export type Draft = { -readonly [Key in keyof Options]: Options[Key] } & {
  readonly accounts: AccountOptions[];
  /** The names and nkeys of all users decoded so far, from accounts and from the authorization block. */
  readonly userNames: Set<string>;
  /** If empty, the client host is used. */
  httpHost: string;
  /** As written in the file: 0 means no listener, and -1 any free port. */
  httpPort: number;
  httpsPort: number;
  /** The location for errors about the accounts block as a whole. */
  accountsNode: ConfigNode | null;
  /** The location for errors about the operators. */
  operatorsNode: ConfigNode | null;
};

/** Decodes one key's value into the draft. `key` is spelled as in the file. */
export type KeyReader = (
  node: ConfigNode,
  draft: Draft,
  diagnostics: Diagnostics,
  key: string,
) => void;

/** Like `KeyReader`, for a key whose value may be very large and is decoded incrementally. */
export type LongKeyReader = (
  node: ConfigNode,
  draft: Draft,
  diagnostics: Diagnostics,
) => Gradual<void>;

/** Decoders keyed by lower-case name. */
export type KeyTable = Readonly<Record<string, KeyReader>>;

export function newDraft(): Draft {
  return {
    ...defaultOptions,
    accounts: [],
    userNames: new Set(),
    httpHost: "",
    httpPort: 0,
    httpsPort: 0,
    accountsNode: null,
    operatorsNode: null,
  };
}

/** Converts the draft to Options, dropping the fields that only the draft has. */
export function finished(draft: Draft): Options {
  const {
    httpHost,
    httpPort,
    httpsPort,
    accountsNode: _accounts,
    operatorsNode: _operators,
    userNames: _names,
    ...options
  } = draft;
  const host = httpHost === "" ? options.client.host : httpHost;
  const listenOn = (port: number): ListenOptions | null =>
    port === 0 ? null : { host, port: port === -1 ? 0 : port };
  return {
    ...options,
    http: listenOn(httpPort),
    https: listenOn(httpsPort),
    httpFollowsClientHost: httpHost === "",
  };
}

/** Registers one decoder under several names. */
export function named(names: readonly string[], reader: KeyReader): KeyTable {
  return Object.fromEntries(names.map((name) => [name, reader]));
}
