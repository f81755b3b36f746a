// Tracks dashboard sessions, each identified by a secret that only its browser page knows. Limits
// the number of sessions, their idle time and the rate of login attempts.

import { accepted, type Result, refused } from "../../base/result.ts";
import { utf8Bytes } from "../../base/text.ts";
import { Timer } from "../../base/timer.ts";
import { ClientConnection, type ClientDeps, type Joined } from "../../client/client-connection.ts";
import type { JsonObject } from "../../formats/json-fields.ts";
import type { Crypto } from "../../ports/crypto.ts";
import type { Pipe, Socket, SocketHandlers } from "../../ports/network.ts";
import { violation } from "../../protocol/violation.ts";

const maxSessions = 64;
/**
 * Limits on logins that were started but have not sent credentials yet: in total, and per address.
 */
const maxPendingLogins = 32;
const maxPendingLoginsPerAddress = 8;
const begunMillis = 10_000;
const idleMillis = 900_000;
const secretBytes = 32;
/** Failed logins allowed per address per minute. */
const maxFailures = 10;
const failureMillis = 60_000;
export const tooManyLogins = "too many login attempts: try again in a minute";

interface SessionEntry {
  readonly client: ClientConnection;
  readonly address: string;
  /** Closes the client when the login or session times out. */
  readonly timer: Disposable;
}

export interface PendingLogin {
  readonly login: string;
  /** The nonce that an nkey signs; "" if the server sent none. */
  readonly nonce: string;
}

export interface Credentials {
  readonly login: string;
  /** Fields of CONNECT. */
  readonly fields: JsonObject;
  /** The prefix of the inbox on which replies are received. */
  readonly inboxPrefix: string;
  /** The server must not accept this login as anonymous. */
  readonly requiresSecret: boolean;
}

export interface LoggedIn extends Joined {
  readonly session: string;
}

export interface SessionsDeps extends ClientDeps {
  /** Opens a client session. It is refused anonymous logins while `requiresSecret` returns true. */
  readonly accept: (socket: Socket, requiresSecret: () => boolean) => SocketHandlers;
  readonly openPipe: (pipe: Pipe) => Socket;
  readonly crypto: Pick<Crypto, "sha256">;
}

export class Sessions implements Disposable {
  readonly #deps: SessionsDeps;
  /** Keyed by the digest of the secret, so that lookup timing reveals nothing about it. */
  readonly #sessions: Map<string, SessionEntry> = new Map();
  readonly #begun: Map<string, SessionEntry> = new Map();
  readonly #failures: Map<string, number> = new Map();
  /**
   * The addresses of the logins whose credentials are being checked. Each counts as a failure until
   * it succeeds.
   */
  readonly #checking: Map<ClientConnection, string> = new Map();
  /** The clients that may log in without a secret. */
  readonly #anonymous: WeakSet<ClientConnection> = new WeakSet();
  readonly #users: WeakMap<ClientConnection, Joined> = new WeakMap();
  readonly #forgetting = new Timer();

  constructor(deps: SessionsDeps) {
    this.#deps = deps;
  }

