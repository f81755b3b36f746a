// Checks in a browser that a page on another local port can use the server of `midge dev`, and that
// its dashboard logs in by itself.

import assert from "node:assert/strict";
import { connect } from "@nats-io/transport-node";
import { createDevelopmentServer } from "../../src/embedded/development-server.ts";
import { launchBrowser } from "../browser/launch-browser.ts";
import { within } from "../support/wait-until.ts";

export async function testDevelopmentPage(): Promise<void> {
  await using browser = await launchBrowser();
  if (browser === null) {
    return;
  }
  await using server = (
    await createDevelopmentServer({ httpPort: 0, httpGatewayPort: 0 }, { websocket: 0, mqtt: null })
  ).embedded;
  const html = `<script type="module">
    await fetch("${server.httpGatewayUrl}/v1/kvm/buckets/demo", { method: "POST" });
    await fetch("${server.httpGatewayUrl}/v1/kv/demo/greeting", { method: "PUT", body: "hello" });
    const socket = new WebSocket("${server.websocketUrl}");
    socket.onopen = () => socket.send("CONNECT {}\\r\\nPUB chat 2\\r\\nhi\\r\\n");
  </script>`;
  await using site = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    fetch: () => new Response(html, { headers: { "content-type": "text/html" } }),
  });
  const client = await connect({ servers: server.url });
  const messages = client.subscribe("chat", { max: 1 });
  await client.flush();
  const page = await browser.newPage();
  await page.goto(`http://localhost:${site.port}`);
  const [message] = await within("the page's message", Array.fromAsync(messages), 30_000);
  await client.close();
  assert.equal(message?.string(), "hi");
  assert.equal(await (await fetch(`${server.httpGatewayUrl}/v1/kv/demo/greeting`)).text(), "hello");
  await page.goto(server.monitorUrl ?? "", { waitUntil: "commit" });
  await page.getByRole("button", { name: "Log out" }).waitFor();
  process.stdout.write("Chromium with the development server: passed\n");
}
