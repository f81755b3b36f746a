// Defines the tests that every host must pass for connections that upgrade from plaintext to TLS.

import { afterEach, describe, expect, test } from "bun:test";
import { X509Certificate } from "node:crypto";
import { NetworkError } from "../../../src/base/server-error.ts";
import type { Listener, Network, Socket, SocketHandlers } from "../../../src/ports/network.ts";
import type { Handshake, Tls, TlsSettings } from "../../../src/ports/tls.ts";
import type { TlsSession } from "../../../src/ports/tls-session.ts";
import { authority, client, early, expired, selfSigned, server, stranger } from "./certificates.ts";
import { Recorder } from "./test-client.ts";

const anybody: TlsSettings = {
  certificate: null,
  key: null,
  authorities: authority,
  verifiesPeer: false,
  minVersion: "1.2",
};
const asServer: Handshake = {
  side: "server",
  settings: { ...anybody, ...server },
  serverName: null,
  received: null,
  timeoutMillis: 10_000,
};
const asClient: Handshake = {
  side: "client",
  settings: { ...anybody, verifiesPeer: true },
  serverName: "localhost",
  received: null,
  timeoutMillis: 10_000,
};

function pemOf(der: Uint8Array): string {
  return new X509Certificate(der).toString();
}

type Outcome = TlsSession | NetworkError;

/**
 * One side of a connection. It records the plaintext phase, the result of the upgrade and the data
 * received afterwards.
 */
class Side {
  readonly plain: Recorder = new Recorder();
  readonly secured: Recorder = new Recorder();
  readonly outcome: Promise<Outcome>;
  readonly #resolve: (outcome: Outcome) => void;

  constructor() {
    const { promise, resolve } = Promise.withResolvers<Outcome>();
    this.outcome = promise;
    this.#resolve = resolve;
  }

