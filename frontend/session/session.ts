// Tracks the logged-in user and sends requests on that user's behalf. The session token lasts as
// long as the tab, and only this page sends it, so other sites cannot use it.

import { useEffect, useState } from "preact/hooks";
import { errorMessage, HttpError, noReply, post, read } from "../api/http.ts";
import { explained, type Recipient } from "../api/plain-errors.ts";

export interface Session {
  readonly account: string;
  readonly isSystem: boolean;
  readonly user: string;
}

type Login = Session & { readonly session: string };

const storageName = "midge-session";
/** The server of `midge dev` sets this if it needs no credentials. */
const logsInAutomatically: boolean = "automaticLogin" in document.documentElement.dataset;
const unauthorized = 401;
const changed: EventTarget = new EventTarget();
/** The stored text is "null" after a logout, so that a reload does not log in again. */
const stored: string | null = sessionStorage.getItem(storageName);
let login = JSON.parse(stored ?? "null") as Login | null;
/** Outlasts the renewal of an automatic login, so that the pages keep their state. */
let current: Session | null = login;
let renewal: Promise<void> | null = null;

function storeSession(next: Login | null, shown: Session | null = next): void {
  [login, current] = [next, shown];
  if (next === null) {
    sessionStorage.removeItem(storageName);
  } else {
    sessionStorage.setItem(storageName, JSON.stringify(next));
  }
  changed.dispatchEvent(new Event("change"));
}

export function useSession(): Session | null {
  const [session, setSession] = useState(current);
  useEffect(() => {
    const onChange = (): void => setSession(current);
    changed.addEventListener("change", onChange);
    onChange();
    return () => changed.removeEventListener("change", onChange);
  }, []);
  return session;
}

/**
 * Returns the account to which the login narrows the view, or "" for a visitor and for a user of
 * the system account.
 */
export function useOnlyAccount(): string {
  const session = useSession();
  return session === null || session.isSystem ? "" : session.account;
}

type Fields = Readonly<Record<string, string>>;

async function newLogin(user: string, fieldsFor: (nonce: string) => Fields): Promise<Login> {
  const { nonce, ...begun } = await post<{ login: string; nonce: string }>("dashboard/login", {});
  return { ...(await post<Login>("dashboard/login", { ...begun, ...fieldsFor(nonce) })), user };
}

/** Logs in. `fieldsFor` receives the nonce for an nkey to sign. Rejects with the server's error. */
export async function logIn(user: string, fieldsFor: (nonce: string) => Fields): Promise<void> {
  storeSession(await newLogin(user, fieldsFor));
}

function isUnauthorized(failure: unknown): boolean {
  return failure instanceof HttpError && failure.status === unauthorized;
}

/** Replaces a session that has ended, for example in a restart. Rejects if that may work later. */
async function renew(ended: Login | null): Promise<void> {
  const next = await newLogin("", () => ({})).catch((failure: unknown) =>
    isUnauthorized(failure) ? null : Promise.reject(new HttpError(noReply, errorMessage(failure))),
  );
  if (login === ended) {
    storeSession(next, next?.account === current?.account ? current : next);
  }
}

if (logsInAutomatically && stored === null) {
  // After a failure, the user gets the login form, which shows the reason.
  renew(null).catch(() => undefined);
}

export async function logOut(): Promise<void> {
  const session = login?.session ?? "";
  storeSession(null);
  sessionStorage.setItem(storageName, "null");
  changed.dispatchEvent(new Event("logout"));
  await post("dashboard/logout", {}, session);
}

/** Calls back when the user logs out, but not when a session ends by itself. */
export function onLogout(listener: () => void): void {
  changed.addEventListener("logout", listener);
}

/** A session that has ended is cleared, or renewed. The server has not executed that call. */
async function inSession<T>(call: (session: string) => Promise<T>): Promise<T> {
  const [used, viewer] = [login, current];
  try {
    return await call(used?.session ?? "");
  } catch (failure) {
    if (used === null || !isUnauthorized(failure)) {
      throw failure;
    }
    if (used === login && logsInAutomatically) {
      renewal ??= renew(used).finally(() => {
        renewal = null;
      });
      await renewal;
    } else if (used === login) {
      storeSession(null);
    }
    if (login === null || current !== viewer) {
      throw failure;
    }
    return call(login.session);
  }
}

