// Builds the Nats-Request-Info header, which identifies a requester to a service in another
// account. Header blocks are cached per connection, so that a request needs no JSON encoding. The
// caller decides how much is disclosed.

import type { Identity } from "../../auth/identity.ts";
import { utf8Bytes } from "../../base/text.ts";
import { goJson, omitEmpty } from "../../formats/go-json.ts";
import { goTime } from "../../formats/go-time.ts";
import { isJsonObject, parseJsonObject } from "../../formats/json-fields.ts";
import { withOnlyHeader } from "../../protocol/headers.ts";
import type { SlotIndex } from "../../wasm/fabric-handles.ts";

export const requestInfoHeader = "Nats-Request-Info";

/**
 * The details of one connection. Immutable: any change, including that of the round-trip time,
 * creates a new object.
 */
export interface Requester {
  readonly account: string;
  /** 0 until it has been measured. */
  readonly rttNanos: number;
  readonly startNanos: bigint;
  readonly host: string;
  readonly cid: number;
  readonly user: string;
  readonly name: string;
  readonly lang: string;
  readonly version: string;
  /** For example "Client". */
  readonly kind: string;
  /** For example "nats". */
  readonly clientType: string;
  /** The requester's server, if it is not this one. */
  readonly server?: string;
  /** Absent for the server's own requests, and on a link that this server dialled. */
  readonly identity?: Identity | null;
}

/**
 * A client with publish permission, a peer that may only respond there (allow_responses), or this
 * or another server.
 */
export type Publisher = "client" | "answerer" | "server";

/** Looks up the connections that own slots, for account imports. */
export interface Requesters {
  /**
   * Null if the slot does not belong to a client or leaf node. Returns the same object as long as
   * nothing changes.
   */
  requesterOf(slot: SlotIndex): Requester | null;
  /** Classifies the slot (or noSlot) as a publisher on this subject. */
  publisherOf(slot: SlotIndex, subject: string): Publisher;
  /** Requests a measurement of the connection's round-trip time, which is not known yet. */
  wantRtt(slot: SlotIndex): void;
}

/** The cluster name may change while the server runs. */
export interface ServerNames {
  readonly server: string;
  /** "" if the server is not in a cluster. */
  readonly cluster: string;
  /** The other clusters, nearest first. The array is replaced when the list changes. */
  readonly alternates?: readonly string[];
}

/**
 * How much is disclosed about a requester. `service` names the intermediate account in a chain of
 * imports, or is "".
 */
export interface Disclosure {
  readonly isDetailed: boolean;
  readonly namesServer: boolean;
  readonly service: string;
}

/** The fields are in the order that existing tools expect. */
export interface ClientInfo {
  readonly start: string | undefined;
  readonly host: string | undefined;
  readonly id: number | undefined;
  readonly acc: string | undefined;
  readonly svc: string | undefined;
  readonly user: string | undefined;
  readonly name: string | undefined;
  readonly lang: string | undefined;
  readonly ver: string | undefined;
  readonly rtt: number | undefined;
  readonly server: string | undefined;
  readonly cluster: string | undefined;
  /** The other clusters, nearest first. */
  readonly alts?: readonly string[] | undefined;
  readonly jwt?: string | undefined;
  /** The key that signed the user, or else the account. */
  readonly issuer_key?: string | undefined;
  /** The name in the user's JWT. */
  readonly name_tag?: string | undefined;
  readonly tags?: readonly string[] | undefined;
  readonly kind: string | undefined;
  readonly client_type: string | undefined;
  /** The requester's original reply subject, if the service needs it. */
  readonly reply?: string;
}

const textFields: ReadonlySet<string> = new Set(
  "start host acc svc user name lang ver server cluster jwt issuer_key name_tag kind client_type reply".split(
    " ",
  ),
);

/** Fields that this server does not know are passed on unread. */
function hasRightType(name: string, value: unknown): boolean {
  if (name === "alts" || name === "tags") {
    return Array.isArray(value) && value.every((item) => typeof item === "string");
  }
  if (name === "id" || name === "rtt") {
    return Number.isFinite(value);
  }
  return typeof value === "string" || !textFields.has(name);
}

export function isClientInfo(value: unknown): value is ClientInfo {
  if (!isJsonObject(value)) {
    return false;
  }
  for (const name in value) {
    if (!hasRightType(name, value[name])) {
      return false;
    }
  }
  return true;
}

/**
 * Reads the header that another server added. A field of the wrong type is left out rather than the
 * whole header ignored, which would make the request look like one of the account that it was
 * relayed in.
 */
export function readClientInfo(header: string): ClientInfo | null {
  const parsed = parseJsonObject(header);
  const info =
    parsed.ok &&
    Object.fromEntries(
      Object.entries(parsed.value).filter(([name, value]) => hasRightType(name, value)),
    );
  return isClientInfo(info) ? info : null;
}

export function clientInfo(
  requester: Requester,
  { isDetailed, namesServer, service }: Disclosure,
  names: ServerNames,
): ClientInfo {
  const hasServer = isDetailed || namesServer;
  return {
    start: isDetailed ? goTime(requester.startNanos) : undefined,
    host: isDetailed ? omitEmpty(requester.host) : undefined,
    id: isDetailed ? omitEmpty(requester.cid) : undefined,
    acc: requester.account,
    svc: omitEmpty(service),
    user: isDetailed ? omitEmpty(requester.user) : undefined,
    name: isDetailed ? omitEmpty(requester.name) : undefined,
    lang: isDetailed ? omitEmpty(requester.lang) : undefined,
    ver: isDetailed ? omitEmpty(requester.version) : undefined,
    rtt: omitEmpty(requester.rttNanos),
    server: hasServer ? omitEmpty(requester.server ?? names.server) : undefined,
    cluster: hasServer ? omitEmpty(names.cluster) : undefined,
    alts: hasServer ? omitEmpty(names.alternates ?? []) : undefined,
    ...(isDetailed && requester.identity && claimsOf(requester.identity)),
    kind: isDetailed ? requester.kind : undefined,
    client_type: isDetailed ? omitEmpty(requester.clientType) : undefined,
  };
}