  /** Opens a connection that waits for credentials. */
  async begin(address: string): Promise<Result<PendingLogin, string>> {
    const ofOne = [...this.#begun.values()].filter((entry) => entry.address === address).length;
    const isFull = this.#begun.size >= maxPendingLogins || this.#isAtLimit;
    if (isFull || ofOne >= maxPendingLoginsPerAddress || !this.#mayTry(address)) {
      return refused(tooManyLogins);
    }
    const login = this.#newSecret();
    const client = this.#connect(address);
    this.#keep(this.#begun, login, { client, address }, begunMillis);
    return accepted({ login, nonce: await client.nonce() });
  }

  async finish({
    login,
    fields,
    inboxPrefix,
    requiresSecret,
  }: Credentials): Promise<Result<LoggedIn, string>> {
    const begun = this.#take(this.#begun, login);
    if (begun === null) {
      return refused("the login timed out: try again");
    }
    const { client, address } = begun;
    if (this.#isAtLimit || !this.#mayTry(address)) {
      client.close();
      return refused(tooManyLogins);
    }
    this.#checking.set(client, address);
    if (!requiresSecret) {
      this.#anonymous.add(client);
    }
    const joined = await client.join(
      { ...fields, name: "dashboard", lang: "browser" },
      inboxPrefix,
    );
    this.#checking.delete(client);
    if (!joined.ok) {
      if (joined.refusal !== violation.loginUnavailable.text) {
        this.#noteFailure(address);
      }
      client.close();
      return joined;
    }
    const session = this.#newSecret();
    this.#users.set(client, joined.value);
    this.#keep(this.#sessions, session, begun, idleMillis);
    return accepted({ session, ...joined.value });
  }

  /**
   * Returns null if the session does not exist or has ended. Otherwise restarts its idle timeout.
   */
  find(session: string): ClientConnection | null {
    const entry = this.#take(this.#sessions, session);
    if (entry === null || entry.client.isClosed) {
      return null;
    }
    this.#keep(this.#sessions, session, entry, idleMillis);
    return entry.client;
  }

  /**
   * Returns null if the session does not exist or has ended. Pages poll with this, so it does not
   * restart the idle timeout.
   */
  userOf(session: string): Joined | null {
    const client = this.#sessions.get(this.#digest(session))?.client;
    return client === undefined || client.isClosed ? null : (this.#users.get(client) ?? null);
  }

  end(session: string): void {
    this.#take(this.#sessions, session)?.client.close();
  }

  [Symbol.dispose](): void {
    for (const { client } of [...this.#begun.values(), ...this.#sessions.values()]) {
      client.close();
    }
    this.#forgetting.close();
  }

  #connect(address: string): ClientConnection {
    const { openPipe, accept } = this.#deps;
    let client: ClientConnection | null = null;
    const requiresSecret = (): boolean => client === null || !this.#anonymous.has(client);
    client = new ClientConnection(
      this.#deps,
      (handlers) => {
        const socket = openPipe({
          accept: (serverEnd) => accept(serverEnd, requiresSecret),
          dial: () => ({ ...handlers, drain: () => undefined }),
          address,
          // The client limits its pending requests and the messages of each subscription, so the
          // pipe needs no separate limit.
          capacity: Number.POSITIVE_INFINITY,
        });
        return { send: (bytes) => socket.write(bytes, 0, bytes.length), end: () => socket.end() };
      },
      () => {
        if (client) {
          this.#forget(client);
        }
      },
    );
    return client;
  }

  #keep(
    among: Map<string, SessionEntry>,
    secret: string,
    { client, address }: Omit<SessionEntry, "timer">,
    millis: number,
  ): void {
    const timer = this.#deps.timers.after(millis, () => client.close());
    among.set(this.#digest(secret), { client, address, timer });
  }

  #take(among: Map<string, SessionEntry>, secret: string): SessionEntry | null {
    const key = this.#digest(secret);
    const entry = among.get(key);
    entry?.timer[Symbol.dispose]();
    among.delete(key);
    return entry ?? null;
  }

  /** Removes a closed client, whichever side closed it. */
  #forget(client: ClientConnection): void {
    for (const among of [this.#begun, this.#sessions]) {
      for (const [key, entry] of among) {
        if (entry.client === client) {
          entry.timer[Symbol.dispose]();
          among.delete(key);
        }
      }
    }
  }

  #newSecret(): string {
    return this.#deps.random.bytes(secretBytes).toBase64({ alphabet: "base64url" });
  }

  #digest(secret: string): string {
    return this.#deps.crypto.sha256(utf8Bytes(secret)).toHex();
  }

  #mayTry(address: string): boolean {
    const checking = [...this.#checking.values()].filter((from) => from === address).length;
    return (this.#failures.get(address) ?? 0) + checking < maxFailures;
  }

  get #isAtLimit(): boolean {
    return this.#sessions.size + this.#checking.size >= maxSessions;
  }

  #noteFailure(address: string): void {
    this.#failures.set(address, (this.#failures.get(address) ?? 0) + 1);
    this.#forgetting.ensure(this.#deps.timers, failureMillis, () => this.#failures.clear());
  }
}
