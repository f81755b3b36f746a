// Tests TLS with the official client and other clients against a server process.

import { describe, expect, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { type ConnectionOptions, connect as connectTls, type TLSSocket } from "node:tls";
import { connect, type NatsConnection, type TlsOptions } from "@nats-io/transport-node";
import { authority, client, stranger } from "../contract/host/certificates.ts";
import { der, extension, issueCertificate } from "../support/certificate-authority.ts";
import { certificateFiles as files, serverFiles } from "../support/certificate-files.ts";
import { RawClient } from "../support/raw-client.ts";
import { ServerProcess, serverCommand } from "../support/server-process.ts";
import { waitUntil } from "../support/wait-until.ts";

const ann: TlsOptions = { ca: authority, cert: client.certificate, key: client.key };
const other: TlsOptions = { ca: authority, cert: stranger.certificate, key: stranger.key };

function start(block: string, rest = ""): Promise<ServerProcess> {
  const config = `tls { ${serverFiles}, ${block} }\n${rest}`;
  return ServerProcess.start({ monitoring: true, files, config });
}

function dial({ port }: ServerProcess, tls?: TlsOptions): Promise<NatsConnection> {
  const options = { servers: `localhost:${port}`, reconnect: false, timeout: 5000 };
  return connect(tls === undefined ? options : { ...options, tls });
}

async function connections(server: ServerProcess, query: string): Promise<readonly object[]> {
  const page = await server.page(`/connz?${query}`);
  return page["connections"] as readonly object[];
}

/** Whether messages of every size arrive whole. */
async function exchanges(connection: NatsConnection): Promise<boolean> {
  const subscription = connection.subscribe("echo", {
    callback: (_, message) => void message.respond(message.data),
  });
  for (const size of [0, 1, 5000, 70_000, 1_000_000]) {
    const sent = new Uint8Array(size).map((_, index) => index % 251);
    const { data } = await connection.request("echo", sent, { timeout: 5000 });
    if (Buffer.compare(data, sent) !== 0) {
      return false;
    }
  }
  subscription.unsubscribe();
  return true;
}

describe("clients over TLS", () => {
  test("are listed with the negotiated parameters, and receive messages intact", async () => {
    await using server = await start("timeout: 5");
    const connection = await dial(server, { ca: authority });
    expect(await exchanges(connection)).toBe(true);
    expect(connection.info).toMatchObject({ tls_required: true });
    expect(await connections(server, "auth=1")).toMatchObject([
      { tls_version: "1.3", tls_cipher_suite: expect.stringMatching(/^TLS_/) },
    ]);
    expect(await server.page("/varz")).toMatchObject({
      tls_required: true,
      tls_timeout: 5,
      tls_cert_not_after: expect.stringMatching(/^21\d\d-/),
    });
    await connection.close();
  });

  test("must present a certificate from the right CA if one is required", async () => {
    await using server = await start("verify: true");
    const connection = await dial(server, ann);
    expect(await connections(server, "auth=1")).toMatchObject([
      {
        tls_peer_certs: [
          {
            subject: "CN=ann,O=Midge",
            spki_sha256: expect.stringMatching(/^[0-9a-f]{64}$/),
            cert_sha256: expect.stringMatching(/^[0-9a-f]{64}$/),
          },
        ],
      },
    ]);
    await connection.close();
    await expect(dial(server, { ca: authority })).rejects.toThrow();
    await expect(dial(server, other)).rejects.toThrow();
    await waitUntil("both refusals", async () => {
      const closed = (await connections(server, "state=closed")) as { reason: string }[];
      return closed.filter(({ reason }) => reason === "TLS Handshake Failure").length === 2;
    });
  });

  test("may omit the certificate if verification is optional, but not present a wrong one", async () => {
    await using server = await start("verify: optional");
    const [known, anonymous] = [await dial(server, ann), await dial(server, { ca: authority })];
    const listed = (await connections(server, "auth=1")) as { tls_peer_certs?: unknown[] }[];
    expect(listed.map((one) => one.tls_peer_certs?.length)).toEqual([1, undefined]);
    await Promise.all([known.close(), anonymous.close()]);
    await expect(dial(server, other)).rejects.toThrow();
  });

  test("are the users that their certificates name", async () => {
    const users = 'authorization { users: [{user: "ann@example.com"}, {user: bob, password: b}] }';
    await using server = await start("verify_and_map: true", users);
    const connection = await dial(server, ann);
    expect(await connections(server, "auth=1")).toMatchObject([
      { authorized_user: "ann@example.com" },
    ]);
    await connection.close();
    expect(server.log()).not.toContain("found in connect proto");
    const otherName = { servers: `localhost:${server.port}`, user: "bob", tls: ann };
    const sameUser = await connect(otherName);
    expect(await connections(server, "auth=1")).toMatchObject([
      { authorized_user: "ann@example.com" },
    ]);
    await sameUser.close();
    expect(server.log()).toContain(
      'User "bob" found in connect proto, but user required from cert',
    );
  });

  test("can be restricted to pinned certificates", async () => {
    const block = (key: string): string => `verify: true, pinned_certs: ["${key}"]`;
    await using server = await start(block("0".repeat(64)));
    await expect(dial(server, ann)).rejects.toThrow();
    await waitUntil("the refusal", () => server.log().includes("certificate not pinned"));
  });

  test("can coexist with plaintext clients if allow_non_tls is set", async () => {
    await using server = await start("timeout: 5", "allow_non_tls: true");
    using raw = await RawClient.open(server.port);
    const secured = await dial(server, { ca: authority });
    secured.subscribe("a", { callback: (_, message) => void message.respond("yes") });
    await secured.flush();
    raw.send("SUB r 1\r\nPUB a r 0\r\n\r\n");
    expect(await raw.until("yes")).toContain("MSG r 1 3");
    await secured.close();
  });

  test.each(["auto", "300ms"])(
    "can start with the handshake or wait for INFO: %s",
    async (delay) => {
      await using server = await start(`handshake_first: "${delay}"`);
      // On a busy machine the handshake may start after the server's fallback delay, so retry.
      const early = await waitUntil("who begins at once", () =>
        dial(server, { ca: authority, handshakeFirst: true }).catch(() => null),
      );
      expect(await exchanges(early)).toBe(true);
      expect(await connections(server, "")).toMatchObject([{ tls_first: true }]);
      await early.close();
      const late = await dial(server, { ca: authority });
      expect(await exchanges(late)).toBe(true);
      expect(await connections(server, "")).toMatchObject([{ tls_version: "1.3" }]);
      expect(await connections(server, "")).not.toMatchObject([{ tls_first: true }]);
      await late.close();
    },
  );
});

test("invalid or incomplete handshakes are closed in time and do not block other clients", async () => {
  await using server = await start("timeout: 1");
  const beginning = Buffer.from("16030100c8010000c40303", "hex");
  const words = [
    beginning,
    Buffer.alloc(3000, 0x16),
    Buffer.concat([beginning, Buffer.alloc(500, 7)]),
    Buffer.from("GET / HTTP/1.1\r\n\r\n"),
    Buffer.from("PING\r\n"),
    Buffer.alloc(0),
  ];
  const clients = await Promise.all(
    Array.from({ length: 60 }, () => RawClient.open(server.port, null)),
  );
  for (const [index, one] of clients.entries()) {
    one.send(words[index % words.length] ?? beginning);
  }
  const good = await dial(server, { ca: authority });
  await good.flush();
  // The server may have sent a TLS alert to some of them.
  await Promise.all(clients.map((one) => one.untilClosed()));
  await good.flush();
  await good.close();
  expect(server.log()).not.toContain("[FTL]");
});

describe("the diagnosis reports", () => {
  const reports = (server: ServerProcess, text: string): Promise<unknown> =>
    waitUntil(text, async () =>
      JSON.stringify((await server.page("/dashboard/cluster"))["findings"]).includes(text),
    );

  test("clients without a certificate, but not probes that speak no TLS", async () => {
    await using server = await start("verify: true, timeout: 30");
    for (let count = 0; count < 5; count++) {
      const probe = await RawClient.open(server.port, null);
      probe.send(Buffer.from("GET / HTTP/1.1\r\n\r\n"));
      await probe.untilClosed();
    }
    for (let count = 0; count < 6; count++) {
      await expect(dial(server, { ca: authority })).rejects.toThrow();
    }
    await reports(server, '"6 connections were rejected recently: the TLS handshake failed');
  });

  test("clients beyond connection_rate_limit", async () => {
    await using server = await start("connection_rate_limit: 1, timeout: 30");
    await waitUntil("a throttled client", async () => {
      const tries = [1, 2, 3].map(async () => (await dial(server, { ca: authority })).close());
      await Promise.allSettled(tries);
      return JSON.stringify(await connections(server, "state=closed")).includes("Maximum Conn");
    });
    await reports(server, "the server is at its connection limit");
  });
});

/** Returns the name in the certificate that the server presents for this SNI server name. */
async function shownTo(
  { port }: { readonly port: number },
  servername: string,
  options: ConnectionOptions = {},
): Promise<string> {
  const socket: TLSSocket = connectTls({ port, servername, rejectUnauthorized: false, ...options });
  const { promise, resolve, reject } = Promise.withResolvers<string>();
  socket.on("secureConnect", () => resolve(String(socket.getPeerCertificate().subject.CN)));
  socket.on("error", reject);
  try {
    return await promise;
  } finally {
    socket.destroy();
  }
}

/** Starts a server whose client, monitoring and HTTP gateway ports share one tls block. */
async function startWithHttps(block: string, own: Readonly<Record<string, string>>) {
  const server = await ServerProcess.start({
    files: own,
    config: `https: "127.0.0.1:-1"
      tls { ${block}, handshake_first: true }
      http_gateway { listen: "127.0.0.1:-1", tls { ${block} } }`,
  });
  const gateway = await waitUntil("the gateway", () =>
    /gateway requests on https:\S+:(\d+)/.exec(server.log()),
  );
  const ports = [server.port, server.monitoringPort, Number(gateway[1])];
  return { server, ports };
}

test("each client gets the certificate for the server name it requested, also over HTTPS", async () => {
  const names = {
    first: ["DNS:*.a.test"],
    second: ["DNS:x.a.test", "DNS:B.test", "DNS:*.internal"],
  };
  const own = Object.entries(names).flatMap(([subject, list]) => {
    const { certificate, key } = issueCertificate({ subject, names: list });
    return [
      [`${subject}.pem`, certificate],
      [`${subject}.key`, key],
    ];
  });
  const pairs = Object.keys(names).map(
    (name) => `{ cert_file: ${name}.pem, key_file: ${name}.key }`,
  );
  const started = await startWithHttps(`certs: [${pairs.join(", ")}]`, Object.fromEntries(own));
  await using _server = started.server;
  for (const port of started.ports) {
    const requested = ["x.a.test", "b.test", "hub.internal", "example.com"];
    const shown = await Promise.all(requested.map((name) => shownTo({ port }, name)));
    expect(shown).toEqual(["first", "second", "second", "first"]);
  }
});

test.each([
  ["", false],
  [
    ', cipher_suites: ["TLS_RSA_WITH_AES_128_GCM_SHA256"], allow_insecure_cipher_suites: true',
    true,
  ],
])("RSA key exchange is accepted only if it is configured%s", async (setting, isAccepted) => {
  const { certificate, key } = issueCertificate({ subject: "a", hasRsaKey: true });
  const own = { "a.pem": certificate, "a.key": key };
  const started = await startWithHttps(`cert_file: a.pem, key_file: a.key${setting}`, own);
  await using _server = started.server;
  for (const port of started.ports) {
    const options = { maxVersion: "TLSv1.2", ciphers: "AES128-GCM-SHA256" } as const;
    expect(await shownTo({ port }, "a", options).then(Boolean, () => false)).toBe(isAccepted);
  }
});

test("a damaged certificate in the CA file is skipped with a warning", async () => {
  const damaged = "# old\n-----BEGIN CERTIFICATE-----\nAAAA\n";
  await using server = await ServerProcess.start({
    files: { ...files, "ca.pem": damaged + authority },
    config: `tls { ${serverFiles}, verify: true }`,
  });
  await (await dial(server, ann)).close();
  await waitUntil("the warning", () =>
    server.log().includes("ca.pem: skipped a damaged certificate at line 2"),
  );
});

test("websockets with a tls block are encrypted, while other listeners stay plaintext", async () => {
  const config = `websocket { listen: "127.0.0.1:-1", tls { ${serverFiles} } }`;
  await using server = await ServerProcess.start({ monitoring: true, files, config });
  const url = `wss://localhost:${server.websocketPort}`;
  const socket = new WebSocket(url, { tls: { ca: authority } } as never);
  const heard: string[] = [];
  socket.binaryType = "arraybuffer";
  socket.onmessage = ({ data }): void => {
    heard.push(Buffer.from(data as ArrayBuffer).toString("latin1"));
  };
  await waitUntil("the greeting", () => heard.join("").startsWith("INFO "));
  const payload = "x".repeat(200_000);
  socket.send(`CONNECT {"verbose":false}\r\nSUB a 1\r\nPUB a ${payload.length}\r\n${payload}\r\n`);
  await waitUntil("the message", () => heard.join("").endsWith(`${payload}\r\n`));
  expect(await connections(server, "")).toMatchObject([{ type: "websocket", tls_version: "1.3" }]);
  expect(server.log()).toContain("Listening for websocket clients on wss://");
  socket.close();
  using plain = await RawClient.open(server.port);
  await plain.roundTrip();
});

test("monitoring endpoints are served over TLS with the current certificate", async () => {
  const config = `https: "127.0.0.1:-1"\ntls { ${serverFiles}, verify: true, min_version: "1.3" }`;
  await using server = await ServerProcess.start({ files, config });
  const page = async (ca: string): Promise<unknown> => {
    const url = `https://localhost:${server.monitoringPort}/varz`;
    const answer = await fetch(url, { tls: { ca }, keepalive: false });
    return answer.json();
  };
  expect(await page(authority)).toMatchObject({
    http_port: 0,
    https_port: server.monitoringPort,
    tls_required: true,
  });
  const shown = (): Promise<string> => shownTo({ port: server.monitoringPort }, "localhost");
  expect(await shown()).toBe("localhost");
  for (const kind of ["pem", "key"]) {
    writeFileSync(join(server.directory, `server.${kind}`), files[`stranger.${kind}`] ?? "");
  }
  server.signal("SIGHUP");
  await waitUntil("the reload", () => server.log().includes("Reloaded server configuration"));
  expect(await shown()).toBe("ann");
});

describe("a reload", () => {
  test("applies a renewed certificate, and is rejected entirely if the certificate is invalid", async () => {
    await using server = await start("handshake_first: true");
    expect(await shownTo(server, "localhost")).toBe("localhost");
    const replace = (file: string, by: string): void =>
      writeFileSync(join(server.directory, file), files[by] ?? "");
    replace("server.pem", "stranger.pem");
    server.signal("SIGHUP");
    await waitUntil("the refusal", () =>
      server.log().includes("tls: private key does not match public key"),
    );
    expect(await shownTo(server, "localhost")).toBe("localhost");
    replace("server.key", "stranger.key");
    server.signal("SIGHUP");
    await waitUntil("the reload", () => server.log().includes("Reloaded: tls = enabled"));
    expect(await shownTo(server, "localhost")).toBe("ann");
  });
});

test("a block without a certificate advertises TLS for a load balancer, and fails handshakes", async () => {
  const config = "tls {}\nallow_non_tls: true";
  await using server = await ServerProcess.start({ monitoring: true, config });
  await expect(dial(server, { ca: authority })).rejects.toThrow();
  await waitUntil("the error", () => server.log().includes("tls: no certificates configured"));
  const connection = await connect({ servers: `127.0.0.1:${server.port}`, tls: null });
  expect(connection.info).toMatchObject({ tls_available: true });
  expect(await server.page("/varz")).toMatchObject({ connections: 1 });
  await connection.close();
});

test("the startup log and config check say how to reissue a certificate that cannot sign", async () => {
  const extensions = [extension("551d0f", der(0x03, Uint8Array.of(5, 0x20)))];
  const { certificate, key } = issueCertificate({ subject: "a", hasRsaKey: true, extensions });
  const config = "tls { cert_file: a.pem, key_file: a.key }";
  await using server = await ServerProcess.start({
    config,
    files: { "a.pem": certificate, "a.key": key, "a.conf": config },
  });
  const advice = /TLS certificate a\.pem lacks .* reissue it with keyUsage=digitalSignature/;
  await waitUntil("the warning", () => advice.test(server.log()));
  const { stdout } = Bun.spawn([...serverCommand(), "config", "check", "a.conf"], {
    cwd: server.directory,
  });
  expect(await stdout.text()).toMatch(advice);
});
