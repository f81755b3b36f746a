// Runs the checks of the pages for application developers on one standalone server, which starts
// empty. One user has every permission, one may only read, and one may do nothing.

import { type JetStreamManager, jetstreamManager } from "@nats-io/jetstream";
import { connect, type NatsConnection } from "@nats-io/transport-node";
import type { Page } from "playwright-core";
import { ServerProcess } from "../support/server-process.ts";
import { type BrowserChecks, ensure, goTo, logIn, refusals } from "./browser-checks.ts";
import { checkBuckets } from "./buckets.ts";
import { checkDefinitions } from "./definitions.ts";
import { checkDialogs } from "./dialogs.ts";
import { checkExports } from "./exports.ts";
import { checkInterruptions } from "./interruptions.ts";
import { checkOutcomes } from "./outcomes.ts";
import { checkSecondClient } from "./second-client.ts";
import { checkServices } from "./services.ts";
import { checkStreamPage } from "./stream-page.ts";

const config = `
  jetstream { store_dir: streams }
  accounts {
    APP {
      jetstream: enabled
      users: [
        { user: app, password: secret }
        { user: reader, password: secret, permissions: {
          publish: ["$JS.API.STREAM.MSG.GET.*", "$JS.API.STREAM.INFO.*", "$SRV.PING", "$SRV.INFO"]
          subscribe: "_INBOX.>" } }
        { user: guest, password: secret, permissions: { publish: { deny: ">" } } }
      ]
    }
  }
`;

export interface Workplace {
  readonly checks: BrowserChecks;
  readonly server: ServerProcess;
  readonly connection: NatsConnection;
  readonly manager: JetStreamManager;
  /** The page of the user who has every permission. */
  readonly page: Page;
  /** Opens another page. */
  pageOf(user: "reader" | "guest"): Promise<Page>;
}

async function checkEmptyServer({ checks, page }: Workplace): Promise<void> {
  await page.getByRole("link", { name: "Create a stream" }).waitFor();
  await checks.screenshotBothWidths(page, "empty-overview");
  await page.getByRole("link", { name: "Create a stream" }).click();
  await page.getByText("Log in as a user of an account and choose Create stream").waitFor();
  await logIn(page, "user", { user: "app", password: "secret" });
  for (const [name, text] of [
    ["streams", "nats stream add ORDERS"],
    ["buckets", "nats kv add settings"],
    ["services", "No services replied"],
  ] as const) {
    await goTo(page, `#/${name}`);
    await page.getByText(text).waitFor();
    ensure((await page.locator("table").count()) === 0, `${name} has a table`);
    await checks.screenshotBothWidths(page, `empty-${name}`);
  }
}

async function checkWithoutJetStream(checks: BrowserChecks): Promise<void> {
  await using server = await ServerProcess.start({ monitoring: true });
  await using page = await checks.open(`http://127.0.0.1:${server.monitoringPort}`);
  await goTo(page, "#/streams");
  await page.getByText("JetStream is off on this server").waitFor();
}

export async function checkDevelopment(checks: BrowserChecks): Promise<void> {
  await checks.check("a server without JetStream says how to enable it", () =>
    checkWithoutJetStream(checks),
  );
  await using server = await ServerProcess.start({ monitoring: true, config });
  await using connection = await connect({ port: server.port, user: "app", pass: "secret" });
  const url = `http://127.0.0.1:${server.monitoringPort}`;
  await using page = await checks.open(url, 1280, refusals);
  const pageOf = async (user: string): Promise<Page> => {
    const other = await checks.open(url, 390, refusals);
    await logIn(other, "user", { user, password: "secret" });
    return other;
  };
  const manager = await jetstreamManager(connection, { timeout: 30_000 });
  const place = { checks, server, connection, manager, page, pageOf };
  await checks.check("an empty server shows how to begin", () => checkEmptyServer(place));
  await checkServices(place);
  await checkStreamPage(place);
  await checkDialogs(place);
  await checkDefinitions(place);
  await checkExports(place);
  await checkBuckets(place);
  await checkSecondClient(place);
  await checkOutcomes(place);
  await checkInterruptions(checks);
}
