// Upgrades a plaintext Bun socket to TLS. Bun is configured to complete the handshake whatever
// certificate the peer presents; `verifyPeer` and the caller's `checkPeer` then decide, before any
// application data is read or written.

import type { X509Certificate } from "node:crypto";
import type { DetailedPeerCertificate } from "node:tls";
import { assert } from "../../base/assert.ts";
import { loggable } from "../../base/loggable.ts";
import { accepted, type Result, refused } from "../../base/result.ts";
import { messageOf, NetworkError } from "../../base/server-error.ts";
import type { Socket, SocketHandlers } from "../../ports/network.ts";
import type { Ocsp } from "../../ports/ocsp.ts";
import type { Handshake, PeerCheck, SettingsInfo, Tls, TlsSettings } from "../../ports/tls.ts";
import type { TlsSession } from "../../ports/tls-session.ts";
import { timerMillis } from "../bun-clock.ts";
import { rethrowFatal } from "../fatal-errors.ts";
import { BunSocket, codeOf } from "../network/bun-socket.ts";
import { examineSettings, keyUsageAdvice, secureContext } from "./bun-tls-context.ts";
import { acceptedChain, presentedCertificates } from "./certificate-chain.ts";
import type { ChainRules } from "./chain-rules.ts";
import {
  describeCertificate,
  type Rejection,
  usageOfPeer,
  verifyPeer,
} from "./peer-verification.ts";
import { alert, encryptedAlert, plaintextAlert } from "./tls-alert.ts";

type Open = (socket: Socket, session: TlsSession) => SocketHandlers;
type Fail = (error: NetworkError) => void;
type TlsSocket = Bun.Socket<Securing>;

/**
 * The key log entry with the TLS 1.3 secret under which a client expects the server's first record
 * after the handshake.
 */
const serverSecretLabel = "SERVER_TRAFFIC_SECRET_0 ";
/** The `readyState` of a socket that is open in both directions. */
const established = 1;

const reasons: readonly (readonly [string, string])[] = [
  ["NO_SHARED_CIPHER", "tls: no cipher suite supported by both client and server"],
  ["NO_CERTIFICATE_SET", "tls: no certificates configured"],
  ["KEY_USAGE_BIT_INCORRECT", `tls: the peer's certificate ${keyUsageAdvice}`],
  ["NO_SHARED_GROUP", "tls: no key exchanges supported by both client and server"],
  ["UNSUPPORTED_PROTOCOL", "tls: client offered only unsupported versions"],
  ["HTTP_REQUEST", "tls: first record does not look like a TLS handshake"],
  ["HTTPS_PROXY_REQUEST", "tls: first record does not look like a TLS handshake"],
  ["WRONG_VERSION_NUMBER", "tls: first record does not look like a TLS handshake"],
  ["ALERT_BAD_CERTIFICATE", "remote error: tls: bad certificate"],
  ["ALERT_UNKNOWN_CA", "remote error: tls: unknown certificate authority"],
  ["ALERT_CERTIFICATE_UNKNOWN", "remote error: tls: unknown certificate"],
  ["ALERT_CERTIFICATE_EXPIRED", "remote error: tls: expired certificate"],
  ["ALERT_CERTIFICATE_REQUIRED", "remote error: tls: certificate required"],
];

/**
 * Rethrows exceptions outside Bun's callback. Bun would pass them to the `error` handler as if the
 * connection had failed.
 */
function runGuarded(action: () => void): void {
  try {
    action();
  } catch (error) {
    setImmediate(rethrowFatal, error);
  }
}

/** Tracks one connection from the start of its TLS handshake. */
class Securing implements Disposable {
  readonly #handshake: Handshake;
  readonly #open: Open;
  readonly #fail: Fail;
  readonly #timer: ReturnType<typeof setTimeout>;
  #tls: TlsSocket | null = null;
  /** The TCP connection under `#tls`. */
  #raw: Bun.Socket<unknown> | null = null;
  /** Needed to encrypt an alert. Kept only until the handshake has ended. */
  #serverSecret: Uint8Array | null = null;
  /** Set once the handshake has succeeded. */
  #opened: BunSocket | null = null;
  /** In "left", the peer has sent data and closed while `checkPeer` is still running. */
  #phase: "handshake" | "checking" | "left" | "over" = "handshake";
  /**
   * Data that arrived during `checkPeer`. The socket is paused at the first chunk, so this is at
   * most one read.
   */
  readonly #early: Uint8Array[] = [];
  /** The first error reported by the peer or the system. */
  #error: Error | undefined;