  secure(tls: Tls, handshake: Handshake): Disposable {
    const open = (socket: Socket, session: TlsSession): SocketHandlers => {
      this.#resolve(session);
      return this.secured.opened(socket);
    };
    return tls.secure(this.plain.socket, handshake, open, this.#resolve);
  }
}

export function tlsContract(name: string, network: Network, tls: Tls): void {
  describe(name, () => {
    const listeners: Listener[] = [];

    afterEach(() => {
      for (const listener of listeners.splice(0)) {
        listener.stop();
      }
    });

    /**
     * Returns both sides after the server has sent its plaintext greeting, as in the NATS protocol.
     */
    async function greet(): Promise<{ near: Side; far: Side }> {
      const near = new Side();
      const far = new Side();
      const listener = network.listen({ host: "127.0.0.1", port: 0 }, (socket) => {
        socket.write(Buffer.from("INFO"), 0, 4);
        return near.plain.opened(socket);
      });
      listeners.push(listener);
      const address = { host: "127.0.0.1", port: listener.port, timeoutMillis: 10_000 };
      network.dial(
        address,
        (socket) => far.plain.opened(socket),
        (error) => {
          throw error;
        },
      );
      await far.plain.until(() => far.plain.received() === "INFO");
      return { near, far };
    }

    async function join(
      here: Partial<TlsSettings> = {},
      there: Partial<TlsSettings> = {},
      serverName = "localhost",
    ): Promise<{ near: Side; far: Side; outcomes: readonly Outcome[] }> {
      const { near, far } = await greet();
      near.secure(tls, { ...asServer, settings: { ...asServer.settings, ...here } });
      const settings = { ...asClient.settings, ...there };
      far.secure(tls, { ...asClient, settings, serverName });
      return { near, far, outcomes: await Promise.all([near.outcome, far.outcome]) };
    }

    test("both sides learn the negotiated parameters, and bytes arrive intact in both directions", async () => {
      const { near, far, outcomes } = await join();
      expect(outcomes).toMatchObject([
        { version: "1.3", serverName: "localhost", peerCertificate: null },
        { version: "1.3", peerCertificate: { subject: ["O=Midge", "CN=localhost"] } },
      ]);
      const large = "0123456789abcdef".repeat(256 * 1024);
      near.secured.send(large);
      far.secured.send(large);
      await far.secured.until(() => far.secured.receivedBytes === large.length);
      await near.secured.until(() => near.secured.receivedBytes === large.length);
      expect(far.secured.received() === large && near.secured.received() === large).toBe(true);
      expect(near.secured.socket.remoteAddress).toBe("127.0.0.1");
      far.secured.socket.end();
      await near.secured.until(() => near.secured.closes > 0);
      await far.secured.until(() => far.secured.closes > 0);
      expect([near.secured.failure, near.secured.closes, far.secured.closes]).toEqual([
        undefined,
        1,
        1,
      ]);
      expect([near.plain.closes, near.plain.receivedBytes]).toEqual([0, 0]);
    });

    // A busy server can get to the first bytes of a connection after the peer has given up on it.
    for (const handshake of [asServer, asClient]) {
      for (const how of ["end", "terminate"] as const) {
        test(`a ${handshake.side} handshake fails if the peer has already called ${how}`, async () => {
          const { near, far } = await greet();
          far.plain.socket[how]();
          await near.plain.until(() => near.plain.closes > 0);
          near.secure(tls, handshake);
          expect(await near.outcome).toBeInstanceOf(NetworkError);
          expect(near.plain.closes).toBe(1);
        });
      }
    }

    test("a client is identified by its certificate if one is requested", async () => {
      const { outcomes } = await join({ verifiesPeer: true }, client);
      expect(outcomes[0]).toMatchObject({
        peerCertificate: {
          subject: ["O=Midge", "CN=ann"],
          alternativeNames: "email:ann@example.com",
        },
      });
      const [session] = outcomes;
      const chain = session instanceof NetworkError ? [] : (session?.verifiedChain() ?? []);
      expect(chain.map(pemOf)).toEqual([client.certificate, authority]);
    });

    const unwelcome = { none: {}, stranger, expired, early, selfSigned };
    test.each(Object.entries(unwelcome))(
      "a client without a currently valid certificate is rejected: %s",
      async (_, shown) => {
        const { near, far } = await join({ verifiesPeer: true }, shown);
        expect(await near.outcome).toBeInstanceOf(NetworkError);
        // The client already considers the handshake complete, so it learns of the rejection
        // afterwards.
        await far.secured.until(() => far.secured.closes === 1);
        expect(near.secured.closes).toBe(0);
      },
    );

    test("a client rejects a server with another name or CA, unless verification is off", async () => {
      const rows = [
        [{}, "other.example"],
        [{ authorities: stranger.certificate }, "localhost"],
        [{ authorities: null }, "other.example"],
      ] as const;
      for (const [settings, serverName] of rows) {
        const refused = await join({}, settings, serverName);
        expect(refused.outcomes[1]).toBeInstanceOf(NetworkError);
        const { near, far, outcomes } = await join(
          {},
          { ...settings, verifiesPeer: false },
          serverName,
        );
        expect(outcomes[1]).toMatchObject({ version: "1.3" });
        near.secured.send("hello");
        await far.secured.until(() => far.secured.received() === "hello");
      }
    });

    test("a server can start the handshake after it has already read the first bytes", async () => {
      const { near, far } = await greet();
      near.plain.onData = () => {
        near.plain.onData = () => undefined;
        near.secure(tls, { ...asServer, received: Buffer.from(near.plain.received(), "latin1") });
      };
      far.secure(tls, asClient);
      expect(await near.outcome).toMatchObject({ version: "1.3" });
      far.secured.send("hello");
      await near.secured.until(() => near.secured.received() === "hello");
    });

    test("a peer that stays silent or does not speak TLS fails the handshake and is closed", async () => {
      const silent = await greet();
      silent.near.secure(tls, { ...asServer, timeoutMillis: 20 });
      expect(await silent.near.outcome).toMatchObject({ code: "ETIMEDOUT" });
      await silent.far.plain.until(() => silent.far.plain.closes === 1);
      const talking = await greet();
      talking.near.secure(tls, asServer);
      talking.far.plain.send('CONNECT {"verbose":false}\r\n');
      expect(await talking.near.outcome).toBeInstanceOf(NetworkError);
      await talking.far.plain.until(() => talking.far.plain.closes === 1);
    });

    test("a cancelled handshake reports nothing, and the connection is closed", async () => {
      const { near, far } = await greet();
      const heard: string[] = [];
      void near.outcome.then(() => heard.push("outcome"));
      near.secure(tls, asServer)[Symbol.dispose]();
      await far.plain.until(() => far.plain.closes === 1);
      expect(heard).toEqual([]);
    });
  });
}
