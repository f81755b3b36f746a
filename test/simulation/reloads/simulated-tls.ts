// Implements the TLS port for simulated machines. A handshake is one line in each direction, a
// certificate is a JSON object, and encryption flips one bit of each byte.

import { accepted } from "../../../src/base/result.ts";
import { NetworkError } from "../../../src/base/server-error.ts";
import type { Socket, SocketHandlers } from "../../../src/ports/network.ts";
import type { Timers } from "../../../src/ports/timers.ts";
import type { Handshake, Tls } from "../../../src/ports/tls.ts";
import type { TlsSession } from "../../../src/ports/tls-session.ts";

export interface Certificate {
  readonly commonName: string;
  /** A CA file lists the issuers that it trusts. */
  readonly issuer: string;
  readonly hosts: readonly string[];
}

/** The first byte of a TLS connection. */
const handshakeRecord = "\x16";

/** Encrypts or decrypts. */
export function flipped(bytes: Uint8Array): Uint8Array {
  return bytes.map((byte) => byte ^ 0x80);
}

export function pinOf(certificate: Certificate): string {
  return new Bun.CryptoHasher("sha256").update(JSON.stringify(certificate)).digest("hex");
}

export function writeText(socket: Socket, text: string): void {
  const bytes = Buffer.from(text, "latin1");
  socket.write(bytes, 0, bytes.length);
}

export function simulatedTls(timers: Timers, onHandshake: (handshake: Handshake) => void): Tls {
  return {
    loadOcsp: () => Promise.reject(new Error("OCSP is not simulated")),
    examine: ({ certificate }) =>
      accepted({
        certificate:
          certificate === null
            ? null
            : {
                expiresAtMillis: 2 ** 42,
                warning: null,
                lacksClientAuth: false,
                isFor: () => true,
              },
        damagedAuthorityLines: [],
      }),
    secure: (socket, handshake, open, fail) => {
      onHandshake(handshake);
      return secure(timers, socket, handshake, open, fail);
    },
  };
}

function secure(
  timers: Timers,
  ...[socket, handshake, open, fail]: Parameters<Tls["secure"]>
): Disposable {
  const own = `${handshakeRecord}${handshake.settings.certificate}\n`;
  const pending = new DisposableStack();
  let received = Buffer.from(handshake.received ?? []).toString("latin1");
  const giveUp = (error: NetworkError | null): void => {
    if (!pending.disposed) {
      pending.dispose();
      socket.end();
      if (error !== null) {
        fail(error);
      }
    }
  };
  const read = (): void => {
    const end = received.indexOf("\n");
    if (pending.disposed || end < 0) {
      return;
    }
    const isTls = received.startsWith(handshakeRecord);
    const peer: Certificate | null = isTls ? JSON.parse(received.slice(1, end)) : null;
    const error = isTls ? errorOf(peer, handshake) : new NetworkError("EPROTO", "not TLS");
    if (error !== null) {
      giveUp(error);
      return;
    }
    pending.dispose();
    if (handshake.side === "server") {
      writeText(socket, own);
    }
    const session = sessionOf(
      handshake.settings.verifiesPeer || handshake.side === "client" ? peer : null,
    );
    const handlers = encrypted(socket, (secured) => open(secured, session));
    if (end + 1 < received.length) {
      handlers.data(Buffer.from(received.slice(end + 1), "latin1"));
    }
  };
  socket.redirect({
    data: (chunk) => {
      received += Buffer.from(chunk).toString("latin1");
      read();
    },
    drain: () => undefined,
    close: () => giveUp(new NetworkError("ECONNRESET", "closed during the handshake")),
  });
  pending.use(timers.after(0, read));
  pending.use(
    timers.after(handshake.timeoutMillis, () => giveUp(new NetworkError("ETIMEDOUT", "timeout"))),
  );
  if (handshake.side === "client") {
    writeText(socket, own);
  }
  return { [Symbol.dispose]: () => giveUp(null) };
}

function errorOf(
  peer: Certificate | null,
  { settings, serverName }: Handshake,
): NetworkError | null {
  if (!settings.verifiesPeer || (peer === null && settings.isCertificateOptional)) {
    return null;
  }
  if (peer === null || !settings.authorities?.includes(peer.issuer)) {
    return new NetworkError("EACCES", "unknown authority");
  }
  return serverName === null || peer.hosts.includes(serverName)
    ? null
    : new NetworkError("ERR_TLS_CERT_ALTNAME_INVALID", `not valid for ${serverName}`);
}

function sessionOf(peer: Certificate | null): TlsSession {
  return {
    version: "1.3",
    cipher: "TLS_AES_128_GCM_SHA256",
    serverName: null,
    verifiedChain: () => [],
    peerCertificate: peer && {
      der: new Uint8Array(0),
      digest: pinOf(peer),
      publicKeyDigest: pinOf(peer),
      subject: [`CN=${peer.commonName}`],
      alternativeNames: peer.hosts.map((host) => `DNS:${host}`).join(", "),
    },
  };
}

/** Returns the handlers for the events of `socket`, which is redirected to them. */
function encrypted(socket: Socket, open: (secured: Socket) => SocketHandlers): SocketHandlers {
  let inner: SocketHandlers | null = null;
  const outer: SocketHandlers = {
    data: (chunk) => inner?.data(flipped(chunk)),
    drain: () => inner?.drain(),
    close: (error) => inner?.close(error),
  };
  socket.redirect(outer);
  const { kind, remoteAddress, remotePort, localAddress, localPort } = socket;
  const returned = open({
    kind,
    remoteAddress,
    remotePort,
    localAddress,
    localPort,
    write: (bytes, offset, length) =>
      socket.write(flipped(bytes.subarray(offset, offset + length)), 0, length),
    pause: () => socket.pause(),
    resume: () => socket.resume(),
    shutdown: () => socket.shutdown(),
    end: () => socket.end(),
    terminate: () => socket.terminate(),
    redirect: (handlers) => {
      inner = handlers;
    },
  });
  inner ??= returned;
  return outer;
}
