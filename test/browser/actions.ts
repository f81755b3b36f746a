// Checks every dashboard button that changes state. It must ask for confirmation, be refused for a
// read-only user, and take effect for an authorized user.

import { Kvm } from "@nats-io/kv";
import type { Locator, Page } from "playwright-core";
import { waitUntil } from "../support/wait-until.ts";
import {
  type BrowserChecks,
  confirm,
  ensure,
  focusOf,
  goTo,
  openDetails,
  openDialog,
} from "./browser-checks.ts";
import { retried, type TestCluster, waitMillis } from "./test-cluster.ts";

export interface Action {
  /** The label of the action's button. */
  readonly title: string;
  /** The page that has the button, without the leading "#/". */
  readonly path: string;
  readonly fields?: Readonly<Record<string, string>>;
  /** Makes the button visible. */
  prepare?(page: Page): Promise<void>;
  isDone(cluster: TestCluster): Promise<boolean>;
}

export interface Pages {
  readonly reader: Page;
  readonly user: Page;
}

export function isMissing(request: Promise<unknown>): Promise<boolean> {
  return request.then(
    (found) => found === null,
    () => true,
  );
}

export function expand(text: string | RegExp): (page: Page) => Promise<void> {
  return (page) => page.locator(".messages summary", { hasText: text }).first().click();
}

async function isPaused({ manager }: TestCluster): Promise<boolean> {
  return (await manager.consumers.info("ORDERS", "billing")).paused === true;
}

function hasConfig(stream: string, expected: object, consumer = ""): Action["isDone"] {
  return async ({ manager }) => {
    const info =
      consumer === "" ? manager.streams.info(stream) : manager.consumers.info(stream, consumer);
    return Bun.deepMatch(expected, (await info.catch(() => null))?.config ?? {});
  };
}

const orders = "stream/APP/ORDERS";
const consumers = `${orders}?tab=consumers`;
const billing = `${orders}/billing`;
const settings = "stream/APP/KV_settings";

const configActions: readonly Action[] = [
  {
    title: "Create stream",
    path: "streams",
    fields: {
      name: "NEW",
      subjects: "new.a new.b.>",
      max_age: "1h30m",
      num_replicas: "2",
      storage: "memory",
    },
    isDone: hasConfig("NEW", {
      subjects: ["new.a", "new.b.>"],
      max_age: 5400e9,
      num_replicas: 2,
      storage: "memory",
    }),
  },
  {
    title: "Edit stream",
    path: "stream/APP/NEW",
    fields: { max_msgs: "7" },
    isDone: hasConfig("NEW", { max_msgs: 7, max_age: 5400e9, num_replicas: 2, storage: "memory" }),
  },
  {
    title: "Create consumer",
    path: "stream/APP/NEW?tab=consumers",
    fields: {
      durable_name: "one",
      filter_subjects: "new.a",
      ack_wait: "5s",
      "midge.dead_letter.subject": "dead.new",
    },
    isDone: hasConfig(
      "NEW",
      {
        filter_subject: "new.a",
        ack_wait: 5e9,
        metadata: { "midge.dead_letter.subject": "dead.new" },
      },
      "one",
    ),
  },
  {
    title: "Edit consumer",
    path: "stream/APP/NEW/one",
    fields: { filter_subjects: "new.a new.b.c", max_deliver: "4" },
    isDone: hasConfig(
      "NEW",
      {
        filter_subjects: ["new.a", "new.b.c"],
        max_deliver: 4,
        ack_wait: 5e9,
        metadata: { "midge.dead_letter.subject": "dead.new" },
      },
      "one",
    ),
  },
  {
    title: "Create bucket",
    path: "streams",
    fields: { name: "flags", max_msgs_per_subject: "5" },
    isDone: async ({ connection }) => {
      const bucket = await new Kvm(connection).open("flags");
      return (
        (await bucket.status().catch(() => null))?.history === 5 && (await bucket.put("a", "b")) > 0
      );
    },
  },
  {
    title: "Edit bucket",
    path: "stream/APP/KV_flags",
    fields: { max_age: "1m" },
    isDone: hasConfig("KV_flags", { max_age: 60e9, max_msgs_per_subject: 5, allow_direct: true }),
  },
  {
    title: "Create object store",
    path: "streams",
    fields: { name: "files", num_replicas: "2" },
    isDone: hasConfig("OBJ_files", { subjects: ["$O.files.C.>", "$O.files.M.>"] }),
  },
  {
    title: "Edit object store",
    path: "stream/APP/OBJ_files",
    fields: { description: "reports" },
    isDone: hasConfig("OBJ_files", { description: "reports", allow_rollup_hdrs: true }),
  },
];

