// Starts empty servers for a part of the browser checks, with a logged-in page and a second client.
// Traits make them resemble a production system.

import { type JetStreamManager, jetstreamManager } from "@nats-io/jetstream";
import { connect, credsAuthenticator, type NatsConnection } from "@nats-io/transport-node";
import type { Page } from "playwright-core";
import { certificateFiles, serverFiles } from "../support/certificate-files.ts";
import { ServerProcess } from "../support/server-process.ts";
import { TestOperator } from "../support/tokens.ts";
import { type BrowserChecks, logIn, refusals } from "./browser-checks.ts";
import { retried } from "./test-cluster.ts";

/**
 * - `replicas`: three servers instead of one.
 * - `restricted`: the page's user may not list streams or consumers, or subscribe to subjects.
 * - `jwt`: users log in with credentials files, and the account is named by its public key.
 * - `https`: the dashboard is served over TLS.
 */
export const allTraits = ["replicas", "restricted", "jwt", "https"] as const;
export type Trait = (typeof allTraits)[number];

interface Permission {
  readonly allow?: readonly string[];
  readonly deny?: readonly string[];
}

const inboxes = { allow: ["_INBOX.>"] };
const users = {
  app: { pub: {}, sub: {} },
  editor: {
    pub: { deny: ["$JS.API.*.LIST", "$JS.API.*.NAMES", "$JS.API.*.LIST.*", "$JS.API.*.NAMES.*"] },
    sub: inboxes,
  },
  reader: {
    pub: { allow: ["$JS.API.STREAM.MSG.GET.*", "$JS.API.STREAM.INFO.*", "$SRV.PING", "$SRV.INFO"] },
    sub: inboxes,
  },
  guest: { pub: { deny: [">"] }, sub: {} },
} satisfies Record<string, { readonly pub: Permission; readonly sub: Permission }>;
type User = keyof typeof users;

export interface Workplace {
  readonly checks: BrowserChecks;
  /** The server that serves the page, and to which the second client is connected. */
  readonly server: ServerProcess;
  /** The address of the dashboard. */
  readonly url: string;
  /** The account's name, as the addresses of pages contain it. */
  readonly account: string;
  /** The number of servers, which checks give to their streams as the number of replicas. */
  readonly replicas: number;
  /** The second client, which has every permission. */
  readonly connection: NatsConnection;
  readonly manager: JetStreamManager;
  /** The page of a user who may change streams and consumers. */
  readonly page: Page;
  /** Opens another page, of a user who may only read or of one who may do nothing. */
  pageOf(user: "reader" | "guest"): Promise<Page>;
}

interface Logins {
  readonly config: string;
  readonly account: string;
  connect(port: number): Promise<NatsConnection>;
  logIn(page: Page, user: User): Promise<void>;
}

function passwordLogins(): Logins {
  const list = Object.entries(users).map(([user, { pub, sub }]) => ({
    user,
    password: "secret",
    permissions: { publish: pub, subscribe: sub },
  }));
  return {
    config: `accounts { APP { jetstream: enabled, users: ${JSON.stringify(list)} } }`,
    account: "APP",
    connect: (port) => connect({ port, tls: null, user: "app", pass: "secret" }),
    logIn: (page, user) => logIn(page, "user", { user, password: "secret" }),
  };
}

function jwtLogins(): Logins {
  const operator = new TestOperator();
  const account = operator.account("APP");
  const limits = { mem_storage: -1, disk_storage: -1, streams: -1, consumer: -1 };
  return {
    config: operator.config({ [account.id]: account.token({ limits }) }),
    account: account.id,
    connect: (port) =>
      connect({ port, tls: null, authenticator: credsAuthenticator(account.credentials()) }),
    logIn: (page, user) =>
      logIn(page, "key", { key: new TextDecoder().decode(account.credentials(users[user])) }),
  };
}

function startServer(traits: readonly Trait[], logins: Logins, at: number, first?: ServerProcess) {
  const routes = first === undefined ? "" : `routes: ["nats://127.0.0.1:${first.clusterPort}"]`;
  const config = [
    "jetstream { store_dir: streams }",
    logins.config,
    traits.includes("replicas")
      ? `server_name: s${at}\ncluster { name: mesh, listen: "127.0.0.1:-1", ${routes} }`
      : "",
    traits.includes("https")
      ? `https: "127.0.0.1:-1"\ntls { ${serverFiles} }\nallow_non_tls: true`
      : 'http: "127.0.0.1:-1"',
  ].join("\n");
  return ServerProcess.start({ config, files: certificateFiles });
}

/** Runs `work`, and stops the servers afterwards. */
export async function inWorkplace(
  checks: BrowserChecks,
  traits: readonly Trait[],
  work: (place: Workplace) => Promise<void>,
): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const logins = traits.includes("jwt") ? jwtLogins() : passwordLogins();
  const replicas = traits.includes("replicas") ? 3 : 1;
  const server = stack.use(await startServer(traits, logins, 0));
  for (let at = 1; at < replicas; at++) {
    stack.use(await startServer(traits, logins, at, server));
  }
  const connection = stack.use(await logins.connect(server.port));
  const manager = await jetstreamManager(connection, { timeout: 30_000, checkAPI: false });
  if (replicas > 1) {
    const probe = { name: "PROBE", num_replicas: replicas };
    await retried("a stream on every server", () => manager.streams.add(probe));
    await manager.streams.delete(probe.name);
  }
  const url = `${traits.includes("https") ? "https" : "http"}://127.0.0.1:${server.monitoringPort}`;
  const open = async (user: User, width: number): Promise<Page> => {
    const page = await checks.open(url, width, refusals);
    await logins.logIn(page, user);
    return page;
  };
  const page = stack.use(await open(traits.includes("restricted") ? "editor" : "app", 1280));
  const pageOf = (user: User): Promise<Page> => open(user, 390);
  const { account } = logins;
  await work({ checks, server, url, account, replicas, connection, manager, page, pageOf });
}
