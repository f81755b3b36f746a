import { describe, expect, test } from "bun:test";
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { networkInterfaces, tmpdir } from "node:os";
import { join } from "node:path";
import { connect } from "@nats-io/transport-node";
import { createServer, type EmbeddedServer, ServerError } from "../../src/index.ts";
import { certificateFiles } from "../support/certificate-files.ts";
import { temporaryDirectory } from "../support/nats-stores/kept-stores.ts";

const hasIpv6 = Object.values(networkInterfaces()).some((entries) =>
  entries?.some(({ address }) => address === "::1"),
);

/** Returns the message of the startup error, or "" if there was none. */
async function refusal(starting: Promise<EmbeddedServer>): Promise<string> {
  try {
    await (await starting).stop();
    return "";
  } catch (failure) {
    expect(failure).toBeInstanceOf(ServerError);
    return failure instanceof ServerError ? failure.message : "";
  }
}

describe("an embedded server", () => {
  test("listens on a free port of this machine unless told otherwise", async () => {
    await using first = await createServer();
    await using second = await createServer({ config: "max_payload: 64KB" });
    for (const { url, host, port } of [first, second]) {
      expect(host).toBe("127.0.0.1");
      expect(port).not.toBe(4222);
      expect(url).toBe(`nats://127.0.0.1:${port}`);
    }
    expect(second.port).not.toBe(first.port);
  });

  test.if(hasIpv6)("has valid URLs with an IPv6 address", async () => {
    await using server = await createServer({ host: "::1", httpPort: 0 });
    expect(server.url).toBe(`nats://[::1]:${server.port}`);
    expect((await fetch(`${server.monitorUrl}/healthz`)).status).toBe(200);
  });

  test("warns about options that have no effect, and about no others", () => {
    const program = `import { createServer } from "../../src/index.ts";
      for (const options of [
        { user: "a", password: "b", jetStream: true },
        { jetstream: true },
        { jetStream: { storedir: "x" } },
        { config: "jetstream: enabled" },
      ]) await (await createServer(options)).stop();`;
    using directory = temporaryDirectory();
    const env = { ...process.env, TMPDIR: directory.path };
    const { stderr } = Bun.spawnSync([process.execPath, "-e", program], {
      cwd: import.meta.dir,
      env,
    });
    expect(stderr.toString().match(/(?<=\[WRN\] ).*/g)).toEqual([
      'The unknown option "jetstream" is ignored (did you mean "jetStream"?)',
      'The unknown option "jetStream.storedir" is ignored (did you mean "jetStream.storeDir"?)',
      expect.stringContaining(`${directory.path}/nats/jetstream: pass "jetStream: true"`),
    ]);
  });

  test.each([
    [{}, true],
    [{ log: "stderr" }, true],
    [{ log: "silent" }, false],
  ] as const)("with %j, writes the configured log_file: %p", async (options, isWritten) => {
    const directory = mkdtempSync(join(tmpdir(), "midge-embedded-"));
    const path = join(directory, "server.log");
    try {
      await (await createServer({ ...options, config: `log_file: '${path}'` })).stop();
      const text = existsSync(path) ? readFileSync(path, "utf8") : "";
      expect(/Server is ready.*Server Exiting/s.test(text)).toBe(isWritten);
    } finally {
      rmSync(directory, { recursive: true });
    }
  });

  test("speaks TLS with the files it is given", async () => {
    const directory = mkdtempSync(join(tmpdir(), "midge-embedded-"));
    const pathOf = (name: string): string => join(directory, name);
    for (const [name, text] of Object.entries(certificateFiles)) {
      writeFileSync(pathOf(name), text);
    }
    const tls = { certFile: pathOf("server.pem"), keyFile: pathOf("server.key") };
    try {
      await using server = await createServer({ tls });
      expect(server.url).toBe(`tls://127.0.0.1:${server.port}`);
      const ca = certificateFiles["ca.pem"] ?? "";
      const client = await connect({ servers: server.url, tls: { ca } });
      await client.flush();
      await client.close();
      expect(await refusal(createServer({ tls: { ...tls, keyFile: pathOf("none") } }))).toContain(
        "error parsing X509 certificate/key pair: open",
      );
    } finally {
      rmSync(directory, { recursive: true, force: true });
    }
  });

  test("listens where its configuration says", async () => {
    await using server = await createServer({ config: 'listen: "localhost:-1"' });
    expect(server.host).toBe("localhost");
    await using other = await createServer({ config: 'host: "localhost"', port: 0 });
    expect(other.host).toBe("localhost");
  });

  test("lets direct options override the configuration text", async () => {
    const config = 'server_name: one, http: "127.0.0.1:-1"';
    await using server = await createServer({ config, name: "two" });
    expect(server.name).toBe("two");
    const answer = await fetch(`${server.monitorUrl}/varz`);
    expect(await answer.json()).toMatchObject({ server_name: "two" });
  });

  test("reports errors", async () => {
    await using server = await createServer();
    expect(await refusal(createServer({ port: server.port }))).toContain("address already in use");
    expect(await refusal(createServer({ config: "porta: 1" }))).toContain('unknown field "porta"');
    expect(await refusal(createServer({ config: "max_payload: 1GB" }))).toContain("max_pending");
    expect(await refusal(createServer({ configFile: "/nowhere.conf" }))).toContain("no such file");
    const config =
      'cluster { listen: "127.0.0.1:-1", tls { cert_file: "/none", key_file: "/none" } }';
    expect(await refusal(createServer({ config }))).toStartWith(
      "midge.conf:1:34: error parsing X509 certificate/key pair: open /none",
    );
  });

  test("reloads its file, or stays unchanged if the reload fails", async () => {
    const directory = mkdtempSync(join(tmpdir(), "midge-embedded-"));
    try {
      const configFile = join(directory, "my.conf");
      writeFileSync(configFile, "max_payload: 1000");
      await using server = await createServer({ configFile, httpPort: 0 });
      const payload = async (): Promise<number> => {
        const answer = await fetch(`${server.monitorUrl}/varz`);
        return ((await answer.json()) as { readonly max_payload: number }).max_payload;
      };
      writeFileSync(configFile, "max_payload: 2000");
      server.reload();
      expect(await payload()).toBe(2000);
      writeFileSync(configFile, "max_payload: 3000, max_pending: 5000");
      expect(() => server.reload()).toThrow("MaxPending");
      expect(await server.reloadGradually().catch(String)).toContain("MaxPending");
      expect(await payload()).toBe(2000);
      writeFileSync(configFile, "max_payload: 4000");
      await server.reloadGradually();
      expect(await payload()).toBe(4000);
    } finally {
      rmSync(directory, { recursive: true });
    }
  });

  test("applies its file and then its text, also in a reload", async () => {
    using directory = temporaryDirectory();
    const configFile = join(directory.path, "my.conf");
    const save = (password: string): void =>
      writeFileSync(
        configFile,
        `authorization { user: app, password: ${password} }, max_payload: 1000
         jetstream { store_dir: "${directory.path}/data" }`,
      );
    save("first");
    const config = "authorization { timeout: 5 }, max_payload: 2000, jetstream: enabled";
    await using server = await createServer({ configFile, config });
    const payloadFor = (login: object): Promise<unknown> =>
      connect({ servers: server.url, ...login }).then(
        (client) => Promise.all([client.info?.max_payload, client.close()]).then(([max]) => max),
        () => "refused",
      );
    expect(await payloadFor({})).toBe("refused");
    expect(await payloadFor({ user: "app", pass: "first" })).toBe(2000);
    expect(existsSync(`${directory.path}/data`)).toBeTrue();
    save("second");
    server.reload();
    expect(await payloadFor({ user: "app", pass: "first" })).toBe("refused");
    expect(await payloadFor({ user: "app", pass: "second" })).toBe(2000);
  });

  test("keeps the passwords of its file if its text spells the block in another case", async () => {
    using directory = temporaryDirectory();
    const configFile = join(directory.path, "my.conf");
    writeFileSync(configFile, "Authorization { user: app, password: secret }");
    await using server = await createServer({ configFile, config: "authorization { timeout: 5 }" });
    await expect(connect({ servers: server.url })).rejects.toThrow(/authorization/i);
    await (await connect({ servers: server.url, user: "app", pass: "secret" })).close();
  });

  test("accepts in-process connections without a socket", async () => {
    await using server = await createServer({ user: "u", password: "p" });
    await using connection = server.connect();
    const writer = connection.writable.getWriter();
    await writer.write(
      new TextEncoder().encode(
        'CONNECT {"user":"u","pass":"p"}\r\nSUB a 1\r\nPUB a 2\r\nhi\r\nPING\r\n',
      ),
    );
    let text = "";
    for await (const chunk of connection.readable) {
      text += new TextDecoder().decode(chunk);
      if (text.includes("PONG")) {
        break;
      }
    }
    expect(text).toStartWith("INFO {");
    expect(text).toContain("MSG a 1 2\r\nhi\r\nPONG\r\n");
  });
});
