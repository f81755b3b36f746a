// Checks that input and outcomes outlast a frozen server, failed requests, a restart and a change
// of leader.

import { jetstreamManager } from "@nats-io/jetstream";
import { connect } from "@nats-io/transport-node";
import type { Page } from "playwright-core";
import { freePort } from "../support/held-ports.ts";
import { temporaryDirectory } from "../support/nats-stores/kept-stores.ts";
import { ServerProcess } from "../support/server-process.ts";
import {
  type BrowserChecks,
  confirm,
  ensure,
  goTo,
  logIn,
  openDialog,
  outcome,
  panelOf,
} from "./browser-checks.ts";
import { fill } from "./second-client.ts";
import { retried, startCluster } from "./test-cluster.ts";

const failures = /status of|ERR_/;
const login = { user: "app", password: "secret" };

function connectTo({ port }: ServerProcess) {
  return connect({ port, user: "app", pass: "secret", reconnect: false });
}

/** Calls `act` before the browser's next request with this text reaches the server. */
function before(page: Page, text: string, act: () => Promise<unknown>): Promise<unknown> {
  let isDone = false;
  return page.route("**/dashboard/request", async (route) => {
    if (!isDone && route.request().postData()?.includes(text)) {
      isDone = true;
      await act();
    }
    await route.continue();
  });
}

async function checkFrozen(page: Page, server: ServerProcess): Promise<void> {
  await using connection = await connectTo(server);
  await (await jetstreamManager(connection)).streams.add({ name: "S" });
  await fill(connection, "S", 2);
  await goTo(page, "#/stream/APP/S");
  const frozen = Promise.withResolvers<void>();
  await before(page, "STREAM.PURGE", async () => frozen.resolve(server.signal("SIGSTOP")));
  const dialog = await openDialog(page, "Purge");
  await confirm(dialog, "Purge");
  await frozen.promise;
  try {
    await dialog.getByText("Waiting for the server").waitFor();
    await page.keyboard.press("Escape");
    await outcome(page, "Purge: waiting for the server");
  } finally {
    server.signal("SIGCONT");
  }
  await outcome(page, "Purged 2 messages.");
}

async function checkFailedRequests(page: Page, server: ServerProcess): Promise<void> {
  await using connection = await connectTo(server);
  await page.route("**/dashboard/request", (route) => route.abort(), { times: 1 });
  const dialog = await openDialog(page, "Publish a message");
  await confirm(dialog, "Publish a message");
  await dialog.getByText("may or may not have taken effect").waitFor();
  await confirm(dialog, "Cancel");

  await goTo(page, "#/live");
  const [send, watch] = [panelOf(page, "Send"), panelOf(page, "Subscribe")];
  await watch.locator("[name=subject]").fill("news");
  await watch.getByRole("button", { name: "Subscribe", exact: true }).click();
  await watch.getByText("subscribed, 0 received").waitFor();
  await page.route("**/dashboard/watch", (route) => route.abort(), { times: 3 });
  await watch.getByText("Messages may have been skipped").waitFor();
  connection.publish("news", "after the failure");
  await watch.getByText("after the failure").waitFor();

  const slow = connection.subscribe("slow", { max: 1 })[Symbol.asyncIterator]();
  connection.subscribe("fast", { callback: (_, request) => void request.respond("second") });
  await connection.flush();
  for (const subject of ["slow", "fast"]) {
    await send.locator("[name=subject]").fill(subject);
    await send.getByRole("button", { name: "Request" }).click();
  }
  await send.getByText("second").waitFor();
  const late = page.waitForResponse("**/dashboard/request");
  (await slow.next()).value.respond("first");
  await (await late).finished();
  await page.evaluate("new Promise((done) => requestAnimationFrame(done))");
  ensure((await send.getByText("second").count()) === 1, "an earlier reply has replaced it");

  await send.locator("[name=text]").fill("draft");
  await goTo(page, "#/services");
  ensure((await send.locator("[name=text]").inputValue()) === "draft", "the payload is lost");
}

async function checkRestart(page: Page, restart: () => Promise<ServerProcess>): Promise<void> {
  await goTo(page, "#/stream/APP/S");
  const dialog = await openDialog(page, "Publish a message", { text: "typed before" });
  await using connection = await connectTo(await restart());
  await dialog.getByText("Your session has ended").waitFor();
  await dialog.locator(".login [name=user]").fill(login.user);
  await dialog.locator(".login [name=password]").fill(login.password);
  await confirm(dialog, "Log in");
  await confirm(dialog, "Publish a message");
  await outcome(page, "Stored as 3 in S.");
  const stored = await (await jetstreamManager(connection)).streams.getMessage("S", { seq: 3 });
  ensure(stored?.string() === "typed before", "the text is lost");
}

async function checkLeaderChange(checks: BrowserChecks): Promise<void> {
  await using cluster = await startCluster();
  const { manager, connection } = cluster;
  await retried("a stream", () => manager.streams.add({ name: "S", num_replicas: 3, max_msgs: 5 }));
  await using page = await checks.open(cluster.url, 1280, failures);
  await logIn(page, "user", login);
  await goTo(page, "#/stream/APP/S");
  const dialog = await openDialog(page, "Edit stream", { description: "saved" });
  const stepDown = () =>
    connection.request("$JS.API.STREAM.LEADER.STEPDOWN.S", "", { timeout: 10_000 });
  await retried("an update", () => manager.streams.update("S", { max_msgs: 50 }));
  await stepDown();
  await before(page, "STREAM.UPDATE", stepDown);
  await confirm(dialog, "Edit stream");
  await outcome(page, "Updated the stream S.");
  const { config } = await retried("the stream", () => manager.streams.info("S"));
  ensure(config.description === "saved" && config.max_msgs === 50, "a change is lost");
}

export async function checkInterruptions(checks: BrowserChecks): Promise<void> {
  using store = temporaryDirectory();
  const port = freePort();
  const config = `http: "127.0.0.1:${port}", jetstream { store_dir: "${store.path}" }
    accounts { APP { jetstream: enabled, users: [{ user: app, password: secret }] } }`;
  await using servers = new AsyncDisposableStack();
  const server = servers.use(await ServerProcess.start({ config }));
  await using page = await checks.open(`http://127.0.0.1:${port}`, 1280, failures);
  await logIn(page, "user", login);
  await checks.check("an action reports its outcome after its dialog has closed", () =>
    checkFrozen(page, server),
  );
  await checks.check("failed and late requests end no subscription, and replace no reply", () =>
    checkFailedRequests(page, server),
  );
  await checks.check("a dialog keeps its input through a restart", () =>
    checkRestart(page, async () => {
      server.signal("SIGTERM");
      await server.exited();
      return servers.use(await ServerProcess.start({ config }));
    }),
  );
  await checks.check("an edit is saved while the leader changes", () => checkLeaderChange(checks));
}