const dataActions: readonly Action[] = [
  {
    title: "Publish a message",
    path: orders,
    fields: { subject: "orders.test", text: "größer", headers: "Note: a: b\nOther: c" },
    isDone: async ({ manager }) => {
      const found = await manager.streams.getMessage("ORDERS", { last_by_subj: "orders.test" });
      return found?.string() === "größer" && found.header.get("Note") === "a: b";
    },
  },
  {
    title: "Delete message",
    path: orders,
    prepare: expand("orders.wrong"),
    isDone: ({ manager }) => isMissing(manager.streams.getMessage("ORDERS", { seq: 2 })),
  },
  { title: "Pause", path: billing, fields: { minutes: "5" }, isDone: isPaused },
  { title: "Resume", path: billing, isDone: async (cluster) => !(await isPaused(cluster)) },
  {
    title: "Delete consumer",
    path: billing,
    isDone: ({ manager }) => isMissing(manager.consumers.info("ORDERS", "billing")),
  },
  {
    title: "Purge",
    path: orders,
    fields: { filter: "orders.old" },
    isDone: async ({ manager }) => {
      const { state } = await manager.streams.info("ORDERS", { subjects_filter: ">" });
      return state.subjects?.["orders.old"] === undefined && state.messages > 0;
    },
  },
  {
    title: "Put a key",
    path: settings,
    fields: { key: "size", value: "large" },
    isDone: async ({ connection }) =>
      (await (await new Kvm(connection).open("settings")).get("size"))?.string() === "large",
  },
  {
    title: "Delete key",
    path: settings,
    prepare: expand(/^color ?revision/),
    isDone: async ({ connection }) =>
      (await (await new Kvm(connection).open("settings")).get("color"))?.operation === "DEL",
  },
  {
    title: "Delete stream",
    path: "stream/APP/NEW",
    isDone: ({ manager }) => isMissing(manager.streams.info("NEW")),
  },
];

async function begin(page: Page, { title, path, prepare, fields }: Action): Promise<Locator> {
  await goTo(page, `#/${path}`);
  if (page.viewportSize()?.width === 390 && /^stream\/[^/]+\/[^/]+$/.test(path)) {
    await openDetails(page);
  }
  await prepare?.(page);
  return await openDialog(page, title, fields);
}

export async function checkAction(
  checks: BrowserChecks,
  cluster: TestCluster,
  { reader, user }: Pages,
  action: Action,
): Promise<void> {
  const { title } = action;
  await checks.check(`"${title}" needs confirmation and permission, and takes effect`, async () => {
    const refused = await begin(reader, action);
    await confirm(refused, title);
    await refused
      .getByRole("alert")
      .getByText(/may not publish to|Permissions Violation/)
      .waitFor();
    await checks.screenshot(reader, `refused-${title.replaceAll(" ", "-")}`);
    await refused.getByRole("button", { name: "Cancel" }).click();
    ensure((await focusOf(reader)) === `${title}…`, "the button lost the focus");
    const dialog = await begin(user, action);
    ensure(!(await action.isDone(cluster)), "it took effect before it was confirmed");
    await confirm(dialog, title);
    await dialog.waitFor({ state: "detached", timeout: 2 * waitMillis });
    await waitUntil("its effect", () => action.isDone(cluster), waitMillis);
  });
}

/** The server's error, or the form's own, must appear at the field and move the focus there. */
const invalidInputs: readonly (readonly [
  title: string,
  path: string,
  field: string,
  value: string,
  error: string,
])[] = [
  ["Create stream", "streams", "subjects", "orders.x", "subjects overlap"],
  ["Create stream", "streams", "num_replicas", "9", "maximum replicas"],
  ["Create stream", "streams", "max_age", "1ms", "max age needs"],
  ["Create stream", "streams", "max_age", "soon", "Enter a duration"],
  ["Create stream", "streams", "name", "ORDERS", "already exists"],
  ["Create stream", "streams", "name", "a.b", "cannot contain"],
  ["Create bucket", "streams", "max_msgs_per_subject", "65", "between 1 and 64"],
  ["Edit stream", orders, "storage", "memory", "storage type"],
  ["Create consumer", consumers, "filter_subjects", "orders.a orders.*", "cannot overlap"],
  ["Create consumer", consumers, "midge.dead_letter.subject", "nowhere", "not covered"],
];

async function checkValidation(checks: BrowserChecks, page: Page): Promise<void> {
  for (const [title, path, field, value, error] of invalidInputs) {
    await checks.check(
      `"${title}" shows the error for ${field} = ${value} at the field`,
      async () => {
        const name = { "Create consumer": { durable_name: "x" }, "Edit stream": {} }[title] ?? {
          name: "X",
        };
        await goTo(page, `#/${path}`);
        const dialog = await openDialog(page, title, { ...name, [field]: value });
        await confirm(dialog, title);
        const input = page.locator(`[name="${field}"][aria-invalid=true]:focus`);
        await dialog.locator(".field", { has: input }).getByText(error).waitFor();
        await checks.screenshot(page, `invalid-${field}`);
        await page.keyboard.press("Escape");
      },
    );
  }
}

export async function checkLeaderMove(
  page: Page,
  title: string,
  leader: () => Promise<string | undefined>,
): Promise<void> {
  const dialog = await openDialog(page, title);
  const before = await retried("a leader", leader);
  await confirm(dialog, title);
  await dialog.waitFor({ state: "detached" });
  await waitUntil(
    "another leader",
    async () => ![undefined, before].includes(await leader().catch(() => undefined)),
    waitMillis,
  );
}

export async function checkActions(
  checks: BrowserChecks,
  cluster: TestCluster,
  pages: Pages,
): Promise<void> {
  await checkValidation(checks, pages.user);
  for (const action of [...configActions, ...dataActions]) {
    await checkAction(checks, cluster, pages, action);
  }
  await checks.check('"Move the leader" gives a stream another leader', async () => {
    await goTo(pages.user, `#/${orders}`);
    const leader = async (): Promise<string | undefined> =>
      (await cluster.manager.streams.info("ORDERS")).cluster?.leader;
    await checkLeaderMove(pages.user, "Move the leader", leader);
  });
}
