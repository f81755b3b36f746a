// Logs callers in, and keeps their connections. Requests with the same credentials and address
// share a session, so that they cost one login and have one rate limit. An event stream has a
// session of its own.

import { utf8Text } from "../base/bytes.ts";
import { utf8Bytes } from "../base/text.ts";
import { Timer } from "../base/timer.ts";
import { looksLikeJwt } from "../formats/compact-jwt.ts";
import type { Host } from "../ports/host.ts";
import type { WebRequest } from "../ports/http.ts";
import type { Socket, SocketHandlers } from "../ports/network.ts";
import { CallerConnection, type ClientFacts } from "./caller-connection.ts";
import { asFailure, causedBy, HttpFailure, shuttingDown } from "./http-failure.ts";
import { type Attempt, LoginFailures } from "./login-failures.ts";

/** A shared session is closed after it has been unused for one to two of these intervals. */
const idleSweepMillis = 15_000;
const maxRequestsPerSession = 1024;
const maxSessionBufferBytes: number = 64 * 1024 * 1024;
const eventPipeBytes: number = 128 * 1024;
/** A delegated login admits new requests for this long, and is then repeated. */
const maxLoginAgeMillis = 20_000;

export interface Caller {
  /** The value of the Authorization header, or "". */
  readonly authorization: string;
  readonly address: string;
  /** The request names the server by its own address, and has passed no proxy. */
  readonly isDirect: boolean;
}

export interface SessionsDeps {
  readonly host: Host;
  readonly clients: ClientFacts;
  maxSessions(): number;
  accept(socket: Socket, caller: Caller): SocketHandlers;
  /** Whether a bearer value belongs in the `jwt` field of CONNECT. */
  isUserJwt(token: string): boolean;
}

type Credentials = { user?: string; pass?: string; auth_token?: string; jwt?: string };

export class Session {
  readonly connection: CallerConnection;
  /** Rejects with HttpFailure if the login fails. */
  readonly loggedIn: Promise<void>;
  /** Null if the credentials cannot be guessed. */
  readonly attempt: Attempt | null;
  readonly openedMillis: number;
  /** "idle" has had no request since the last sweep. "last" closes when its requests have ended. */
  #state: "used" | "idle" | "last" = "used";
  /** Rejects the reads of request bodies that are in progress. */
  readonly #bodyReads: Set<(failure: HttpFailure) => void> = new Set();
  #interruption: HttpFailure | null = null;
  #requests = 0;
  #bufferedBytes = 0;

  constructor(
    connection: CallerConnection,
    loggedIn: Promise<void>,
    attempt: Attempt | null,
    openedMillis: number,
  ) {
    this.attempt = attempt;
    this.openedMillis = openedMillis;
    this.connection = connection;
    this.loggedIn = loggedIn;
  }

  get hasRequests(): boolean {
    return this.#requests > 0;
  }

  beginRequest(): void {
    if (this.#requests >= maxRequestsPerSession) {
      throw new HttpFailure(429, `more than ${maxRequestsPerSession} concurrent requests`);
    }
    this.#requests += 1;
    if (this.#state === "idle") {
      this.#state = "used";
    }
  }

