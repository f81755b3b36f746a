import { expect, test } from "bun:test";
import type { NetworkError } from "../../../src/base/server-error.ts";
import { defaultTlsOptions, type TlsOptions } from "../../../src/config/options/tls-options.ts";
import type { Socket, SocketHandlers } from "../../../src/ports/network.ts";
import type { Handshake, Tls } from "../../../src/ports/tls.ts";
import type { TlsSession } from "../../../src/ports/tls-session.ts";
import { ListenerSecurity } from "../../../src/tls/listener-security.ts";
import { SimulatedTime } from "../../simulation/host/simulated-time.ts";
import { FakeSocket, KeptLog } from "../broker/broker-rig.ts";
import { plainSession } from "../broker/played-security.ts";

const hello = new Uint8Array([22]);
const heard: SocketHandlers = { data() {}, drain() {}, close() {} };

/** The handshake completes immediately, and the client presents a certificate with this key. */
function openSecurity(
  options: Partial<TlsOptions>,
  publicKeyDigest = "",
): { security: ListenerSecurity; time: SimulatedTime; log: KeptLog } {
  const peerCertificate = {
    der: new Uint8Array(0),
    digest: "",
    publicKeyDigest,
    subject: [],
    alternativeNames: "",
  };
  const tls: Tls = {
    loadOcsp: () => Promise.reject(new Error("not asked here")),
    examine: () => ({ ok: false, refusal: "not asked here" }),
    secure(
      socket: Socket,
      _handshake: Handshake,
      open: (socket: Socket, session: TlsSession) => SocketHandlers,
    ): Disposable {
      open(socket, { ...plainSession, peerCertificate });
      return { [Symbol.dispose]() {} };
    },
  };
  const time = new SimulatedTime();
  const log = new KeptLog();
  const security = new ListenerSecurity({ tls, clock: time, timers: time, log });
  const settings = {
    certificate: "",
    key: "",
    authorities: null,
    verifiesPeer: false,
    minVersion: "1.2" as const,
  };
  const facts = { expiresAtMillis: 5, warning: null, lacksClientAuth: false, isFor: () => true };
  const credentials = [{ settings, details: facts, warnings: [] }];
  security.apply({ options: { ...defaultTlsOptions, ...options }, credentials }, false);
  return { security, time, log };
}

test("handshakes per second are limited, and rejected connections are counted", () => {
  const { security, time, log } = openSecurity({ connectionRateLimit: 2 });
  const four = (): readonly boolean[] => [1, 2, 3, 4].map(() => security.mayBegin());
  expect(four()).toEqual([true, true, false, false]);
  time.advance(1000);
  expect(log.has("Rejected 2 connections due to TLS rate limiting")).toBe(true);
  expect(four()).toEqual([true, true, false, false]);
});

test("only pinned keys are accepted, if any are configured", () => {
  const outcomeOf = (pinnedKeys: readonly string[], key: string): string => {
    const { security } = openSecurity({ pinnedKeys }, key);
    const socket = new FakeSocket();
    let outcome = "";
    const open = (): SocketHandlers => {
      outcome = "open";
      return heard;
    };
    const fail = (error: NetworkError): void => {
      outcome = `${error.message}, ended: ${socket.isEnded}`;
    };
    security.secure(socket, hello, 1000, open, fail);
    return outcome;
  };
  expect(outcomeOf([], "a")).toBe("open");
  expect(outcomeOf(["b", "a"], "a")).toBe("open");
  expect(outcomeOf(["b"], "a")).toBe("certificate not pinned, ended: true");
  expect(outcomeOf(["b"], "")).toBe("certificate not pinned, ended: true");
});

test("a handshake that has started can finish after TLS is switched off", () => {
  const { security } = openSecurity({});
  expect([security.policy?.timeoutMillis, security.expiresAtMillis]).toEqual([2000, 5]);
  security.apply(null, false);
  expect([security.policy, security.credentials, security.expiresAtMillis]).toEqual([
    null,
    null,
    null,
  ]);
  let isOpen = false;
  const open = (): SocketHandlers => {
    isOpen = true;
    return heard;
  };
  security.secure(new FakeSocket(), hello, 1000, open, () => undefined);
  expect(isOpen).toBe(true);
});
