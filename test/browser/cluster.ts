// Runs the checks that need a cluster. One of its three servers is killed first, so every action is
// clicked while a server is down.

import { connect } from "@nats-io/transport-node";
import { checkActions, checkLeaderMove } from "./actions.ts";
import {
  type BrowserChecks,
  confirm,
  goTo,
  logIn,
  openDialog,
  refusals,
} from "./browser-checks.ts";
import { checkClusterView } from "./cluster-view.ts";
import { checkDailyWork } from "./daily-work.ts";
import { checkMqtt } from "./mqtt.ts";
import { fillCluster, startCluster, type TestCluster } from "./test-cluster.ts";

async function checkSystemActions(
  checks: BrowserChecks,
  { mesh, url }: TestCluster,
): Promise<void> {
  const page = await checks.open(url);
  await logIn(page, "user", { user: "admin", password: "secret" });
  await goTo(page, "#/");
  await checks.check('"Move the meta leader" gives the cluster another meta leader', () =>
    checkLeaderMove(page, "Move the meta leader", async () => {
      const { meta_cluster: meta } = await mesh.at(0).page("/jsz");
      return (meta as { readonly leader?: string }).leader;
    }),
  );
  await checks.check('"Disconnect" closes a connection', async () => {
    const login = { user: "app", pass: "secret", name: "unwanted", reconnect: false };
    const client = await connect({ port: mesh.at(0).port, ...login });
    await goTo(page, "#/connections");
    await page.getByRole("button", { name: "unwanted" }).click();
    await confirm(await openDialog(page, "Disconnect"), "Disconnect");
    await client.closed();
  });
  await page.close();
  const last = await checks.open(url, 1280, /ERR_CONNECTION|ERR_EMPTY/);
  await checks.check("the health is unknown after the viewed server has failed", async () => {
    await last.getByText("servers checked").waitFor();
    mesh.at(0).signal("SIGKILL");
    await last.getByText("Unknown, because this server is not responding").waitFor();
  });
  await last.close();
}

export async function checkCluster(checks: BrowserChecks): Promise<void> {
  await using cluster = await startCluster();
  await fillCluster(cluster);
  await checkClusterView(checks, cluster);
  const reader = await checks.open(cluster.url, 390, refusals);
  const user = await checks.open(cluster.url, 1280, refusals);
  await logIn(reader, "user", { user: "reader", password: "secret" });
  await logIn(user, "user", { user: "app", password: "secret" });
  await checkActions(checks, cluster, { reader, user });
  await checkDailyWork(checks, cluster, { reader, user });
  await checkMqtt(checks, cluster, { reader, user });
  await reader.close();
  await user.close();
  await checkSystemActions(checks, cluster);
}
