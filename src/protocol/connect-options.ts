// Decodes a client's CONNECT options and performs the checks that do not depend on users or
// accounts.

import { accepted, type Result, refused } from "../base/result.ts";
import { Fields, isJsonObject, type JsonObject, parseJson } from "../formats/json-fields.ts";
import { type ClosingViolation, violation } from "./violation.ts";

/** Strings are "" and numbers 0 when not given. */
export interface ConnectOptions {
  readonly echo: boolean;
  readonly verbose: boolean;
  readonly pedantic: boolean;
  readonly tlsRequired: boolean;
  readonly nkey: string;
  readonly jwt: string;
  readonly signature: string;
  readonly token: string;
  readonly user: string;
  readonly password: string;
  readonly name: string;
  readonly lang: string;
  readonly version: string;
  /** 0, or 1 for clients that accept asynchronous INFO messages. */
  readonly protocol: number;
  readonly account: string;
  readonly isNewAccount: boolean;
  readonly headers: boolean;
  readonly noResponders: boolean;
  readonly remoteAccount: string;
  readonly proxySignature: string;
}

/** The options in effect before CONNECT, and the defaults for fields that CONNECT omits. */
export const connectDefaults: ConnectOptions = {
  echo: true,
  verbose: true,
  pedantic: true,
  tlsRequired: false,
  nkey: "",
  jwt: "",
  signature: "",
  token: "",
  user: "",
  password: "",
  name: "",
  lang: "",
  version: "",
  protocol: 0,
  account: "",
  isNewAccount: false,
  headers: false,
  noResponders: false,
  remoteAccount: "",
  proxySignature: "",
};

/** The lowest client protocol version that accepts asynchronous INFO messages. */
export const protocolWithInfo = 1;

const decoder: TextDecoder = new TextDecoder("utf-8", { ignoreBOM: true });

/**
 * Decodes the JSON of a CONNECT. A repeated CONNECT changes only the fields it contains, so the
 * rest come from `previous`. The refusal is for the log, not the client, and never quotes the
 * input, which may contain secrets.
 */
export function decodeConnect(
  json: Uint8Array,
  previous: ConnectOptions = connectDefaults,
): Result<ConnectOptions, string> {
  const parsed = parse(decoder.decode(json));
  if (!parsed.ok) {
    return parsed;
  }
  if (parsed.value === null) {
    return accepted(previous);
  }
  if (!isJsonObject(parsed.value)) {
    return refused("invalid CONNECT: not a JSON object");
  }
  return decodeFields(parsed.value, previous);
}

/**
 * Returns the first violation that makes a CONNECT invalid even for an authenticated client, or
 * null.
 */
export function connectError(
  options: ConnectOptions,
  serverHasHeaders: boolean,
): ClosingViolation | null {
  if (options.isNewAccount || options.account !== "") {
    return violation.authorization;
  }
  if (options.protocol < 0 || options.protocol > protocolWithInfo) {
    return violation.invalidClientProtocol;
  }
  if (options.noResponders && !(options.headers && serverHasHeaders)) {
    return violation.noRespondersRequiresHeaders;
  }
  return null;
}

/**
 * Returns whether a CONNECT has credentials. A repeated CONNECT can change the client's identity
 * only if it does.
 */
export function namesCredentials(options: ConnectOptions): boolean {
  const { user, password, token, nkey, jwt, signature } = options;
  return [user, password, token, nkey, jwt, signature].some((text) => text !== "");
}

export function withoutSecrets(options: ConnectOptions): ConnectOptions {
  return {
    ...options,
    user: "",
    password: "",
    token: "",
    nkey: "",
    jwt: "",
    signature: "",
    proxySignature: "",
  };
}

/** Labels the client for log lines as "v1.2:lang:name", omitting the parts that it did not send. */
export function clientLabel(options: ConnectOptions): string {
  const version = options.version === "" ? "" : `v${options.version}`;
  return [version, options.lang, options.name].filter((part) => part !== "").join(":");
}

function parse(text: string): Result<unknown, string> {
  const parsed = parseJson(text);
  return parsed.ok ? parsed : refused("invalid CONNECT: not valid JSON");
}

function decodeFields(
  object: JsonObject,
  previous: ConnectOptions,
): Result<ConnectOptions, string> {
  const fields = new Fields(object);
  const text = (name: string, before: string): string => fields.string(name, before).toWellFormed();
  const options: ConnectOptions = {
    echo: fields.boolean("echo", previous.echo),
    verbose: fields.boolean("verbose", previous.verbose),
    pedantic: fields.boolean("pedantic", previous.pedantic),
    tlsRequired: fields.boolean("tls_required", previous.tlsRequired),
    nkey: text("nkey", previous.nkey),
    jwt: text("jwt", previous.jwt),
    signature: text("sig", previous.signature),
    token: text("auth_token", previous.token),
    user: text("user", previous.user),
    password: text("pass", previous.password),
    name: text("name", previous.name),
    lang: text("lang", previous.lang),
    version: text("version", previous.version),
    protocol: fields.integer("protocol", previous.protocol),
    account: text("account", previous.account),
    isNewAccount: fields.boolean("new_account", previous.isNewAccount),
    headers: fields.boolean("headers", previous.headers),
    noResponders: fields.boolean("no_responders", previous.noResponders),
    remoteAccount: text("remote_account", previous.remoteAccount),
    proxySignature: text("proxy_sig", previous.proxySignature),
  };
  const problem = fields.problem ?? subjectListsProblem(fields);
  return problem === null ? accepted(options) : refused(`invalid CONNECT: ${problem}`);
}

/**
 * Checks the import and export subject lists that routes and leaf nodes send. From a client they
 * are ignored but must be well formed.
 */
function subjectListsProblem(fields: Fields): string | null {
  for (const name of ["import", "export"]) {
    const lists = fields.object(name);
    if (lists !== null) {
      const inner = new Fields(lists);
      inner.strings("allow");
      inner.strings("deny");
      if (inner.problem !== null) {
        return inner.problem;
      }
    }
  }
  return fields.problem;
}
