// Takes the pictures of the dashboard in the documentation: `bun test/browser/pictures.ts`. It runs
// a cluster under load for a minute, and then kills one of its servers. Run it on an idle machine.

import { join } from "node:path";
import { connect } from "@nats-io/transport-node";
import type { Page } from "playwright-core";
import { launchBrowser } from "./launch-browser.ts";
import { addConsumer, retried, startCluster, type TestCluster } from "./test-cluster.ts";

const loadMillis = 60_000;
const tickMillis = 50;
const clientsPerServer = 4;
/**
 * On a busy machine, a server may miss a check while the picture is taken. A hidden page does not
 * poll, so this hides the page as soon as an update shows a healthy cluster.
 */
const pauseWhenHealthy = `new Promise((done) => {
  const observer = new MutationObserver(() => {
    if (document.querySelector(".healthy") !== null) {
      Object.defineProperty(document, "hidden", { value: true, configurable: true });
      observer.disconnect();
      done();
    }
  });
  observer.observe(document.querySelector("table"), { subtree: true, characterData: true });
})`;

/** Each client publishes at a rate that rises and falls, and a consumer acknowledges the orders. */
async function startLoad(cluster: TestCluster): Promise<AsyncDisposable> {
  const resources = new AsyncDisposableStack();
  const stream = { name: "ORDERS", subjects: ["orders.>"], num_replicas: 3 };
  await retried("a stream", () => cluster.manager.streams.add(stream));
  await addConsumer(cluster, "ORDERS", { durable_name: "billing" });
  const consumer = await cluster.client.consumers.get("ORDERS", "billing");
  const messages = await consumer.consume({ callback: (message) => message.ack() });
  resources.defer(() => messages.stop());
  const payload = "x".repeat(200);
  for (const { port } of cluster.mesh.servers) {
    for (let number = 0; number < clientsPerServer; number++) {
      const client = await connect({ port, user: "app", pass: "secret", reconnect: false });
      resources.defer(() => client.close());
      client.subscribe(`prices.${number}`, { callback: () => undefined });
      const timer = setInterval(() => {
        const burst = client.isClosed() ? 0 : 8 + 3 * Math.sin(performance.now() / 7000);
        for (let sent = 0; sent < burst; sent++) {
          client.publish(sent === 0 ? "orders.new" : `prices.${number}`, payload);
        }
      }, tickMillis);
      resources.defer(() => clearInterval(timer));
    }
  }
  return resources;
}

/** Saves the page from its top to the bottom of the first element that matches. */
async function save(page: Page, name: string, selector: string): Promise<void> {
  const { y = 0, height = 0 } = (await page.locator(selector).first().boundingBox()) ?? {};
  const clip = { x: 0, y: 0, width: 1280, height: y + height + 10 };
  await page.screenshot({ path: join(import.meta.dir, "../../docs", name), clip });
}

async function main(): Promise<void> {
  await using browser = await launchBrowser();
  if (browser === null) {
    return;
  }
  await using cluster = await startCluster();
  await using _ = await startLoad(cluster);
  await Bun.sleep(loadMillis);
  const page = await browser.newPage({ viewport: { width: 1280, height: 1100 } });
  page.setDefaultTimeout(2 * loadMillis);
  await page.goto(cluster.url);
  await page.locator(".topology .flow").first().waitFor({ state: "attached" });
  await page.locator(".graph canvas").first().waitFor();
  await page.evaluate(pauseWhenHealthy);
  await save(page, "dashboard.png", ".graph");
  await page.evaluate("delete document.hidden");
  cluster.mesh.at(2).signal("SIGKILL");
  await page.getByText("its replica on s2 is unreachable").first().waitFor();
  await page.locator(".topology .link-down").waitFor();
  await save(page, "dashboard-outage.png", "main > .panel");
}

await main();
process.exit(0);