  /** Resolves with null at the end of the body. */
  readBodyPart(request: WebRequest): Promise<Uint8Array | null> {
    if (this.#interruption !== null) {
      return Promise.reject(this.#interruption);
    }
    const { promise, resolve, reject } = Promise.withResolvers<Uint8Array | null>();
    this.#bodyReads.add(reject);
    request.read().then(
      (part) => {
        this.#bodyReads.delete(reject);
        resolve(part);
      },
      (cause) => {
        this.#bodyReads.delete(reject);
        reject(causedBy(cause, 400, "the body is incomplete"));
      },
    );
    return promise;
  }

  /** Makes current and later reads of request bodies fail. */
  interruptBodies(reason: HttpFailure): void {
    this.#interruption = reason;
    for (const reject of this.#bodyReads) {
      reject(reason);
    }
  }

  reserve(bytes: number): void {
    if (this.#bufferedBytes + bytes > maxSessionBufferBytes) {
      throw new HttpFailure(429, "the caller's concurrent requests hold too much data");
    }
    this.#bufferedBytes += bytes;
  }

  endRequest(reservedBytes: number): void {
    this.#requests -= 1;
    this.#bufferedBytes -= reservedBytes;
    if (this.#state === "last") {
      this.closeAfterRequests();
    }
  }

  closeAfterRequests(): void {
    this.#state = "last";
    if (!this.hasRequests) {
      this.connection.close();
    }
  }

  sweep(): void {
    if (this.#state === "idle") {
      this.connection.close();
    } else if (!this.hasRequests) {
      this.#state = "idle";
    }
  }
}

export class Sessions {
  readonly #deps: SessionsDeps;
  /**
   * The key contains a digest of the credentials, so that lookup timing reveals nothing about them.
   */
  readonly #shared: Map<string, Session> = new Map();
  readonly #exclusive: Set<Session> = new Set();
  /** Formerly shared sessions that finish their requests. */
  readonly #retired: Set<Session> = new Set();
  readonly #failures: LoginFailures;
  readonly #sweeping = new Timer();
  #drained: PromiseWithResolvers<void> | null = null;

  constructor(deps: SessionsDeps) {
    this.#deps = deps;
    this.#failures = new LoginFailures(deps.host.clock);
  }

  get size(): number {
    return this.#shared.size + this.#exclusive.size + this.#retired.size;
  }

  get eventStreams(): number {
    return this.#exclusive.size;
  }

  /** Begins a request in the caller's shared session. */
  share(caller: Caller): Session {
    this.checkRunning();
    const { authorization, address, isDirect } = caller;
    const key = `${address} ${isDirect} ${authorization && this.#digest(authorization)}`;
    const session = this.#findShared(key) ?? this.#openShared(key, caller);
    session.beginRequest();
    return session;
  }

  #findShared(key: string): Session | null {
    const session = this.#shared.get(key);
    if (session === undefined) {
      return null;
    }
    // A success during a lockout would reveal that a guess is right.
    this.#failures.check(session.attempt);
    const ageMillis = this.#deps.host.clock.monotonicMillis() - session.openedMillis;
    if (ageMillis < maxLoginAgeMillis || !session.connection.isLoginDelegated) {
      return session;
    }
    this.#shared.delete(key);
    this.#retired.add(session);
    session.closeAfterRequests();
    return null;
  }

