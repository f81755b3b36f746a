// Checks the Services page with services of nats.js and nats.go, with malformed replies, and with
// users who lack permissions.

import { join } from "node:path";
import { connect, headers, type NatsConnection } from "nats";
import type { Locator, Page } from "playwright-core";
import { go, hasGo } from "../compare/go-modules.ts";
import { attack, ensure, goTo, panelOf } from "./browser-checks.ts";
import type { Workplace } from "./workplace.ts";

const malformed: readonly (Uint8Array | string)[] = [
  "",
  "null",
  "<html>",
  Uint8Array.of(255, 0),
  '{"name":{"toString":1},"id":[]}',
  JSON.stringify({
    name: "__proto__",
    id: attack,
    version: {},
    started: "soon",
    metadata: [1],
    endpoints: [null, 7, { name: attack, subject: {}, num_requests: "many", num_errors: -1 }],
  }),
];

async function addOrders(client: NatsConnection): Promise<void> {
  const metadata = { note: attack };
  const config = { name: "orders", version: "1.2.3", description: "Looks up orders", metadata };
  const service = await client.services.add(config);
  service.addEndpoint("get", {
    subject: "orders.get",
    handler: (_error, message) => {
      const reply = headers();
      reply.set("Language", "JavaScript");
      if (message.string() === "") {
        message.respondError(400, "an order number is required");
        throw new Error("an order number is required");
      }
      message.respond(JSON.stringify({ order: message.string() }), { headers: reply });
    },
  });
  await client.flush();
}

function serviceOf(page: Page, name: string): Locator {
  return page.locator(".service", { has: page.getByRole("heading", { name }) });
}

async function request(page: Page, subject: string, payload: string): Promise<Locator> {
  await page.getByRole("button", { name: subject }).click();
  const form = panelOf(page, "Send");
  await form.locator("[name=text]:focus").fill(payload);
  await form.getByRole("button", { name: "Request" }).click();
  return form;
}

async function checkJavaScript({ checks, connection, page }: Workplace): Promise<void> {
  await goTo(page, "#/services");
  for (let order = 1; order <= 9; order++) {
    await connection.request("orders.get", String(order));
  }
  await (await request(page, "orders.get", "")).getByText("replied with error 400").waitFor();
  const form = await request(page, "orders.get", "17");
  await form.getByText('"order": "17"').waitFor();
  await form.getByText(/^Reply after [\d.,]+ [µm]s$/).waitFor();
  await form.locator(".headers", { hasText: "JavaScript" }).waitFor();
  const service = serviceOf(page, "orders");
  await service.getByRole("row", { name: /^get orders\.get.* q 11 1 [\d.,]+ [µm]s$/ }).waitFor();
  await service.getByText("2 instances").click();
  await service.getByText(`version 1.2.3, note: ${attack}`).nth(1).waitFor();
  await checks.screenshotBothWidths(page, "services");
}

async function checkGo({ server, page }: Workplace): Promise<void> {
  const program = join(server.directory, "service");
  // The example's module provides the version and the checksums of nats.go.
  const module = join(import.meta.dir, "../../examples/worker");
  go(module, ["build", "-o", program, join(import.meta.dir, "service.go")]);
  await using service = Bun.spawn([program, `nats://app:secret@127.0.0.1:${server.port}`], {
    stdin: "pipe",
  });
  await service.stdout.getReader().read();
  await goTo(page, "#/services");
  const form = await request(page, "text.upper", "hello");
  await form.locator("pre", { hasText: "HELLO" }).waitFor();
  await form.locator(".headers", { hasText: "Go" }).waitFor();
  await serviceOf(page, "text")
    .getByRole("row", { name: /^upper text\.upper q 1 0 / })
    .waitFor();
}

async function checkMalformed({ checks, connection, page }: Workplace): Promise<void> {
  const subscription = connection.subscribe("$SRV.*", {
    callback: (_error, message) => {
      for (const reply of malformed) {
        message.respond(reply);
      }
    },
  });
  await connection.flush();
  await goTo(page, "#/services");
  await page.getByText("Ignored 15 malformed replies.").waitFor();
  await serviceOf(page, "__proto__").getByText("1 instance").click();
  await serviceOf(page, "orders").getByText("2 instances").waitFor();
  await checks.screenshotBothWidths(page, "services-malformed");
  subscription.unsubscribe();
}

async function checkPermissions({ pageOf }: Workplace): Promise<void> {
  await using reader = await pageOf("reader");
  await goTo(reader, "#/services");
  await reader.getByText("This user may not publish to $SRV.STATS.").waitFor();
  const form = await request(reader, "orders.get", "1");
  await form.getByText("This user may not publish to orders.get.").waitFor();
  ensure((await reader.getByText("Requests").count()) === 0, "unknown statistics are shown");
  await using guest = await pageOf("guest");
  await goTo(guest, "#/services");
  await guest.getByText("This user may not publish to $SRV.PING.").waitFor();
  ensure((await guest.locator(".service, .guide").count()) === 0, "a result is shown");
}

async function checkStopped({ page }: Workplace, client: NatsConnection): Promise<void> {
  await goTo(page, "#/services");
  await page.getByRole("button", { name: "orders.get" }).click();
  await client.close();
  await page.getByText("No services replied").waitFor();
  await page.getByRole("button", { name: "Request" }).click();
  await panelOf(page, "Send").getByText("no responders").waitFor();
}

export async function checkServices(place: Workplace): Promise<void> {
  const { checks, server } = place;
  const client = await connect({ port: server.port, user: "app", pass: "secret" });
  await addOrders(client);
  await addOrders(client);
  await checks.check("a service of nats.js is listed and called", () => checkJavaScript(place));
  if (hasGo) {
    await checks.check("a service of nats.go is listed and called", () => checkGo(place));
  } else {
    process.stdout.write("browser: the service of nats.go is not tested: no Go here\n");
  }
  await checks.check("malformed replies do not hide other services", () => checkMalformed(place));
  await checks.check("services are listed and called only with permission", () =>
    checkPermissions(place),
  );
  await checks.check("a request to a stopped service has no responders", () =>
    checkStopped(place, client),
  );
  await client.close();
}
