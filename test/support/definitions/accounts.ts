// Starts servers with many accounts for the generated tests of definitions, and runs commands as
// their users.

import { BunHost } from "../../../src/host/bun-host.ts";
import { freePorts } from "../held-ports.ts";
import { commandResult } from "../run-command.ts";
import { clusterBlock, untilHealthy } from "../server-cluster.ts";
import { ServerProcess } from "../server-process.ts";

export const waitMillis = 60_000;

const host: BunHost = new BunHost("midge");

export interface Accounts extends AsyncDisposable {
  readonly url: string;
  /** The URL with the credentials of the account's user. */
  urlOf(account: string): string;
}

/**
 * `limits` has the JetStream limits by account. A user's name and password are its account's name.
 */
export async function startAccounts(
  command: readonly string[],
  limits: Readonly<Record<string, object>>,
  size = 1,
): Promise<Accounts> {
  await using resources = new AsyncDisposableStack();
  const accounts = Object.entries(limits).map(
    ([name, own]) =>
      `${name} { jetstream: ${JSON.stringify(own)}, users: [{ user: ${name}, password: ${name} }] }`,
  );
  const routePorts = size > 1 ? freePorts(size) : [];
  const servers: ServerProcess[] = [];
  while (servers.length < size) {
    const config = `server_name: s${servers.length}, server_tags: [ssd]
      jetstream { store_dir: store, max_mem: 1000GB, max_file: 1000GB }
      ${size > 1 ? clusterBlock(routePorts[servers.length], routePorts) : ""}
      accounts { ${accounts.join("\n")} }`;
    const options = { command, config, monitoring: true, limitMillis: waitMillis };
    servers.push(resources.use(await ServerProcess.start(options)));
  }
  await untilHealthy(servers, waitMillis);
  const address = `127.0.0.1:${servers[0]?.port}`;
  const kept = resources.move();
  return {
    url: `nats://${address}`,
    urlOf: (account) => `nats://${account}:${account}@${address}`,
    [Symbol.asyncDispose]: () => kept.disposeAsync(),
  };
}

/** Returns the output of `midge definitions`. Throws if the command fails. */
export async function exported(url: string, ...streams: readonly string[]): Promise<string> {
  const errors: string[] = [];
  const { text, code } = await commandResult(host, ["definitions", ...streams, "-s", url], {
    fail: (error) => errors.push(error),
  });
  if (code !== 0) {
    throw new Error(errors.join("\n"));
  }
  return text;
}
