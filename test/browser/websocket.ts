// Checks that nats.js in Chromium and in Node.js sends and receives bursts and large messages
// intact over WebSocket, with and without compression. Run alone with
// `bun test/browser/websocket.ts`.

import { ServerProcess } from "../support/server-process.ts";
import { BrowserChecks, ensure } from "./browser-checks.ts";
import { launchBrowser } from "./launch-browser.ts";

const sizes = [...new Array(5000).fill(1000), 8 << 20, 0, 4095, 8 << 20, 65_537];

/** Echoes messages through the server, and returns how many came back intact and in order. */
const application = `
  import { wsconnect } from "@nats-io/nats-core";

  // Half of each message compresses well.
  const bodyOf = (size, number) =>
    Uint8Array.from({ length: size }, (_, at) =>
      at & 512 ? number : Math.imul(at + number, 2654435761) >>> 24);

  globalThis.echo = async (url, sizes) => {
    const connection = await wsconnect({ servers: url, reconnect: false });
    const subscription = connection.subscribe("echo", { max: sizes.length });
    const bodies = sizes.map(bodyOf);
    for (const body of bodies) connection.publish("echo", body);
    let intact = 0;
    for await (const { data } of subscription) {
      const body = bodies[subscription.getProcessed() - 1];
      if (data.length === body.length && data.every((byte, at) => byte === body[at])) intact++;
    }
    await connection.close();
    return intact;
  };`;

async function echoInNode(script: string, call: string): Promise<number> {
  const node = Bun.spawn(["node", "--experimental-websocket", "--input-type=module", "-"], {
    stdin: new Blob([`${script}; console.log(await ${call});`]),
    timeout: 120_000,
  });
  return Number(await node.stdout.text());
}

export async function checkWebsocket(checks: BrowserChecks): Promise<void> {
  const path = `${import.meta.dir}/application.js`;
  const built = await Bun.build({ entrypoints: [path], files: { [path]: application } });
  const script = (await built.outputs[0]?.text()) ?? "";
  await using web = Bun.serve({ hostname: "127.0.0.1", port: 0, fetch: () => new Response("") });
  const page = await checks.open(web.url.origin);
  await page.evaluate(script);
  for (const compression of [false, true]) {
    await using server = await ServerProcess.start({
      config: `max_payload: 8MB
        websocket { listen: "127.0.0.1:-1", no_tls: true, compression: ${compression} }`,
    });
    const call = `echo("${server.websocketUrl}", ${JSON.stringify(sizes)})`;
    const clients = {
      Chromium: () => page.evaluate(call),
      "Node.js": () => echoInNode(script, call),
    };
    for (const [name, echo] of Object.entries(clients)) {
      const title = `${name} echoes a burst and messages of 8 MiB (compression: ${compression})`;
      await checks.check(title, async () => {
        const intact = await echo();
        ensure(intact === sizes.length, `${intact} of ${sizes.length} messages are intact`);
      });
    }
  }
  await page.close();
}

if (import.meta.main) {
  await using browser = await launchBrowser();
  if (browser !== null) {
    const checks = new BrowserChecks(browser, undefined);
    await checkWebsocket(checks);
    process.exitCode = checks.failed === 0 ? 0 : 1;
  }
}
