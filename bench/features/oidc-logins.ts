// Measures how long another client waits while many clients log in with OpenID Connect tokens at
// once. Each round opens the connections, and then sends all CONNECTs together. Logins with a
// plaintext password are measured for comparison.
//
//   MIDGE_SERVER=dist/midge bun run bench oidc-logins [--logins 1000] [--rounds 3]

import { parseArgs } from "node:util";
import { connect } from "@nats-io/transport-node";
import { SigningKey, TestIssuer } from "../../test/support/oidc-issuer.ts";
import { RawClient } from "../../test/support/raw-client.ts";
import { ServerProcess } from "../../test/support/server-process.ts";

const { values } = parseArgs({
  options: {
    logins: { type: "string", default: "1000" },
    rounds: { type: "string", default: "3" },
    /**
     * The clients run in a child process with this flag, so that their work does not delay the
     * measuring client.
     */
    port: { type: "string" },
  },
});

/** Prints the milliseconds until the last login has succeeded. */
async function logInAll(port: number, logins: readonly object[]): Promise<void> {
  const clients = await Promise.all(logins.map(() => RawClient.open(port, null)));
  const start = performance.now();
  for (const [index, client] of clients.entries()) {
    client.send(`CONNECT ${JSON.stringify({ verbose: false, ...logins[index] })}\r\nPING\r\n`);
  }
  await Promise.all(clients.map((client) => client.until("PONG")));
  process.stdout.write((performance.now() - start).toFixed(0));
  process.exit(0);
}

async function measure(name: string, config: string, logins: readonly object[]): Promise<void> {
  await using server = await ServerProcess.start({ config });
  const bystander = await connect({ servers: server.url, user: "probe", pass: "probe" });
  for (let round = 1; round <= Number(values.rounds); round++) {
    const child = Bun.spawn([process.execPath, import.meta.path, "--port", String(server.port)], {
      stdin: Buffer.from(JSON.stringify(logins)),
    });
    let longestMillis = 0;
    while (child.exitCode === null && child.signalCode === null) {
      const start = performance.now();
      await bystander.flush();
      longestMillis = Math.max(longestMillis, performance.now() - start);
      await Bun.sleep(1);
    }
    const result = child.exitCode === 0 ? `in ${await child.stdout.text()} ms` : "FAILED";
    process.stdout.write(
      `${name}, round ${round}: ${logins.length} logins ${result}, longest wait ${longestMillis.toFixed(1)} ms\n`,
    );
  }
  await bystander.close();
}

async function main(): Promise<void> {
  using issuer = TestIssuer.serve();
  issuer.keys = [new SigningKey("rsa", "RS256"), new SigningKey("ec", "ES256")];
  const permissions = '{ publish: "orders.{{sub}}.>", subscribe: "_INBOX.{{sub}}.>" }';
  const config = `
    accounts { SHOP { users: [{ user: probe, password: probe }] } }
    oidc: ${issuer.entry(`{ account: SHOP, permissions: ${permissions} }`)}`;
  const each = (login: (index: number) => object): readonly object[] =>
    Array.from({ length: Number(values.logins) }, (_, index) => login(index));
  const tokens = (key: SigningKey | undefined, groups: readonly string[] = []): readonly object[] =>
    each((index) => ({ auth_token: issuer.token({ sub: `user${index}`, groups }, {}, key) }));
  const [rsa, ec] = issuer.keys;
  const manyGroups = Array.from({ length: 200 }, () => crypto.randomUUID());
  await measure(
    "password",
    config,
    each(() => ({ user: "probe", pass: "probe" })),
  );
  await measure("RS256", config, tokens(rsa));
  await measure("ES256", config, tokens(ec));
  await measure("RS256 with 200 groups", config, tokens(rsa, manyGroups));
}

await (values.port === undefined ? main() : logInAll(Number(values.port), await Bun.stdin.json()));
