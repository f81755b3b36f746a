// Checks every dashboard button that changes state. It must ask for confirmation, be refused for a read-only user, and take
// effect for an authorized user.

import { type JetStreamManager, jetstream, jetstreamManager } from "@nats-io/jetstream";
import { type KV, Kvm } from "@nats-io/kv";
import { connect, headers } from "@nats-io/transport-node";
import type { Page } from "playwright-core";
import { createServer } from "../../src/index.ts";
import { ServerMesh } from "../support/server-mesh.ts";
import { waitUntil } from "../support/wait-until.ts";
import {
  ask,
  type BrowserChecks,
  confirm,
  demand,
  focusOf,
  goTo,
  logIn,
} from "./browser-checks.ts";

const accounts = `
  accounts {
    APP {
      jetstream: enabled
      users: [
        { user: app, password: secret }
        { user: reader, password: secret, permissions: {
          publish: ["$JS.API.STREAM.MSG.GET.*", "$JS.API.STREAM.INFO.*"], subscribe: "_INBOX.>" } }
      ]
    }
    SYS { users: [ { user: admin, password: secret } ] }
  }
  system_account: SYS
`;

interface Stored {
  readonly manager: JetStreamManager;
  readonly bucket: KV;
}

interface Action {
  /** The label of the action's button. */
  readonly title: string;
  readonly stream: string;
  /** Text that identifies the row containing the button. */
  readonly line?: string;
  readonly fields?: Readonly<Record<string, string>>;
  isDone(stored: Stored): Promise<boolean>;
}

const isGone = (asked: Promise<unknown>): Promise<boolean> =>
  asked.then(
    (found) => found === null,
    () => true,
  );

const isPaused = async ({ manager }: Stored): Promise<boolean> =>
  (await manager.consumers.info("ORDERS", "billing")).paused === true;

const actions: readonly Action[] = [
  {
    title: "Publish a message",
    stream: "ORDERS",
    fields: { subject: "orders.test", text: "größer", headers: "Note: a: b\nOther: c" },
    isDone: async ({ manager }) => {
      const found = await manager.streams.getMessage("ORDERS", { last_by_subj: "orders.test" });
      return found?.string() === "größer" && found.header.get("Note") === "a: b";
    },
  },
  {
    title: "Delete message",
    stream: "ORDERS",
    line: "orders.wrong",
    isDone: ({ manager }) => isGone(manager.streams.getMessage("ORDERS", { seq: 2 })),
  },
  {
    title: "Pause",
    stream: "ORDERS",
    fields: { minutes: "5" },
    isDone: isPaused,
  },
  {
    title: "Resume",
    stream: "ORDERS",
    isDone: async (stored) => !(await isPaused(stored)),
  },
  {
    title: "Delete",
    stream: "ORDERS",
    isDone: ({ manager }) => isGone(manager.consumers.info("ORDERS", "billing")),
  },
  {
    title: "Purge",
    stream: "ORDERS",
    fields: { filter: "orders.old" },
    isDone: async ({ manager }) => {
      const { state } = await manager.streams.info("ORDERS", { subjects_filter: ">" });
      return state.subjects?.["orders.old"] === undefined && state.messages > 0;
    },
  },
  {
    title: "Put a key",
    stream: "KV_settings",
    fields: { key: "size", value: "large" },
    isDone: async ({ bucket }) => (await bucket.get("size"))?.string() === "large",
  },
  {
    title: "Delete key",
    stream: "KV_settings",
    line: "color",
    isDone: async ({ bucket }) => (await bucket.get("color"))?.operation === "DEL",
  },
  {
    title: "Delete stream",
    stream: "ORDERS",
    isDone: ({ manager }) => isGone(manager.streams.info("ORDERS")),
  },
];

async function fill(url: string): Promise<Stored> {
  const connection = await connect({ servers: url, user: "app", pass: "secret" });
  const manager = await jetstreamManager(connection);
  await manager.streams.add({ name: "ORDERS", subjects: ["orders.>"] });
  await manager.consumers.add("ORDERS", { durable_name: "billing", ack_policy: "explicit" });
  for (const subject of ["orders.old", "orders.wrong", "orders.new"]) {
    await jetstream(connection).publish(subject, subject, { headers: headers() });
  }
  const bucket = await new Kvm(connection).create("settings", { history: 3 });
  await bucket.put("color", "red");
  return { manager, bucket };
}

