// Tests the URL resolver with an account server that responds, hangs, redirects, fails or returns
// wrong data.

import { expect, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { connect, credsAuthenticator } from "@nats-io/transport-node";
import { authority, server as certified } from "../contract/host/certificates.ts";
import { certificateFiles as files } from "../support/certificate-files.ts";
import { ServerProcess } from "../support/server-process.ts";
import { type TestAccount, TestOperator } from "../support/tokens.ts";
import { waitUntil } from "../support/wait-until.ts";

async function attempt(server: ServerProcess, account: TestAccount): Promise<string> {
  try {
    const authenticator = credsAuthenticator(account.credentials());
    const options = { servers: server.url, reconnect: false, timeout: 10_000, authenticator };
    const connection = await connect(options);
    await connection.close();
    return "in";
  } catch (error) {
    return String(error);
  }
}

test("an account is fetched when its first user connects, regardless of the responses for other accounts", async () => {
  const operator = new TestOperator();
  const names = ["good", "moved", "failing", "hanging", "large", "other"] as const;
  const [good, moved, failing, hanging, large, other] = names.map((name) => operator.account(name));
  if (!(good && moved && failing && hanging && large && other)) {
    throw new Error("six accounts");
  }
  const answers: Readonly<Record<string, () => Response | Promise<Response>>> = {
    [operator.system.id]: () => new Response(operator.system.token()),
    [good.id]: () => new Response(good.token()),
    [moved.id]: () => new Response("", { status: 302, headers: { location: "/elsewhere" } }),
    elsewhere: () => new Response(moved.token()),
    [failing.id]: () => new Response(failing.token(), { status: 500 }),
    [hanging.id]: () => new Promise<Response>(() => undefined),
    [large.id]: () => new Response("eyJ".repeat(2 ** 20)),
    [other.id]: () => new Response(good.token()),
  };
  const asked: string[] = [];
  using stub = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    fetch: (request) => {
      const name = new URL(request.url).pathname.split("/").at(-1) ?? "";
      asked.push(name);
      return answers[name]?.() ?? new Response("", { status: 404 });
    },
  });
  const url = `http://me:secret@127.0.0.1:${stub.port}/jwt/v1/accounts/`;
  const config = `operator: ${operator.token()}\nresolver: URL(${url})\n`;
  await using server = await ServerProcess.start({ config });
  const waiting = attempt(server, hanging);
  expect(await attempt(server, good)).toBe("in");
  expect(await attempt(server, good)).toBe("in");
  expect(asked.filter((name) => name === good.id)).toHaveLength(1);
  expect(await attempt(server, moved)).toBe("in");
  for (const account of [failing, large, other, operator.account("unknown")]) {
    expect(await attempt(server, account)).toMatch(/authorization violation/i);
  }
  expect(await waiting).toMatch(/authorization violation|timeout/i);
  expect(server.log()).toContain("status 500");
  expect(server.log()).not.toContain("secret");
});

test("the account server is contacted over TLS according to resolver_tls, also after a reload", async () => {
  const operator = new TestOperator();
  const accounts = ["one", "two"].map((name) => operator.account(name));
  const tokens = new Map(
    [operator.system, ...accounts].map((account) => [account.id, account.token()]),
  );
  using stub = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    tls: {
      cert: certified.certificate,
      key: certified.key,
      ca: authority,
      requestCert: true,
      rejectUnauthorized: true,
    },
    fetch: ({ url }) => new Response(tokens.get(url.split("/").at(-1) ?? "")),
  });
  const of = (block: string): string =>
    `operator: ${text}\nresolver: URL(https://localhost:${stub.port}/)\nresolver_tls { ${block} }\n`;
  const text = operator.token();
  const known = 'ca_file: "ca.pem", cert_file: "client.pem", key_file: "client.key"';
  await using server = await ServerProcess.start({ files, config: of(known) });
  const [one, two] = accounts;
  expect(one && (await attempt(server, one))).toBe("in");
  writeFileSync(join(server.directory, "server.conf"), of('ca_file: "ca.pem"'));
  server.signal("SIGHUP");
  await waitUntil("the reload", () => server.log().includes("Reloaded server configuration"));
  expect(two && (await attempt(server, two))).toMatch(/authorization violation/i);
  await expect(ServerProcess.start({ files, config: of('ca_file: "none.pem"') })).rejects.toThrow(
    /none.pem/,
  );
});

test("a reload can change the URL of the account server", async () => {
  const operator = new TestOperator();
  const account = operator.account("A");
  using stub = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    fetch: ({ url }) => {
      const isAccount = url.endsWith(`/new/${account.id}`);
      return new Response((isAccount ? account : operator.system).token());
    },
  });
  const token = operator.token();
  const config = (path: string): string =>
    `operator: ${token}\nresolver: URL(http://127.0.0.1:${stub.port}/${path}/)\n`;
  await using server = await ServerProcess.start({ config: config("old") });
  expect(await attempt(server, account)).toMatch(/authorization violation/i);
  writeFileSync(join(server.directory, "server.conf"), config("new"));
  server.signal("SIGHUP");
  await waitUntil("the reload", () => server.log().includes("Reloaded server configuration"));
  expect(await attempt(server, account)).toBe("in");
});

test("the system account and an exporter are fetched again after the account server failed", async () => {
  const operator = new TestOperator();
  const [importer, exporter] = [operator.account("I"), operator.account("E")];
  const news = { subject: "news", type: "stream" };
  const tokens = new Map([
    ["", ""],
    [importer.id, importer.token({ imports: [{ ...news, account: exporter.id }] })],
  ]);
  using stub = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    fetch: ({ url }) => {
      const token = tokens.get(url.split("/").at(-1) ?? "");
      return new Response(token, { status: token === undefined ? 503 : 200 });
    },
  });
  const config = `operator: ${operator.token()}\nresolver: URL(http://127.0.0.1:${stub.port}/)\n`;
  await using server = await ServerProcess.start({ config, monitoring: true });
  expect(await attempt(server, importer)).toBe("in");
  const detail = async ({ id }: TestAccount): Promise<string> =>
    (await fetch(`http://127.0.0.1:${server.monitoringPort}/accountz?acc=${id}`)).text();
  expect(await detail(importer)).toContain('"complete": false');
  tokens.set(exporter.id, exporter.token({ exports: [news] }));
  tokens.set(operator.system.id, operator.system.token());
  await waitUntil("the import", async () => (await detail(importer)).includes('"complete": true'));
  await waitUntil("the system account", async () =>
    (await detail(operator.system)).includes('"name_tag": "SYS"'),
  );
  tokens.clear();
  await expect(ServerProcess.start({ config })).rejects.toThrow(/system account/);
});
