// Runs the steps of a new connection that precede the protocol: the PROXY header and then TLS, each
// if configured, with INFO sent at the right point. The handshake object is discarded afterwards.

import { concatBytes } from "../../base/bytes.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Log } from "../../ports/log.ts";
import type { TlsSession } from "../../ports/tls-session.ts";
import { closedReason } from "../../protocol/closed-reason.ts";
import { violation } from "../../protocol/violation.ts";
import type { Connection } from "./connection.ts";
import type { ConnectionSession, PendingHandshake } from "./connection-session.ts";
import { ProxyHeaderReader, proxyHeaderTimeoutMillis, proxyOutcome } from "./proxy-protocol.ts";
import type { TlsPolicy, TransportSecurity } from "./transport-security.ts";

export interface ConnectionHandshakeDeps {
  readonly clock: Clock;
  readonly log: Log;
  readonly security: TransportSecurity;
  /** The kind of peer, for log messages. Omitted for clients. */
  readonly peers?: "leafnode";
}

/** The input expected next. In "handshake", the TLS layer handles all input and the timeout. */
type Phase = "anything" | "proxy-header" | "hello" | "handshake";

const nothing: Uint8Array = new Uint8Array(0);
/** The first byte of every TLS connection. No NATS operation starts with it. */
const handshakeRecord = 0x16;
const notTls = "tls: first record does not look like a TLS handshake";

/** Returns null if the connection needs neither a PROXY header nor TLS. */
export function startHandshake(
  deps: ConnectionHandshakeDeps,
  connection: Connection,
  session: ConnectionSession,
  takesProxies: boolean,
): ConnectionHandshake | null {
  const hasProxy = takesProxies && connection.kind === "tcp";
  const policy = connection.kind === "tcp" ? deps.security.policy : null;
  return hasProxy || policy !== null
    ? new ConnectionHandshake(deps, connection, session, policy, hasProxy)
    : null;
}

export class ConnectionHandshake implements PendingHandshake {
  readonly #deps: ConnectionHandshakeDeps;
  readonly #connection: Connection;
  readonly #session: ConnectionSession;
  readonly #policy: TlsPolicy | null;
  #proxy: ProxyHeaderReader | null;
  #phase: Phase = "anything";
  #isGreeted = false;
  /** The part of the TLS ClientHello received so far. */
  #hello: Uint8Array = nothing;
  #helloDueMillis = 0;
  #handshake: Disposable | null = null;

  constructor(
    deps: ConnectionHandshakeDeps,
    connection: Connection,
    session: ConnectionSession,
    policy: TlsPolicy | null,
    hasProxy: boolean,
  ) {
    this.#deps = deps;
    this.#connection = connection;
    this.#session = session;
    this.#policy = policy;
    this.#proxy = hasProxy ? new ProxyHeaderReader() : null;
  }

  begin(): void {
    if (!this.#policy?.isHandshakeFirst) {
      this.#greet();
    } else if (this.#policy.fallbackMillis > 0) {
      this.#connection.dueAfter(this.#policy.fallbackMillis);
      return;
    }
    this.#awaitProxy();
  }

  data(chunk: Uint8Array): void {
    switch (this.#phase) {
      case "anything":
        this.#awaitProxy();
        this.data(chunk);
        break;
      case "proxy-header":
        this.#readProxyHeader(chunk);
        break;
      case "hello":
        this.#takeHello(chunk);
        break;
      case "handshake":
        break;
    }
  }

  onDue(): void {
    switch (this.#phase) {
      case "anything":
        this.#greet();
        this.#awaitProxy();
        break;
      case "proxy-header":
        this.#refuseProxyHeader("timeout");
        break;
      case "hello":
        this.#missHello();
        break;
      case "handshake":
        break;
    }
  }

  /** Called when the connection closes. */
  end(): void {
    this.#handshake?.[Symbol.dispose]();
  }

