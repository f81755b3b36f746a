import { afterEach, describe, expect, test } from "bun:test";
import { createPublicKey } from "node:crypto";
import type { NetworkError } from "../../../src/base/server-error.ts";
import { BunNetwork } from "../../../src/host/network/bun-network.ts";
import { BunTls } from "../../../src/host/tls/bun-tls.ts";
import type { Listener, SocketHandlers } from "../../../src/ports/network.ts";
import type { TlsSettings } from "../../../src/ports/tls.ts";
import {
  DialSecurity,
  type DialTlsSettings,
  securedDialling,
} from "../../../src/tls/dial-security.ts";
import { meshFiles } from "../../support/mesh-certificates.ts";

const network = new BunNetwork();
const tls = new BunTls();

function settingsOf(name: string): TlsSettings {
  return {
    certificate: meshFiles[`${name}.pem`] ?? "",
    key: meshFiles[`${name}.key`] ?? "",
    authorities: meshFiles["mesh-ca.pem"] ?? "",
    verifiesPeer: true,
    minVersion: "1.2",
  };
}

const terms: DialTlsSettings = {
  settings: settingsOf("member"),
  pinnedKeys: [],
  timeoutMillis: 5000,
};
const listeners: Listener[] = [];

afterEach(() => {
  for (const listener of listeners.splice(0)) {
    listener.stop();
  }
});

/** Starts a server that performs the TLS handshake first and then sends a greeting. */
function listen(certificate: string): number {
  const quiet: SocketHandlers = { data() {}, drain() {}, close() {} };
  const settings = settingsOf(certificate);
  const handshake = {
    side: "server",
    serverName: null,
    received: null,
    timeoutMillis: 5000,
  } as const;
  const listener = network.listen({ host: "127.0.0.1", port: 0 }, (socket) => {
    tls.secure(
      socket,
      { ...handshake, settings },
      (secured) => {
        secured.write(Buffer.from("hello"), 0, 5);
        return quiet;
      },
      () => undefined,
    );
    return quiet;
  });
  listeners.push(listener);
  return listener.port;
}

function urlOf(host: string) {
  return { scheme: "nats", host, port: 0, user: "", password: "" };
}

/** Returns the server's greeting, or the connection error. */
function dial(port: number, security: DialSecurity, host = "127.0.0.1"): Promise<string> {
  const { promise, resolve } = Promise.withResolvers<string>();
  securedDialling(network, "route", security).dial(
    { host, port, timeoutMillis: 5000 },
    (socket) => ({
      data: (chunk): void => {
        resolve(Buffer.from(chunk).toString());
        socket.end();
      },
      drain() {},
      close: () => resolve("closed"),
    }),
    (error: NetworkError) => resolve(error.message),
  );
  return promise;
}

describe("TLS on outbound connections", () => {
  test("a server is verified by its address or its name", async () => {
    const port = listen("member");
    const security = new DialSecurity(
      tls,
      () => terms,
      () => [],
    );
    expect(await dial(port, security)).toBe("hello");
    expect(await dial(port, security, "localhost")).toBe("hello");
  });

  test("a certificate for another name is rejected, unless verification is off", async () => {
    const port = listen("other");
    const security = new DialSecurity(
      tls,
      () => terms,
      () => [],
    );
    expect(await dial(port, security)).toContain("127.0.0.1");
    const settings = { ...terms.settings, verifiesPeer: false };
    const trusting = new DialSecurity(
      tls,
      () => ({ ...terms, settings }),
      () => [],
    );
    expect(await dial(port, trusting)).toBe("hello");
  });

  test("a discovered address may present a certificate for a configured name", async () => {
    const urls = [urlOf("127.0.0.1")];
    let current = terms;
    const security = new DialSecurity(
      tls,
      () => current,
      () => urls,
    );
    urls.push(urlOf("other.example"));
    expect(await dial(listen("other"), security)).toBe("hello");
    // From the second attempt on, a certificate for the address itself is accepted too.
    const member = listen("member");
    expect(await dial(member, security)).toContain("other.example");
    expect(await dial(member, security)).toBe("hello");
    // A reload reads the settings again, and the name is then expected as after a restart.
    current = { ...terms, settings: { ...terms.settings } };
    expect(await dial(listen("other"), security)).toBe("hello");
  });

  test("only pinned keys are accepted, if any are configured", async () => {
    const port = listen("member");
    const pinned = (owner: string): DialSecurity =>
      new DialSecurity(
        tls,
        () => ({ ...terms, pinnedKeys: [owner] }),
        () => [],
      );
    const key = createPublicKey(meshFiles["member.key"] ?? "");
    const der = key.export({ type: "spki", format: "der" });
    const digest = new Bun.CryptoHasher("sha256").update(der).digest("hex");
    expect(await dial(port, pinned(digest))).toBe("hello");
    expect(await dial(port, pinned("0".repeat(64)))).toBe(
      "TLS route handshake error: certificate not pinned",
    );
  });
});
