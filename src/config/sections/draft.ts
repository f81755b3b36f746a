// Options while they are being read, and the form of a table of keys. What no key says keeps its default.

import type { Gradual } from "../../base/gradual.ts";
import {
  type AccountOptions,
  defaultOptions,
  type ListenOptions,
  type Options,
} from "../options/options.ts";
import type { ConfigNode } from "../syntax/tree.ts";
import type { Diagnostics } from "./diagnostics.ts";

export type Draft = { -readonly [Key in keyof Options]: Options[Key] } & {
  readonly accounts: AccountOptions[];
  /** Names and nkeys of all users read so far, of accounts and of the authorization. */
  readonly userNames: Set<string>;
  /** Empty: where clients connect. */
  httpHost: string;
  /** As written: 0 is none, -1 any. */
  httpPort: number;
  httpsPort: number;
  /** What is found at the accounts block as a whole is reported here. */
  accountsNode: ConfigNode | null;
  /** The same of the operators. */
  operatorsNode: ConfigNode | null;
};

/** Takes one key's value into the draft. `key` is as it was written. */
export type KeyReader = (
  node: ConfigNode,
  draft: Draft,
  diagnostics: Diagnostics,
  key: string,
) => void;

/** The same of a key that may hold very much. */
export type LongKeyReader = (
  node: ConfigNode,
  draft: Draft,
  diagnostics: Diagnostics,
) => Gradual<void>;

/** By lower-case key. */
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

/** The draft as Options; the draft's own fields end here. */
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

/** The same reader under several names. */
export function named(names: readonly string[], reader: KeyReader): KeyTable {
  return Object.fromEntries(names.map((name) => [name, reader]));
}