async function question(
  page: Page,
  { title, stream, line, fields }: Action,
): ReturnType<typeof ask> {
  await goTo(page, `#/stream/APP/${stream}`);
  if (line !== undefined) {
    const item = page.locator(".messages li", { hasText: line }).first();
    const isOpen = await item.locator("details").getAttribute("open");
    if (isOpen === null) {
      await item.locator("summary").click();
    }
  }
  return await ask(page, title, fields);
}

async function checkActionsOfOne(checks: BrowserChecks): Promise<void> {
  const config = `http: "127.0.0.1:-1"\n${accounts}`;
  await using server = await createServer({ config, jetStream: true });
  const stored = await fill(server.url);
  const reader = await checks.open(server.monitorUrl, 1280, true);
  const user = await checks.open(server.monitorUrl);
  await logIn(reader, "user", { user: "reader", password: "secret" });
  await logIn(user, "user", { user: "app", password: "secret" });
  for (const action of actions) {
    const { title } = action;
    await checks.check(`"${title}" asks, is refused to who may not, and works`, async () => {
      const refused = await question(reader, action);
      await confirm(refused, title);
      await refused.getByRole("alert").getByText("This user may not publish to").waitFor();
      await checks.look(reader, `refused-${title.replaceAll(" ", "-")}`);
      await refused.getByRole("button", { name: "Cancel" }).click();
      demand((await focusOf(reader)) === `${title}…`, "the button lost the focus");
      const asked = await question(user, action);
      demand(!(await action.isDone(stored)), "it is done before it was confirmed");
      await confirm(asked, title);
      await asked.waitFor({ state: "detached" });
      demand(await action.isDone(stored), "it was not done");
    });
  }
  await reader.close();
  await user.close();
}

interface Move {
  readonly title: string;
  readonly user: string;
  readonly place: string;
  leader(): Promise<string | undefined>;
}

async function move(page: Page, { title, user, place, leader }: Move): Promise<void> {
  // There is no leader during the transfer.
  const found = (): Promise<string> => leader().then(String, () => "undefined");
  await logIn(page, "user", { user, password: "secret" });
  await goTo(page, place);
  const asked = await ask(page, title);
  const before = await waitUntil("a leader", found);
  await confirm(asked, title);
  await asked.waitFor({ state: "detached" });
  await waitUntil("another leader", async () => !["undefined", before].includes(await found()));
  await page.getByRole("button", { name: "Log out" }).click();
}

async function checkLeaders(checks: BrowserChecks): Promise<void> {
  const member = { config: `${accounts}\njetstream { store_dir: "streams" }` };
  await using mesh = await ServerMesh.start([member, member, member]);
  const connection = await connect({ port: mesh.at(0).port, user: "app", pass: "secret" });
  // A request sent during a leader change gets no reply, so retry it.
  const manager = await waitUntil("streams", () =>
    jetstreamManager(connection, { timeout: 1000 }).catch(() => null),
  );
  await waitUntil("a stream with three replicas", () =>
    manager.streams.add({ name: "ORDERS", num_replicas: 3 }).catch(() => null),
  );
  const page = await checks.open(`http://127.0.0.1:${mesh.at(0).monitoringPort}`);
  for (const wanted of [
    {
      title: "Move the leader",
      user: "app",
      place: "#/stream/APP/ORDERS",
      leader: async () => (await manager.streams.info("ORDERS")).cluster?.leader,
    },
    {
      title: "Move the meta leader",
      user: "admin",
      place: "#/",
      leader: async () => {
        const { meta_cluster: meta } = await mesh.at(0).page("/jsz");
        return (meta as { readonly leader?: string }).leader;
      },
    },
  ]) {
    await checks.check(`"${wanted.title}" gives a cluster another leader`, () =>
      move(page, wanted),
    );
  }
  await page.close();
  await connection.close();
}

export async function checkActions(checks: BrowserChecks): Promise<void> {
  await checkActionsOfOne(checks);
  await checkLeaders(checks);
}