  constructor(handshake: Handshake, open: Open, fail: Fail) {
    this.#handshake = handshake;
    this.#open = open;
    this.#fail = fail;
    this.#timer = setTimeout(runGuarded, timerMillis(handshake.timeoutMillis), () => {
      this.#end(new NetworkError("ETIMEDOUT", "tls: handshake timeout"));
    });
  }

  begin(plain: Bun.Socket<BunSocket>): void {
    const { side, settings, serverName, received } = this.#handshake;
    if (plain.readyState !== established) {
      // The peer closed while its first bytes were waiting to be handled. Bun would throw on the
      // upgrade.
      plain.terminate();
      setImmediate(runGuarded, () => this.closed(undefined));
      return;
    }
    const [raw, tls] = plain.upgradeTLS<Securing>({
      data: this,
      socket: handlers,
      isServer: side === "server",
      ...(received === null ? {} : { initialData: received }),
      tls: {
        secureContext: secureContext(settings),
        ...(serverName === null ? {} : { serverName }),
        requestCert: side === "client" || settings.verifiesPeer,
        rejectUnauthorized: false,
      },
    } as never);
    this.#raw = raw;
    this.#tls = tls;
  }

  [Symbol.dispose](): void {
    if (this.#phase !== "over") {
      this.#phase = "over";
      clearTimeout(this.#timer);
      this.#tls?.terminate();
    }
  }

  keyLogged(line: Buffer): void {
    const { side, settings } = this.#handshake;
    const text = side === "server" && settings.verifiesPeer ? line.toString("latin1") : "";
    if (text.startsWith(serverSecretLabel)) {
      this.#serverSecret = Buffer.from(text.slice(text.lastIndexOf(" ") + 1).trim(), "hex");
    }
  }

  /**
   * `error` may be about the certificate even if the handshake succeeded, and even if none was
   * requested.
   */
  handshakeEnded(tls: TlsSocket, isSuccess: boolean, error: Error | null): void {
    if (this.#phase !== "handshake") {
      return;
    }
    this.#phase = "over";
    clearTimeout(this.#timer);
    if (!isSuccess && !(this.#handshake.side === "client" && hasOnlyCertificateError(tls, error))) {
      // Not a reset, which could overtake the library's own alert.
      tls.end();
      this.#fail(handshakeFailure(error));
      return;
    }
    const session = this.#establish(tls, error);
    const { checkPeer } = this.#handshake;
    if (session.ok && checkPeer) {
      this.#check(tls, session.value, checkPeer);
    } else {
      this.#finish(tls, session);
    }
  }

  #check(tls: TlsSocket, session: TlsSession, checkPeer: PeerCheck): void {
    this.#phase = "checking";
    // A closed socket reports neither its peer's address nor its certificates.
    const socket = new BunSocket(tls as never);
    const chain = session.verifiedChain();
    const onChecked = (rejection: Rejection | null): void => {
      const phase = this.#phase;
      this.#phase = "over";
      if (phase === "checking") {
        this.#checkEnded(tls, rejection === null ? accepted(session) : refused(rejection));
      } else if (phase === "left" && rejection !== null) {
        this.#fail(rejection.error);
      } else if (phase === "left") {
        const kept = { ...session, verifiedChain: () => chain };
        socket.close(this.#error);
        socket.answer((opened) => this.#open(opened, kept), this.#early.splice(0));
      }
    };
    void checkChain(checkPeer, chain).then((rejection) => runGuarded(() => onChecked(rejection)));
  }

  #checkEnded(tls: TlsSocket, session: Result<TlsSession, Rejection>): void {
    if (!session.ok) {
      // A paused socket would not notice that the peer has closed.
      tls.resume();
    }
    if (!session.ok && this.#serverSecret === null) {
      // The last flight has been sent, so an alert would have to be encrypted. Only a TLS 1.3
      // server has the key for that.
      tls.end();
      this.#fail(session.refusal.error);
    } else {
      this.#finish(tls, session);
    }
  }

  #finish(tls: TlsSocket, session: Result<TlsSession, Rejection>): void {
    const secret = this.#serverSecret;
    this.#serverSecret = null;
    if (session.ok) {
      const opened = new BunSocket(tls as never);
      this.#opened = opened;
      opened.answer((socket) => this.#open(socket, session.value), this.#early.splice(0));
    } else {
      this.#reject(tls, session.refusal.alert, secret);
      this.#fail(session.refusal.error);
    }
  }

  /**
   * Changes no state, so an exception caused by an unusual certificate only fails this handshake.
   */
  #establish(tls: TlsSocket, error: Error | null): Result<TlsSession, Rejection> {
    const { settings } = this.#handshake;
    try {
      const certificate = tls.getPeerX509Certificate() ?? null;
      const peer = { certificate, presented: () => presentedOn(tls), error };
      const rejection = settings.verifiesPeer ? verifyPeer(this.#handshake, peer) : null;
      return rejection === null
        ? accepted(sessionOf(tls, this.#handshake, certificate))
        : refused(rejection);
    } catch (cause) {
      const text = `tls: failed to parse certificate from peer: ${loggable(String(cause))}`;
      const failure = new NetworkError("EPROTO", text, cause);
      return refused({ alert: alert.badCertificate, error: failure });
    }
  }

  #reject(tls: TlsSocket, description: number, secret: Uint8Array | null): void {
    if (this.#handshake.side === "client") {
      // Discards the flight that Bun still buffers, which in TLS 1.3 has this side's certificate.
      // No alert is possible: Bun logs a client's keys only after it has sent that flight.
      tls.terminate();
      return;
    }
    // In TLS 1.2 there is no such secret, and none is needed: Bun still buffers the server's
    // ChangeCipherSpec.
    this.#raw?.write(
      secret === null
        ? plaintextAlert(description)
        : encryptedAlert(description, tls.getCipher().standardName, secret),
    );
    // A reset could make the client's first write fail before it has read the alert.
    tls.end();
  }

  data(chunk: Uint8Array): void {
    if (this.#opened !== null) {
      this.#opened.read(chunk);
    } else if (this.#phase === "checking") {
      this.#early.push(chunk.slice());
      this.#tls?.pause();
    }
  }

  drain(): void {
    this.#opened?.drain();
  }

  broke(error: Error): void {
    this.#error ??= error;
  }

  closed(error: Error | undefined): void {
    const problem = this.#error ?? error;
    if (this.#opened !== null) {
      this.#opened.close(problem);
    } else if (
      this.#phase === "checking" &&
      this.#early.length > 0 &&
      this.#handshake.side === "server"
    ) {
      this.#phase = "left";
      this.#error = problem;
    } else {
      this.#end(handshakeFailure(problem ?? null));
    }
  }

  #end(error: NetworkError): void {
    if (this.#phase !== "over") {
      this[Symbol.dispose]();
      this.#fail(error);
    }
  }
}

/** `keylog` is what node:tls uses for its event of that name; Bun's types omit it. */
const handlers: Bun.SocketHandler<Securing> & { keylog(tls: TlsSocket, line: Buffer): void } = {
  binaryType: "uint8array",
  keylog: (tls, line) => runGuarded(() => tls.data.keyLogged(line)),
  handshake: (tls, isSuccess, error) =>
    runGuarded(() => tls.data.handshakeEnded(tls, isSuccess, error ?? null)),
  data: (tls, chunk) => runGuarded(() => tls.data.data(chunk)),
  drain: (tls) => runGuarded(() => tls.data.drain()),
  end: (tls) => {
    tls.end();
  },
  error: (tls, error) => tls.data.broke(error),
  close: (tls, error) => runGuarded(() => tls.data.closed(error)),
};

/**
 * Bun reports a client's handshake as failed if anything is wrong with the certificate, even when
 * it has completed. Keying material can be exported only after the server has proved that it has
 * the certificate's key.
 */
function hasOnlyCertificateError(tls: TlsSocket, error: Error | null): boolean {
  try {
    return (
      error !== null &&
      !/^(?:E[A-Z]+$|ERR_SSL_)/.test(codeOf(error)) &&
      tls.exportKeyingMaterial(1, "EXPERIMENTAL completed", Buffer.alloc(0)).length === 1
    );
  } catch {
    return false;
  }
}

/** A check that throws ends the handshake with an alert that does not blame the certificate. */
async function checkChain(
  check: PeerCheck,
  chain: readonly Uint8Array[],
): Promise<Rejection | null> {
  try {
    const reason = await check(chain);
    return reason === null
      ? null
      : { alert: alert.badCertificate, error: new NetworkError("EACCES", reason) };
  } catch (cause) {
    const reason = `tls: failed to check certificate: ${loggable(messageOf(cause))}`;
    return { alert: alert.internalError, error: new NetworkError("EACCES", reason) };
  }
}

function handshakeFailure(cause: Error | null): NetworkError {
  return new NetworkError(cause === null ? "EPROTO" : codeOf(cause), handshakeError(cause), cause);
}

function sessionOf(
  tls: TlsSocket,
  handshake: Handshake,
  certificate: X509Certificate | null,
): TlsSession {
  const { name, standardName } = tls.getCipher();
  return {
    version: tls.getTLSVersion().replace("TLSv", ""),
    cipher: standardName || name,
    serverName: (tls.getServername() as string | undefined) || null,
    peerCertificate: certificate === null ? null : describeCertificate(certificate),
    verifiedChain: chainReader(new WeakRef(tls), handshake.settings, usageOfPeer(handshake)),
  };
}

/** The reference is weak because a session's details are kept after its connection has closed. */
function chainReader(
  socket: WeakRef<TlsSocket>,
  settings: TlsSettings,
  usage: ChainRules["usage"],
): () => Uint8Array[] {
  return () => {
    const tls = settings.verifiesPeer ? socket.deref() : undefined;
    try {
      const chain = tls === undefined ? [] : acceptedChain(presentedOn(tls), settings, { usage });
      return chain.map(({ raw }) => new Uint8Array(raw));
    } catch {
      // The peer sent an additional certificate that cannot be read.
      return [];
    }
  };
}

function presentedOn(tls: TlsSocket): readonly X509Certificate[] {
  // Without the argument, which Bun's types omit, the issuers are left out.
  const withIssuers = tls as { getPeerCertificate(isAbbreviated: false): object | undefined };
  const peer = withIssuers.getPeerCertificate(false) as DetailedPeerCertificate;
  // Bun's types declare no result.
  const session: unknown = tls.getSession();
  return presentedCertificates(peer, session instanceof Uint8Array ? session : undefined);
}

export class BunTls implements Tls {
  examine(settings: TlsSettings): Result<SettingsInfo, string> {
    return examineSettings(settings);
  }

  secure(socket: Socket, handshake: Handshake, open: Open, fail: Fail): Disposable {
    assert(socket instanceof BunSocket, "TLS requires a socket created by this host");
    const securing = new Securing(handshake, open, fail);
    securing.begin(socket.release());
    return securing;
  }

  async loadOcsp(): Promise<Ocsp> {
    const { BunOcsp } = await import("./bun-ocsp.ts");
    return new BunOcsp();
  }
}

/**
 * Translates the TLS library's protocol errors into the messages that nats-server logs. Errors
 * about the peer's certificate are in peer-verification.ts. `cause` is null if the peer just closed
 * the connection.
 */
function handshakeError(cause: Error | null): string {
  if (cause === null) {
    return "EOF";
  }
  const code = "code" in cause ? String(cause.code) : "";
  const description = `${code} ${cause.message}`;
  const own = /OPENSSL_internal:(\w+)/.exec(cause.message)?.[1]?.toLowerCase();
  return (
    reasons.find(([sign]) => description.includes(sign))?.[1] ??
    (own === undefined ? cause.message || code : `tls: ${own.replaceAll("_", " ")}`)
  );
}
