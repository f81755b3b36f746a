// Checks the HTTP gateway in a browser: the example page, stored files, and an EventSource that
// reads through a proxy while servers restart and crash. Run alone with
// `bun test/browser/http-gateway.ts`.

import { once } from "node:events";
import { type AddressInfo, connect, createServer } from "node:net";
import { join } from "node:path";
import type { Browser, Page } from "playwright-core";
import { freePorts } from "../support/held-ports.ts";
import { lacksNginx, startNginx } from "../support/nginx.ts";
import { ServerCluster, serverNames } from "../support/server-cluster.ts";
import { waitUntil } from "../support/wait-until.ts";
import { BrowserChecks, ensure } from "./browser-checks.ts";
import { checkFiles } from "./http-gateway-files.ts";
import { launchBrowser } from "./launch-browser.ts";

const limitMillis = 90_000;
const token = "browser-token";

/** Passes each TCP connection to the next server. */
class RoundRobinProxy implements Disposable {
  /** The index of the server that got the latest connection. */
  latest = 0;
  url = "";
  readonly #listener = createServer();

  async listen(ports: readonly number[]): Promise<void> {
    this.#listener.on("connection", (front) => {
      this.latest = (this.latest + 1) % ports.length;
      const back = connect(ports[this.latest] ?? 0, "127.0.0.1");
      front.on("error", () => back.destroy()).pipe(back);
      back.on("error", () => front.destroy()).pipe(front);
    });
    await once(this.#listener.listen(0, "127.0.0.1"), "listening");
    this.url = `http://127.0.0.1:${(this.#listener.address() as AddressInfo).port}`;
  }

  [Symbol.dispose](): void {
    this.#listener.close();
  }
}

/** Repeats the request until it succeeds. */
function post({ url }: RoundRobinProxy, path: string, body = "", more = {}): Promise<string> {
  const attempt = async (): Promise<string | null> => {
    const headers = { authorization: token, ...more };
    const response = await fetch(`${url}/v1${path}`, { method: "POST", body, headers });
    const text = await response.text();
    return response.ok && !text.includes('"error"') ? text : null;
  };
  return waitUntil(path, () => attempt().catch(() => null), limitMillis, 100);
}

export async function checkHttpGateway(checks: BrowserChecks, browser: Browser): Promise<void> {
  const example = Bun.file(join(import.meta.dir, "../../docs/live-bucket.html"));
  using site = Bun.serve({ hostname: "127.0.0.1", port: 0, fetch: () => new Response(example) });
  const ports = freePorts(serverNames.length);
  await using cluster = new ServerCluster({
    config: (at) => `authorization { token: "${token}" }
      http_gateway { listen: ${ports[at]}, allowed_origins: ["${site.url.origin}"] }`,
  });
  await cluster.startAll();
  await cluster.untilHealthy();
  using writing = new RoundRobinProxy();
  using reading = new RoundRobinProxy();
  await Promise.all([writing.listen(ports), reading.listen(ports)]);
  await using page = await browser.newPage();
  await checks.check("the example page shows a bucket live, as text", async () => {
    await post(writing, "/kvm/buckets/demo", '{"replicas":3}');
    await page.goto(`${site.url}#gateway=${writing.url}&token=${token}`);
    await page.getByLabel("Key").fill("motto");
    await page.getByLabel("Value").fill("<b>é</b>");
    await page.getByRole("button").click();
    await page.getByRole("cell", { name: "<b>é</b>" }).waitFor();
  });
  await checks.check(
    "an EventSource has no gap or repeat through restarts and crashes",
    async () => {
      await readThroughFailures(page, cluster, writing, reading);
      await post(writing, "/kv/demo/later", "still live");
      await page.getByRole("cell", { name: "still live" }).waitFor();
    },
  );
  const direct = `http://127.0.0.1:${ports[0]}`;
  await using nginx = lacksNginx() ? null : await startNginx(direct, "recipe");
  if (nginx !== null) {
    await checks.check("the example page survives a restart behind nginx", async () => {
      await page.goto(`${site.url}nginx#gateway=${nginx.url}&token=${token}`);
      await page.getByRole("cell", { name: "still live" }).waitFor();
      await cluster.stop(0, "SIGTERM");
      await page.getByText("If this lasts").waitFor();
      await post(writing, "/kv/demo/meanwhile", "back again");
      await cluster.start(0);
      await page.getByRole("cell", { name: "back again" }).waitFor();
    });
  }
  await post(writing, "/objm/buckets/files", '{"replicas":3}');
  await checkFiles(checks, page, `${nginx?.url ?? direct}/v1/obj/files`, token);
}

async function readThroughFailures(
  page: Page,
  cluster: ServerCluster,
  writing: RoundRobinProxy,
  reading: RoundRobinProxy,
): Promise<void> {
  const api = "/nats/subjects/$JS.API.STREAM";
  await post(writing, `${api}.CREATE.S`, '{"name":"S","subjects":["s"],"num_replicas":3}');
  await page.evaluate(`window.seen = [];
    new EventSource("${reading.url}/v1/streams/S/messages?authorization=${token}")
      .addEventListener("msg", (event) => seen.push(Number(atob(JSON.parse(event.data).data))))`);
  let published = 0;
  let isPublishing = true;
  const publish = async (): Promise<void> => {
    for (; isPublishing; published++) {
      await post(writing, "/streams/S/messages/s", `${published}`, {
        "idempotency-key": `${published}`,
      });
      await Bun.sleep(10);
    }
  };
  const untilSeen = (count: number): Promise<unknown> =>
    page.waitForFunction(`seen.length >= ${count}`, null, { timeout: limitMillis, polling: 100 });
  const restart = async (at: number, signal: "SIGTERM" | "SIGKILL"): Promise<void> => {
    await cluster.stop(at, signal);
    await untilSeen(published + 10);
    await cluster.start(at);
    await cluster.untilHealthy();
  };
  const publisher = publish();
  try {
    await untilSeen(10);
    for (const at of serverNames.keys()) {
      await restart(at, "SIGTERM");
    }
    const { leader } = JSON.parse(await post(writing, `${api}.INFO.S`)).cluster;
    await restart(serverNames.indexOf(leader), "SIGKILL");
    await restart(reading.latest, "SIGKILL");
  } finally {
    isPublishing = false;
    await publisher;
  }
  await untilSeen(published);
  const seen: number[] = await page.evaluate("seen");
  const wrong = seen.findIndex((value, at) => value !== at);
  ensure(
    wrong < 0 && seen.length === published,
    `event ${wrong} of ${published} is ${seen[wrong]}`,
  );
}

if (import.meta.main) {
  await using browser = await launchBrowser();
  if (browser !== null) {
    const checks = new BrowserChecks(browser, undefined);
    await checkHttpGateway(checks, browser);
    process.exitCode = checks.failed === 0 ? 0 : 1;
  }
}