/** A bearer token is left out, because the service could log in with it. */
function claimsOf({
  account,
  nkey,
  token,
}: Identity): Pick<ClientInfo, "jwt" | "issuer_key" | "name_tag" | "tags"> {
  if (token === null) {
    return nkey === null ? {} : { issuer_key: account };
  }
  const { user, isBearer } = token;
  return {
    jwt: isBearer ? undefined : user.presentedJwt,
    issuer_key: user.issuer === user.account ? account : user.issuer,
    name_tag: omitEmpty(user.name),
    tags: omitEmpty(user.tags),
  };
}

/** The encoded header for one requester and one disclosure. */
interface Prepared {
  readonly json: string;
  /** `Nats-Request-Info: {...}` and its line end. */
  readonly line: Uint8Array;
  /** A complete header block that contains only this line. */
  readonly block: Uint8Array;
}

interface Known {
  readonly requester: Requester;
  readonly cluster: string;
  readonly alternates: readonly string[] | undefined;
  readonly prepared: Map<Disclosure, Prepared>;
}

const key: Uint8Array = utf8Bytes(`\n${requestInfoHeader}:`);
const versionLineLength = "NATS/1.0\r\n".length;
const emptyLineLength = 2;
const lineFeed = 0x0a;
const carriageReturn = 0x0d;

export class RequestInfo {
  readonly #requesters: Requesters;
  readonly #names: ServerNames;
  /** Cached headers, by slot. */
  readonly #known: Map<SlotIndex, Known> = new Map();

  constructor(requesters: Requesters, names: ServerNames) {
    this.#requesters = requesters;
    this.#names = names;
  }

  /**
   * Returns the header block to send instead of `headers` (empty if there are none), or undefined
   * if the slot has no requester. The cache is keyed by the identity of `disclosure`, so callers
   * should reuse that object. `reply` is included unless it is "".
   */
  headersFor(
    slot: SlotIndex,
    disclosure: Disclosure,
    headers: Uint8Array,
    reply = "",
  ): Uint8Array | undefined {
    const requester = this.#requesters.requesterOf(slot);
    if (requester === null) {
      return undefined;
    }
    if (reply !== "") {
      const info = clientInfo(requester, disclosure, this.#names);
      return withInfo(headers, prepare({ ...info, reply }));
    }
    let known = this.#known.get(slot);
    const { cluster, alternates } = this.#names;
    const isCurrent = known?.cluster === cluster && known.alternates === alternates;
    if (known?.requester !== requester || !isCurrent) {
      known = { requester, cluster, alternates, prepared: new Map() };
      this.#known.set(slot, known);
    }
    let prepared = known.prepared.get(disclosure);
    if (prepared === undefined) {
      prepared = prepare(clientInfo(requester, disclosure, this.#names));
      known.prepared.set(disclosure, prepared);
    }
    return withInfo(headers, prepared);
  }

  /** Like `headersFor`, for a request that came from the server itself or over a link. */
  headersOfAccount(
    account: string,
    kind: string,
    service: string,
    headers: Uint8Array,
  ): Uint8Array {
    const { server, cluster, alternates = [] } = this.#names;
    const info = {
      acc: account,
      svc: omitEmpty(service),
      server,
      cluster: omitEmpty(cluster),
      alts: omitEmpty(alternates),
      kind,
    };
    return withInfo(headers, prepare(info));
  }

  forget(slot: SlotIndex): void {
    this.#known.delete(slot);
  }

  /** Clears the cache, so that it does not retain the disclosures of removed imports. */
  forgetAll(): void {
    this.#known.clear();
  }
}

function prepare(info: Partial<ClientInfo>): Prepared {
  const json = goJson(info);
  const block = utf8Bytes(`NATS/1.0\r\n${requestInfoHeader}: ${json}\r\n\r\n`);
  const line = block.subarray(versionLineLength, block.length - emptyLineLength);
  return { json, line, block };
}

/** Replaces any header of this name that the client sent, because services trust it. */
function withInfo(headers: Uint8Array, { json, line, block }: Prepared): Uint8Array {
  if (headers.length === 0) {
    return block;
  }
  const kept = headers.length - emptyLineLength;
  const isWellFormed = headers[kept] === carriageReturn && headers[kept + 1] === lineFeed;
  if (!isWellFormed || hasInfo(headers)) {
    return withOnlyHeader(headers, requestInfoHeader, json);
  }
  const whole = new Uint8Array(headers.length + line.length);
  whole.set(headers.subarray(0, kept));
  whole.set(line, kept);
  whole[whole.length - 2] = carriageReturn;
  whole[whole.length - 1] = lineFeed;
  return whole;
}

function hasInfo(headers: Uint8Array): boolean {
  for (let at = headers.indexOf(lineFeed); at !== -1; at = headers.indexOf(lineFeed, at + 1)) {
    if (key.every((byte, offset) => headers[at + offset] === byte)) {
      return true;
    }
  }
  return false;
}
