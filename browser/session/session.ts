// Tracks the logged-in user and sends requests on that user's behalf. The session token lasts as long as the tab, and only this
// page sends it, so other sites cannot use it.

import { useEffect, useState } from "preact/hooks";
import { post, Refusal } from "../parts/server.ts";

export interface Session {
  readonly session: string;
  readonly account: string;
  readonly isSystem: boolean;
  readonly user: string;
}

const storageName = "midge-session";
const changed: EventTarget = new EventTarget();
let current: Session | null = kept();

function kept(): Session | null {
  const text = sessionStorage.getItem(storageName);
  return text === null ? null : (JSON.parse(text) as Session);
}

function become(next: Session | null): void {
  current = next;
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
    return () => changed.removeEventListener("change", onChange);
  }, []);
  return session;
}

type Fields = Readonly<Record<string, string>>;

/** Logs in. `fieldsFor` receives the nonce for an nkey to sign. Rejects with the server's error. */
export async function logIn(user: string, fieldsFor: (nonce: string) => Fields): Promise<void> {
  const { login, nonce } = await post<{ login: string; nonce: string }>("dashboard/login", {});
  const session = await post<Omit<Session, "user">>("dashboard/login", {
    login,
    ...fieldsFor(nonce),
  });
  become({ ...session, user });
}

export async function logOut(): Promise<void> {
  const session = current?.session ?? "";
  become(null);
  await post("dashboard/logout", {}, session);
}

/** Sends a request as the logged-in user. If the session has ended, it is cleared. */
export async function asUser<T>(name: string, body: object): Promise<T> {
  try {
    return await post<T>(`dashboard/${name}`, body, current?.session ?? "");
  } catch (failure) {
    if (failure instanceof Refusal && failure.status === 401) {
      become(null);
    }
    throw plain(failure);
  }
}

/** Rewords the protocol's permissions violation for display. */
function plain(failure: unknown): unknown {
  const subject = /^Permissions Violation for Publish to "(.*)"$/s.exec(wordsOf(failure))?.[1];
  return subject === undefined ? failure : new Error(`This user may not publish to ${subject}.`);
}

export interface Answer {
  readonly status: number;
  readonly headers: readonly (readonly [string, string])[];
  /** In base64. */
  readonly data: string;
}

export function textOf(data: string): string {
  return new TextDecoder().decode(bytesOf(data));
}

export function bytesOf(data: string): Uint8Array {
  return Uint8Array.from(atob(data), (character) => character.charCodeAt(0));
}

export function dataOf(text: string): string {
  let characters = "";
  for (const byte of new TextEncoder().encode(text)) {
    characters += String.fromCharCode(byte);
  }
  return btoa(characters);
}

interface RequestOptions {
  readonly headers?: Readonly<Record<string, string>>;
}

/** Sends a NATS request and parses the response as JSON. Rejects if the response contains an error. */
export async function request<T>(
  subject: string,
  text = "",
  options: RequestOptions = {},
): Promise<T> {
  const body = { subject, data: dataOf(text), ...options };
  const { answers } = await asUser<{ answers: readonly Answer[] }>("request", body);
  const answer = JSON.parse(textOf(answers[0]?.data ?? "")) as T & {
    readonly error?: { readonly description: string };
  };
  if (answer.error !== undefined) {
    throw new Error(answer.error.description);
  }
  return answer;
}

/** Like `request`, for the JetStream API. */
export function api<T>(what: string, body?: object): Promise<T> {
  return request<T>(`$JS.API.${what}`, body === undefined ? "" : JSON.stringify(body));
}

export function wordsOf(failure: unknown): string {
  return failure instanceof Error ? failure.message : String(failure);
}
