import { afterAll, expect, test } from "bun:test";
import { BunHttpClient } from "../../../../src/host/network/bun-http-client.ts";
import type { TlsSettings } from "../../../../src/ports/tls.ts";
import { authority, client, server, stranger } from "../../../contract/host/certificates.ts";
import { lacks } from "../../../support/system-features.ts";

/** This server requires a client certificate. */
const stub = Bun.serve({
  hostname: "127.0.0.1",
  port: 0,
  tls: {
    cert: server.certificate,
    key: server.key,
    ca: authority,
    requestCert: true,
    rejectUnauthorized: true,
  },
  fetch: () => new Response("here"),
});
afterAll(() => stub.stop(true));

const known: TlsSettings = {
  ...client,
  authorities: authority,
  verifiesPeer: true,
  minVersion: "1.2",
};

function get(
  tls: TlsSettings | null,
  { hostname, port } = stub,
  http = new BunHttpClient(),
): Promise<string> {
  return http
    .get(`https://${hostname}:${port}/`, { timeoutMillis: 10_000, maxBytes: 100, tls })
    .then(
      ({ body }) => body,
      ({ message }) => `failed: ${message}`,
    );
}

test("the client presents its certificate, and requires one signed by the CA for the server's name", async () => {
  expect(await get(known)).toBe("here");
  expect(await get(null)).toStartWith("failed: ");
  expect(await get({ ...known, certificate: null, key: null })).toStartWith("failed: ");
  const doubtful = { ...known, authorities: stranger.certificate };
  expect(await get(doubtful)).toStartWith("failed: ");
  expect(await get({ ...doubtful, verifiesPeer: false })).toBe("here");
});

test.skipIf(lacks("127.0.0.2"))(
  "a connection is reused only with the settings that verified it",
  async () => {
    const http = new BunHttpClient();
    const serve = (hostname: string): Bun.Server<undefined> =>
      Bun.serve({
        hostname,
        port: 0,
        tls: { cert: server.certificate, key: server.key },
        fetch: (request, own) => new Response(`port ${own.requestIP(request)?.port}`),
      });
    await using right = serve("127.0.0.1");
    await using misnamed = serve("127.0.0.2");
    const first = await get(known, right, http);
    expect(first).toStartWith("port ");
    expect(await get(known, right, http)).toBe(first);
    const otherAuthority = { ...known, authorities: stranger.certificate };
    expect(await get(otherAuthority, right, http)).toStartWith("failed: ");
    expect(await get({ ...known, verifiesPeer: false }, misnamed, http)).toStartWith("port ");
    expect(await get(known, misnamed, http)).toStartWith("failed: x509: ");
  },
);

test("the client refuses a server below its minimum version of TLS", async () => {
  const tls = { cert: server.certificate, key: server.key, maxVersion: "TLSv1.2" } as const;
  await using old = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    tls,
    fetch: () => new Response("old"),
  });
  expect(await get(known, old)).toBe("old");
  expect(await get({ ...known, minVersion: "1.3" }, old)).toStartWith("failed: ");
});
