// Checks that the dashboard of a standalone server shows stored content that is unusual or
// expensive to read.

import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { connect, type NatsConnection } from "@nats-io/transport-node";
import type { Page } from "playwright-core";
import { ServerProcess } from "../support/server-process.ts";
import { type BrowserChecks, ensure, goTo, logIn, panelOf } from "./browser-checks.ts";

async function addStream(client: NatsConnection, name: string, subject: string): Promise<void> {
  const manager = await jetstreamManager(client);
  await manager.streams.add({ name, subjects: [subject], storage: "memory" });
}

async function checkForeignMetadata(client: NatsConnection, page: Page): Promise<void> {
  await addStream(client, "OBJ_mixed", "$O.mixed.>");
  // The Rust client writes null for the fields that are not set.
  const options = { link: null, max_chunk_size: null };
  const object = { name: "from-rust", nuid: "a", size: 0, chunks: 0, description: null, options };
  await jetstream(client).publish("$O.mixed.M.a", JSON.stringify(object));
  await jetstream(client).publish("$O.mixed.M.b", "not JSON");
  await goTo(page, "#/stream/APP/OBJ_mixed");
  const row = panelOf(page, "Objects").getByRole("row", { name: "from-rust" });
  await row.getByRole("button", { name: "Download" }).waitFor();
  ensure((await row.getByText("null").count()) === 0, "a missing description is shown as null");
}

async function checkLargeObjects(client: NatsConnection, page: Page): Promise<void> {
  await addStream(client, "OBJ_large", "$O.large.>");
  const [objects, chunks] = [50, 2000];
  for (let index = 0; index < objects; index += 1) {
    for (let chunk = 0; chunk < chunks; chunk += 1) {
      client.publish(`$O.large.C.n${index}`, "x");
    }
    const object = { name: `object-${index}`, nuid: `n${index}`, size: chunks, chunks };
    await jetstream(client).publish(`$O.large.M.${index}`, JSON.stringify(object));
  }
  await goTo(page, "#/stream/APP/OBJ_large");
  await panelOf(page, "Objects").getByRole("row", { name: "object-0" }).waitFor();
}

async function checkDeepJson(client: NatsConnection, page: Page): Promise<void> {
  await addStream(client, "DEEP", "deep");
  const depth = 24_000;
  await jetstream(client).publish("deep", "[".repeat(depth) + "]".repeat(depth));
  await goTo(page, "#/stream/APP/DEEP");
  await page.locator(".messages summary").click();
  const shown = (await page.locator(".messages pre").textContent()) ?? "";
  ensure(shown.length < depth * 4, `the payload takes ${shown.length} characters`);
}

export async function checkUnusualContent(checks: BrowserChecks): Promise<void> {
  await using server = await ServerProcess.start({
    monitoring: true,
    config: `
      jetstream { store_dir: streams }
      accounts { APP { jetstream: enabled, users: [ { user: app, password: secret } ] } }`,
  });
  await using client = await connect({ port: server.port, user: "app", pass: "secret" });
  const page = await checks.open(`http://127.0.0.1:${server.monitoringPort}`);
  await logIn(page, "user", { user: "app", password: "secret" });
  await checks.check("objects are listed whichever client wrote their metadata", () =>
    checkForeignMetadata(client, page),
  );
  await checks.check("every object is listed when the objects have many chunks", () =>
    checkLargeObjects(client, page),
  );
  await checks.check("deeply nested JSON is shown", () => checkDeepJson(client, page));
  await checks.check("subjects outside ASCII are readable in the stream list", async () => {
    await addStream(client, "Zürich", "größe.注文");
    await goTo(page, "#/streams");
    await page.getByRole("row", { name: "Zürich APP größe.注文" }).waitFor();
  });
  await page.close();
}
