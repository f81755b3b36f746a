// Checks that one server's dashboard shows the whole cluster, before and after another server is
// killed.

import type { Page } from "playwright-core";
import { ServerMesh } from "../support/server-mesh.ts";
import { runProgram } from "../support/server-process.ts";
import { type BrowserChecks, ensure, goTo } from "./browser-checks.ts";
import type { TestCluster } from "./test-cluster.ts";

async function ensureNoOverlap(page: Page): Promise<void> {
  const nodes = await page.locator(".topology .node").all();
  const boxes = (await Promise.all(nodes.map((node) => node.boundingBox()))).filter(
    (box) => box !== null,
  );
  ensure(boxes.length === 3, `the topology has ${boxes.length} servers`);
  for (const [at, one] of boxes.entries()) {
    for (const other of boxes.slice(at + 1)) {
      const isApart =
        Math.abs(one.x - other.x) > one.width || Math.abs(one.y - other.y) > one.height;
      ensure(isApart, "two servers of the topology overlap");
    }
  }
}

async function checkStalledConsumer(
  checks: BrowserChecks,
  cluster: TestCluster,
  page: Page,
): Promise<void> {
  await goTo(page, "#/");
  const consumer = await cluster.client.consumers.get("EVENTS", "mailer");
  (await consumer.next())?.nak();
  (await consumer.next())?.nak();
  await consumer.next();
  await consumer.next();
  await page.getByText("delivery is stalled: 2 messages").waitFor();
  await page.getByRole("link", { name: "APP > EVENTS > mailer" }).first().click();
  await page.getByText("redelivered, 3 deliveries").waitFor();
  await page.getByText("2 of at most 2").waitFor();
  await page.locator("figcaption", { hasText: "pending 1" }).waitFor();
  await checks.screenshot(page, "consumer-anonymous");
}

async function checkKilledServer(cluster: TestCluster, page: Page): Promise<void> {
  await goTo(page, "#/");
  await page.getByText("3 of 3 up").waitFor();
  const start = performance.now();
  cluster.mesh.at(2).signal("SIGKILL");
  await page.locator(".findings li", { hasText: "server 's2'" }).waitFor();
  process.stdout.write(
    `browser: the killed server was reported after ${Math.round(performance.now() - start)} ms\n`,
  );
  await page.getByRole("row", { name: /s2.*down since/ }).waitFor();
  await page.locator(".findings li", { hasText: /APP > AUDIT.*no quorum.*bring s2/ }).waitFor();
  await page.getByText("its replica on s2 is unreachable").first().waitFor();
}

async function checkDoctor({ url }: TestCluster, page: Page): Promise<void> {
  await page.getByText("2 more like this").waitFor();
  const { stdout } = await runProgram(["doctor", url, "--json"], ".", 30_000);
  const report = JSON.parse(stdout) as { findings: readonly Record<string, string>[] };
  // The command always adds a note on the use of memory, which is not a problem.
  const findings = report.findings.filter(
    ({ severity, subject }) => severity !== "note" || subject !== "memory",
  );
  const items = await page.locator(".findings li").allTextContents();
  ensure(
    items.length === findings.length,
    `${items.length} findings, and doctor has ${findings.length}`,
  );
  for (const { subject = "", advice = "" } of findings) {
    ensure(
      items.some((item) => item.includes(subject) && item.includes(advice)),
      `${subject} is not listed`,
    );
  }
}

async function checkUncheckedServer(checks: BrowserChecks): Promise<void> {
  await using mesh = await ServerMesh.start([{}, { config: "no_system_account: true" }]);
  await using page = await checks.open(`http://127.0.0.1:${mesh.at(0).monitoringPort}`);
  await page.getByText("1 of 2 servers checked").waitFor();
  ensure((await page.locator(".healthy").count()) === 0, "the cluster is shown as healthy");
}

export async function checkClusterView(checks: BrowserChecks, cluster: TestCluster): Promise<void> {
  await checks.check("a cluster with an unchecked server is not shown as healthy", () =>
    checkUncheckedServer(checks),
  );
  const page = await checks.open(cluster.url);
  await checks.check(
    "a healthy cluster is shown as healthy, under the product's name and version",
    async () => {
      await page.getByText("No problems found.").waitFor();
      await page.getByText("3 of 3 servers checked").waitFor();
      await page
        .getByRole("heading", { name: /^Midge \d+\.\d+\.\S+ ?NATS protocol 2\./ })
        .waitFor();
      await checks.screenshot(page, "cluster-healthy");
    },
  );
  await checks.check("a stream on another server is listed and can be opened", async () => {
    await goTo(page, "#/streams");
    await page
      .getByRole("row", { name: /EVENTS.* 3 .*s1/ })
      .getByRole("link")
      .click();
    await page.getByRole("link", { name: "mailer" }).waitFor();
  });
  await checks.check("a stalled consumer on another server is reported", () =>
    checkStalledConsumer(checks, cluster, page),
  );
  await checks.check("a killed server and its streams are reported", () =>
    checkKilledServer(cluster, page),
  );
  await checks.check("doctor reports the same findings", () => checkDoctor(cluster, page));
  await page.close();
  for (const width of [1280, 390]) {
    const view = await checks.open(cluster.url, width);
    await checks.check(`the failed cluster is laid out in ${width} pixels`, async () => {
      await view.locator(".topology .link-down").waitFor();
      await view.locator(".topology .link-route").waitFor();
      await ensureNoOverlap(view);
      await checks.screenshot(view, "cluster-failed");
      await goTo(view, "#/streams");
      await view.getByRole("row", { name: /AUDIT no report from s2.*unknown/ }).waitFor();
      await checks.screenshot(view, "streams-failed");
      await view.getByRole("link", { name: "AUDIT" }).click();
      await view.getByRole("alert").getByText("no report from s2").waitFor();
    });
    await view.close();
  }
}