  #greet(): void {
    this.#isGreeted = true;
    this.#session.greet();
  }

  // --- PROXY protocol

  #awaitProxy(): void {
    if (this.#proxy === null) {
      this.#awaitHello(nothing);
    } else {
      this.#phase = "proxy-header";
      this.#connection.dueAfter(proxyHeaderTimeoutMillis);
    }
  }

  #readProxyHeader(chunk: Uint8Array): void {
    const read = this.#proxy?.read(chunk);
    if (read?.kind === proxyOutcome.refused) {
      this.#refuseProxyHeader(read.text);
    } else if (read?.kind === proxyOutcome.read) {
      this.#proxy = null;
      this.#connection.proxiedAddress = read.address;
      this.#awaitHello(read.rest);
    }
  }

  #refuseProxyHeader(why: string): void {
    const { host, port } = this.#connection;
    this.#deps.log.warn(`Error reading PROXY protocol header from ${host}:${port}: ${why}`);
    this.#connection.closeFor(closedReason.protocolViolation);
  }

  // --- TLS

  #awaitHello(rest: Uint8Array): void {
    if (this.#policy === null) {
      this.#connection.enter(rest);
      return;
    }
    this.#phase = "hello";
    this.#helloDueMillis = this.#deps.clock.monotonicMillis() + this.#policy.timeoutMillis;
    this.#connection.dueAfter(this.#policy.timeoutMillis);
    if (rest.length > 0) {
      this.#takeHello(rest);
    }
  }

  get #mayStayPlain(): boolean {
    return this.#isGreeted && this.#policy?.allowsPlain === true;
  }

  #missHello(): void {
    if (this.#mayStayPlain && this.#hello.length === 0) {
      this.#connection.enter(nothing);
      return;
    }
    this.#fail("ETIMEDOUT", "");
  }

  #takeHello(chunk: Uint8Array): void {
    this.#hello = this.#hello.length === 0 ? chunk : concatBytes([this.#hello, chunk]);
    if (this.#hello[0] === handshakeRecord) {
      if (this.#deps.security.isEnough(this.#hello)) {
        this.#startTls();
      }
    } else if (this.#mayStayPlain) {
      this.#connection.enter(this.#hello);
    } else {
      this.#fail("", notTls);
    }
  }

  #startTls(): void {
    const { clock, security } = this.#deps;
    const connection = this.#connection;
    if (!security.mayBegin()) {
      connection.sendViolation(violation.throttled);
      return;
    }
    this.#phase = "handshake";
    const { peers } = this.#deps;
    this.#debug(`Starting TLS ${peers ? `${peers} server` : "client connection"} handshake`);
    const restMillis = Math.max(1, this.#helloDueMillis - clock.monotonicMillis());
    this.#handshake = security.secure(
      connection.socket,
      this.#hello,
      restMillis,
      (socket, session) => {
        this.#handshake = null;
        connection.socket = socket;
        connection.tls = session;
        connection.isTlsFirst = !this.#isGreeted;
        this.#enterSecured(session);
        return connection;
      },
      (error) => {
        this.#handshake = null;
        this.#fail(error.code, error.message);
      },
    );
  }

  #enterSecured({ version, cipher }: TlsSession): void {
    this.#debug("TLS handshake complete");
    this.#debug(`TLS version ${version}, cipher suite ${cipher}`);
    if (!this.#isGreeted) {
      this.#greet();
    }
    this.#connection.enter(nothing);
  }

  /**
   * Timeouts and non-TLS input are not counted and are logged only at debug level, because health
   * probes cause them constantly.
   */
  #fail(code: string, message: string): void {
    const { peers, log } = this.#deps;
    const text = `TLS ${peers ? `${peers} ` : ""}handshake error: ${message}`;
    if (code === "ETIMEDOUT") {
      this.#debug("TLS handshake timeout");
    } else if (message === notTls) {
      this.#debug(text);
    } else {
      log.error(`${this.#connection.label} - ${text}`);
      this.#connection.noteRejection("tlsHandshake", "");
    }
    this.#connection.closeFor(closedReason.tlsHandshakeError);
  }

  #debug(text: string): void {
    if (this.#deps.log.isDebug) {
      this.#deps.log.debug(`${this.#connection.label} - ${text}`);
    }
  }
}