const jetStream: Recipient = { kind: "jetstream" };

/** Sends a request as the logged-in user. */
export function asUser<T>(
  name: string,
  body: object,
  recipient: Recipient = jetStream,
): Promise<T> {
  return inSession((session) => post<T>(`dashboard/${name}`, body, session)).catch(
    (failure: unknown) => Promise.reject(explained(failure, recipient)),
  );
}

/**
 * Reads an endpoint. The dashboard's own endpoints narrow their responses to the account of the
 * logged-in user.
 */
export function readAsViewer<T>(path: string): Promise<T> {
  return inSession((session) => read<T>(path, session));
}

export interface Reply {
  readonly status: number;
  readonly headers: readonly (readonly [string, string])[];
  /** In base64. */
  readonly data: string;
}

export function textOf(data: string): string {
  return new TextDecoder().decode(fromBase64(data));
}

export function fromBase64(data: string): Uint8Array {
  // `Uint8Array.from` with a callback is many times slower, which matters for downloads.
  const characters = atob(data);
  const bytes = new Uint8Array(characters.length);
  for (let at = 0; at < bytes.length; at += 1) {
    bytes[at] = characters.charCodeAt(at);
  }
  return bytes;
}

export function toBase64(data: Uint8Array | string): string {
  let characters = "";
  for (const byte of typeof data === "string" ? new TextEncoder().encode(data) : data) {
    characters += String.fromCharCode(byte);
  }
  return btoa(characters);
}

/** Lines of the form "Name: value". A name may occur several times. */
export type Headers = readonly string[];

/** Splits headers that are written one per line. Throws if a line has no name. */
export function headersOf(text: string): Headers {
  const lines = text.split("\n").filter((line) => line.trim() !== "");
  if (lines.some((line) => !/^\s*[^\s:]+\s*:/.test(line))) {
    throw new Error("Write each header as Name: value. A name cannot contain spaces.");
  }
  return lines;
}

interface SendOptions {
  readonly headers?: Headers;
  readonly reply?: boolean;
  /** Waits for a stream's acknowledgement, and ignores the replies of other subscribers. */
  readonly ack?: boolean;
  /** Collects the replies that arrive within a second, instead of only the first. */
  readonly all?: boolean;
}

interface Exchange {
  readonly answers: readonly Reply[];
  /** The latency of a request, as the server measured it. */
  readonly millis?: number;
}

/** Like `send`, but returns every reply and the latency. */
export function exchange(
  subject: string,
  data: Uint8Array | string,
  options: SendOptions,
): Promise<Exchange> {
  return asUser(
    "request",
    { subject, data: toBase64(data), reply: false, ...options },
    subject.startsWith("$JS.") ? jetStream : { kind: options.ack ? "stream" : "client", subject },
  );
}

/** Publishes a message. With the option `reply`, it is a request, and the result is its reply. */
export async function send(
  subject: string,
  data: Uint8Array | string,
  options: SendOptions = {},
): Promise<Reply | undefined> {
  return (await exchange(subject, data, options)).answers[0];
}

/** Sends a request whose reply is JSON. Rejects if the reply contains an error. */
export async function request<T>(
  subject: string,
  data: Uint8Array | string = "",
  { parse = JSON.parse, ...options }: SendOptions & { parse?(text: string): unknown } = {},
): Promise<T> {
  const reply = parse(textOf((await send(subject, data, { ...options, reply: true }))?.data ?? ""));
  const { error } = reply as { readonly error?: { readonly description: string } };
  if (error !== undefined) {
    throw explained(new Error(error.description), jetStream);
  }
  return reply as T;
}

export interface PublishAck {
  readonly stream: string;
  readonly seq: number;
  readonly duplicate?: boolean;
}

/** Publishes a message, and resolves when a stream has stored it. */
export function store(
  subject: string,
  data: Uint8Array | string,
  headers: Headers = [],
): Promise<PublishAck> {
  return request(subject, data, { headers, ack: true });
}

/** Like `request`, for the JetStream API. */
export function api<T>(operation: string, body?: object): Promise<T> {
  return request<T>(`$JS.API.${operation}`, body === undefined ? "" : JSON.stringify(body));
}