  #openShared(key: string, caller: Caller): Session {
    // The session's limits on requests and buffers bound the pipe.
    const session = this.#open(caller, Number.POSITIVE_INFINITY, () => {
      if (!this.#retired.delete(session)) {
        this.#shared.delete(key);
      }
    });
    this.#shared.set(key, session);
    this.#sweeping.repeat(this.#deps.host.timers, idleSweepMillis, () => this.#sweep());
    return session;
  }

  /** Begins the only request of a new session. */
  openExclusive(caller: Caller): Session {
    this.checkRunning();
    const session = this.#open(caller, eventPipeBytes, () => this.#exclusive.delete(session));
    this.#exclusive.add(session);
    session.beginRequest();
    session.closeAfterRequests();
    return session;
  }

  endEventStreams(reason: HttpFailure): void {
    for (const { connection } of this.#exclusive) {
      connection.close(reason);
    }
  }

  /**
   * Rejects new requests, and ends the event streams after their backlogs. Resolves when the other
   * requests have finished.
   */
  drain(): Promise<void> {
    this.#drained ??= Promise.withResolvers();
    this.#sweeping.close();
    for (const session of this.#exclusive) {
      session.connection.endAfterBacklog(shuttingDown);
      this.#exclusive.delete(session);
    }
    for (const session of this.#shared.values()) {
      session.closeAfterRequests();
    }
    this.#checkDrained();
    return this.#drained.promise;
  }

  /** Fails the requests of a stopping server that still await their bodies. */
  interruptBodies(): void {
    for (const session of [...this.#shared.values(), ...this.#retired]) {
      session.interruptBodies(shuttingDown);
    }
  }

  #checkDrained(): void {
    if (this.size === 0) {
      this.#drained?.resolve();
    }
  }

  checkRunning(): void {
    if (this.#drained !== null) {
      throw shuttingDown;
    }
  }

  #open(caller: Caller, pipeBytes: number, forget: () => void): Session {
    const { host, clients, accept, isUserJwt } = this.#deps;
    const credentials = credentialsOf(caller.authorization, isUserJwt);
    const attempt = this.#attemptOf(caller.address, credentials);
    this.#failures.check(attempt);
    this.#makeSpace();
    const connection = new CallerConnection({
      host,
      clients,
      pipeBytes,
      address: caller.address,
      accept: (socket) => accept(socket, caller),
      onClosed: (reason) => {
        session.interruptBodies(reason);
        forget();
        this.#checkDrained();
      },
    });
    const loggedIn = this.#logIn(connection, credentials, attempt).catch((error: unknown) => {
      connection.close();
      throw error;
    });
    const session: Session = new Session(
      connection,
      loggedIn,
      attempt,
      host.clock.monotonicMillis(),
    );
    return session;
  }

  async #logIn(
    connection: CallerConnection,
    credentials: Credentials,
    attempt: Attempt | null,
  ): Promise<void> {
    const failure = await connection.logIn(credentials).then(() => null, asFailure);
    // Concurrent guesses must not learn their results either.
    this.#failures.check(attempt);
    if (failure?.status === 401 && attempt !== null) {
      this.#failures.add(attempt);
    }
    if (failure !== null) {
      throw failure;
    }
  }

  #attemptOf(address: string, { user = "", pass, auth_token }: Credentials): Attempt | null {
    const secret = pass ?? auth_token;
    if (secret === undefined || looksLikeJwt(secret)) {
      return null;
    }
    return {
      userKey: this.#digest(`user ${address} ${user}`),
      tokenKey: pass === undefined ? this.#digest(`token ${address} ${secret}`) : null,
    };
  }

  #makeSpace(): void {
    const max = this.#deps.maxSessions();
    while (this.size >= max) {
      const unused = this.#shared.values().find((session) => !session.hasRequests);
      if (unused === undefined) {
        throw new HttpFailure(429, `the gateway has reached max_sessions (${max})`);
      }
      unused.connection.close();
    }
  }

  #sweep(): void {
    for (const session of this.#shared.values()) {
      session.sweep();
    }
    if (this.#shared.size === 0) {
      this.#sweeping.stop();
    }
  }

  #digest(text: string): string {
    const hasher = this.#deps.host.newSha256();
    hasher.update(utf8Bytes(text));
    return hasher.digest().toHex();
  }
}

/**
 * Returns the fields of CONNECT. A value without a scheme is a token, because Synadia's client
 * sends it that way.
 */
function credentialsOf(authorization: string, isUserJwt: SessionsDeps["isUserJwt"]): Credentials {
  if (authorization === "") {
    return {};
  }
  if (!/^basic /i.test(authorization)) {
    const token = authorization.replace(/^bearer +/i, "");
    return isUserJwt(token) ? { jwt: token } : { auth_token: token };
  }
  // In a query string, an unescaped plus sign arrives as a space.
  const encoded = authorization.slice("basic ".length).trimStart().replaceAll(" ", "+");
  try {
    const [user = "", ...rest] = utf8Text(Uint8Array.fromBase64(encoded)).split(":");
    return { user, pass: rest.join(":") };
  } catch (cause) {
    throw causedBy(cause, 401, "the Basic credentials are not valid base64");
  }
}
