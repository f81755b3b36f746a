// Tests `ocsp_peer` and `ocsp_cache` against the responses of `openssl ocsp`.

import { describe, expect, test } from "bun:test";
import { once } from "node:events";
import { existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { connect as connectTls } from "node:tls";
import { connect, type NatsConnection } from "@nats-io/transport-node";
import { type Issued, issueCertificate, localNames } from "../support/certificate-authority.ts";
import { hasOpenssl, OcspResponder } from "../support/ocsp-responder.ts";
import { ServerProcess } from "../support/server-process.ts";
import { waitUntil } from "../support/wait-until.ts";

const pair = "cert_file: own.pem, key_file: own.key, ca_file: ca.pem, timeout: 10";
/** With these settings, a response without a next update has always expired. */
const noLifetime = "allowed_clockskew: 0, cache_ttl_when_next_update_unset: 0";
const systemLogin =
  "accounts { SYS { users: [{ user: s, password: s }] } }, system_account: SYS, no_auth_user: s";

function tlsBlock(settings = ""): string {
  return `tls { ${pair}, verify: true, ocsp_peer { verify: true, ca_timeout: 5, ${settings} } }\n`;
}

function withoutResponder(ca: OcspResponder): Issued {
  return issueCertificate({ issuer: ca.root, subject: "plain", names: localNames });
}

function start(
  ca: OcspResponder,
  config: string,
  own = withoutResponder(ca),
): Promise<ServerProcess> {
  const files = { "own.pem": own.certificate, "own.key": own.key, "ca.pem": ca.root.alone };
  return ServerProcess.start({ monitoring: true, files, config });
}

async function reload(server: ServerProcess, config: string): Promise<void> {
  const reloads = (): number => server.log().split("Reloaded server configuration").length;
  const before = reloads();
  writeFileSync(join(server.directory, "server.conf"), config);
  server.signal("SIGHUP");
  await waitUntil("the reload", () => reloads() > before);
}

function dial(ca: OcspResponder, { port }: ServerProcess, peer: Issued): Promise<NatsConnection> {
  const tls = { ca: ca.root.alone, cert: peer.certificate, key: peer.key };
  return connect({ servers: `localhost:${port}`, reconnect: false, timeout: 10_000, tls });
}

/** Returns the names of the peers that can connect. */
async function accepted(
  ca: OcspResponder,
  server: ServerProcess,
  peers: Record<string, Issued>,
): Promise<string[]> {
  const names: string[] = [];
  for (const [name, peer] of Object.entries(peers)) {
    const connection = await dial(ca, server, peer).catch(() => null);
    if (connection !== null) {
      names.push(name);
      await connection.close();
    }
  }
  return names;
}

describe.skipIf(!hasOpenssl)("with openssl installed", () => {
  test("a client needs a current, good and authentic response for its whole chain", async () => {
    using ca = new OcspResponder();
    await using server = await start(ca, tlsBlock(noLifetime) + systemLogin);
    const signing = { subject: "responder", usages: ["ocspSigning"] } as const;
    const delegate = issueCertificate({ ...signing, issuer: ca.root, hasRsaKey: true });
    const withoutSigner = { flags: ["-ndays", "1", "-resp_no_certs", "-resp_key_id"] };
    const good = {
      good: ca.issue("good"),
      bare: ca.issue("bare", withoutSigner),
      delegated: ca.issue("delegated", { signer: delegate }),
      deep: ca.issue("deep", withoutSigner, { issuer: ca.issue("middle", {}, { isCa: true }) }),
    };
    expect(await accepted(ca, server, good)).toEqual(Object.keys(good));

    const watcher = await dial(ca, server, withoutResponder(ca));
    const events = watcher.subscribe("$SYS.SERVER.*.OCSP.PEER.>")[Symbol.asyncIterator]();
    await watcher.flush();
    const otherRoot = issueCertificate({ subject: "root", isCa: true });
    const revokedCa = ca.issue("revokedCa", { status: "revoked" }, { isCa: true });
    const invalid = "Failed OCSP response parse";
    const rejections: readonly (readonly [Issued, string])[] = [
      [ca.issue("revoked", { status: "revoked" }), "Invalid OCSP response status: revoked"],
      [ca.issue("a,b", { status: "revoked" }), "Invalid OCSP response status: revoked"],
      [
        ca.issue("orphan", withoutSigner, { issuer: revokedCa }),
        "Invalid OCSP response status: revoked",
      ],
      [ca.issue("unknown", { status: "unknown" }), "Invalid OCSP response status: unknown"],
      [ca.issue("expired", { flags: [] }), "OCSP response not in effectivity window"],
      [ca.issue("damaged", { flags: ["-ndays", "1", "-badsig"] }), invalid],
      [ca.issue("otherRoot", { signer: otherRoot }), invalid],
      [
        ca.issue("foreign", { signer: issueCertificate({ ...signing, issuer: otherRoot }) }),
        invalid,
      ],
      [ca.issue("swapped", { respond: () => new Response(ca.responses.get("good")) }), invalid],
      [ca.issue("html", { respond: () => new Response("<html>") }), invalid],
      [ca.issue("byPeer", { signer: good.good }), "Invalid OCSP response delegation: CN=byPeer"],
      [
        ca.issue("missing", { respond: () => new Response("", { status: 404 }) }),
        "Failed OCSP response fetch",
      ],
    ];
    for (const [peer, reason] of rejections) {
      expect(await accepted(ca, server, { peer })).toEqual([]);
      expect((await events.next()).value.json()).toMatchObject({
        reason,
        link: { issuer: "CN=root" },
      });
      expect((await events.next()).value.json()).toMatchObject({
        type: "io.nats.server.advisory.v1.ocsp_peer_reject",
        kind: "Client",
        reason: "client not OCSP valid",
      });
    }
    const varz = await server.page("/varz");
    expect(varz["tls_ocsp_peer_verify"]).toBe(true);
    expect(varz["ocsp_peer_cache"]).toEqual({
      cache_type: "local",
      cache_misses: 18,
      cached_responses: 10,
      cached_good_responses: 6,
      cached_revoked_responses: 3,
      cached_unknown_responses: 1,
    });
  });

  test("each setting changes which clients are accepted, from the reload that enables it", async () => {
    using ca = new OcspResponder();
    await using server = await start(ca, tlsBlock("verify: false"));
    const peers = {
      revoked: ca.issue("revoked", { status: "revoked" }),
      unknown: ca.issue("unknown", { status: "unknown" }),
      undated: ca.issue("undated", { flags: [] }),
      missing: ca.issue("missing", { respond: () => new Response("") }),
    };
    expect(await accepted(ca, server, peers)).toEqual(Object.keys(peers));
    expect(server.log()).not.toContain("OCSP");
    const expected = {
      "allowed_clockskew: 0": ["undated"],
      "cache_ttl_when_next_update_unset: 0": ["undated"],
      [noLifetime]: [],
      "unknown_is_good: true": ["unknown", "undated"],
      "allow_when_ca_unreachable: true": ["undated", "missing"],
      "warn_only: true": Object.keys(peers),
    };
    for (const [settings, names] of Object.entries(expected)) {
      await reload(server, tlsBlock(settings));
      expect([settings, await accepted(ca, server, peers)]).toEqual([settings, names]);
    }
    await reload(server, tlsBlock('ca_timeout: "50ms", allow_when_ca_unreachable: true'));
    const silent = ca.issue("silent", { respond: () => Promise.withResolvers<Response>().promise });
    expect(await accepted(ca, server, { silent })).toEqual(["silent"]);
  });

  test("cached responses outlast the server and an outage of the responder", async () => {
    using ca = new OcspResponder();
    const cache = (more: string): string =>
      `ocsp_cache { local_store: "${ca.directory}/cache", ${more} }`;
    const good = ca.issue("good");
    const revoked = ca.issue("revoked", { status: "revoked", flags: [] });
    {
      await using first = await start(ca, tlsBlock() + cache("save_interval: 1"));
      expect(await accepted(ca, first, { good, again: good })).toEqual(["good", "again"]);
      expect(ca.requests).toBe(1);
      await waitUntil("the cache file", () => existsSync(join(ca.directory, "cache/cache.json")));
      expect(await accepted(ca, first, { revoked })).toEqual([]);
    }
    ca.isAvailable = false;
    const lenient = tlsBlock(`${noLifetime}, allow_when_ca_unreachable: true`);
    await using server = await start(ca, lenient + cache("preserve_revoked: true"));
    expect(await accepted(ca, server, { revoked, again: revoked })).toEqual([]);
    await reload(server, lenient + cache(""));
    expect(await accepted(ca, server, { revoked, again: revoked })).toEqual(["again"]);
    await reload(server, tlsBlock() + cache(""));
    expect(await accepted(ca, server, { good })).toEqual(["good"]);
    await reload(server, tlsBlock() + cache("type: none"));
    expect(await accepted(ca, server, { good })).toEqual([]);
  });

  test.each(["TLSv1.2", "TLSv1.3"] as const)(
    "input during the check takes effect only if it passes: %s",
    async (maxVersion) => {
      using ca = new OcspResponder();
      await using server = await start(
        ca,
        `tls { ${pair}, verify: true, handshake_first: true, ocsp_peer: true }`,
      );
      const publishes = `PUB a 1000\r\n${"x".repeat(1000)}\r\n`.repeat(2000);
      for (const status of ["revoked", "good"] as const) {
        const { certificate: cert, key } = ca.issue(status, { status });
        const socket = connectTls({
          host: "127.0.0.1",
          port: server.port,
          ca: ca.root.alone,
          cert,
          key,
          maxVersion,
        });
        socket.write(`CONNECT {"verbose":false}\r\n${publishes}PING\r\n`);
        const gotPong = await new Promise((resolve) => {
          socket.on("data", (chunk) => {
            if (chunk.includes("PONG")) {
              resolve(true);
            }
          });
          socket.on("error", () => resolve(false)).on("close", () => resolve(false));
        });
        socket.destroy();
        expect(gotPong).toBe(status === "good");
      }
      expect((await server.page("/varz"))["in_msgs"]).toBe(2000);
    },
  );

  test.each(["TLSv1.2", "TLSv1.3"] as const)(
    "a client that closes during the check publishes only if it passes: %s",
    async (maxVersion) => {
      using ca = new OcspResponder();
      await using server = await start(
        ca,
        `tls { ${pair}, verify: true, handshake_first: true, ocsp_peer: true }`,
      );
      const closed = async (): Promise<Record<string, unknown>[]> =>
        (await server.page("/connz?state=closed"))["connections"] as Record<string, unknown>[];
      const ports: (number | undefined)[] = [];
      for (const status of ["revoked", "good"] as const) {
        const { certificate: cert, key } = ca.issue(status, { status });
        const options = { host: "127.0.0.1", port: server.port, ca: ca.root.alone };
        const socket = connectTls({ ...options, cert, key, maxVersion });
        await once(socket.on("error", () => undefined).resume(), "secureConnect");
        ports.push(socket.localPort);
        // The server finds the input and close_notify in one read.
        server.signal("SIGSTOP");
        socket.end(`CONNECT {"verbose":false}\r\n${"PUB a 1\r\nx\r\n".repeat(10)}`);
        await once(socket, "finish");
        server.signal("SIGCONT");
        await waitUntil("the close", async () => (await closed()).length === ports.length);
      }
      expect(await closed()).toMatchObject([
        { ip: "127.0.0.1", port: ports[0], in_msgs: 0, reason: "TLS Handshake Failure" },
        { ip: "127.0.0.1", port: ports[1], in_msgs: 10, reason: "Client Closed" },
      ]);
    },
  );

  test.each([
    ["good", "good", "tls", null],
    ["good", "revoked", "tls", "client not OCSP valid"],
    ["revoked", "good", "tls", "server not OCSP valid"],
    ["good", "good", "wss", null],
    ["good", "revoked", "wss", "client not OCSP valid"],
    ["revoked", "good", "wss", "server not OCSP valid"],
  ] as const)(
    "a %s hub and a %s leaf node check each other over %s",
    async (ofHub, ofLeaf, scheme, error) => {
      using ca = new OcspResponder();
      const listener = `{ listen: "127.0.0.1:-1", ${tlsBlock()} }`;
      await using hub = await start(
        ca,
        `leafnodes ${listener}\nwebsocket ${listener}`,
        ca.issue("hub", { status: ofHub }),
      );
      const { leaf: listening } = (await hub.page("/varz")) as { leaf: { port: number } };
      const url = `${scheme}://127.0.0.1:${scheme === "tls" ? listening.port : hub.websocketPort}`;
      const remote = `{ url: "${url}", tls { ${pair}, ocsp_peer: true } }`;
      await using leaf = await start(
        ca,
        `leafnodes { remotes: [${remote}] }`,
        ca.issue("leaf", { status: ofLeaf }),
      );
      const links = async (): Promise<unknown> => (await hub.page("/leafz"))["leafnodes"];
      await waitUntil("the result", async () =>
        error === null ? (await links()) === 1 : (hub.log() + leaf.log()).includes(error),
      );
      expect(await links()).toBe(error === null ? 1 : 0);
    },
  );
});
