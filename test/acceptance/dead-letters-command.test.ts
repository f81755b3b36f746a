// Tests the `dead-letters` command against a running server.

import { expect, test } from "bun:test";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { createUser } from "@nats-io/nkeys";
import { connect, headers } from "@nats-io/transport-node";
import { BunHost } from "../../src/host/bun-host.ts";
import { createCluster, createServer } from "../../src/index.ts";
import { commandResult } from "../support/run-command.ts";
import { waitUntil } from "../support/wait-until.ts";

const host: BunHost = new BunHost("midge");

async function run(...args: readonly string[]): Promise<string> {
  const { text, code } = await commandResult(host, ["dead-letters", ...args]);
  return `${text}exit ${code}`;
}

test("dead letters are listed, resent and discarded, even if they share the original's stream", async () => {
  await using server = await createServer({ jetStream: true });
  const connection = await connect({ servers: server.url });
  const manager = await jetstreamManager(connection);
  await manager.streams.add({ name: "S", subjects: ["orders.>", "dead"] });
  await manager.consumers.add("S", {
    durable_name: "worker",
    ack_policy: "explicit",
    filter_subject: "orders.>",
    metadata: { "midge.dead_letter.subject": "dead" },
  });
  const own = headers();
  own.append("Trace", "a");
  own.append("Trace", "b");
  const body = Uint8Array.from({ length: 600_000 }, (_, at) => at % 251);
  const consumer = await jetstream(connection).consumers.get("S", "worker");
  for (const last of [2, 4, 6]) {
    await jetstream(connection).publish("orders.new", body, { headers: own });
    (await consumer.next())?.term("out of stock");
    await waitUntil(
      "a dead letter",
      async () => (await manager.streams.info("S")).state.last_seq === last,
    );
  }
  const command = (...args: readonly string[]): Promise<string> => run(...args, "-s", server.url);
  expect(await command("list", "S")).toMatch(
    /^2 .* orders.new {2}S > worker {2}deliveries: 1 {2}terminated \(out of stock\)\n4 .*\n6 .*\n3 dead letters found\nexit 0$/,
  );

  expect(await command("resend", "S", "2", "2", "1")).toBe(
    "error: dead letter 2: no message found\nerror: dead letter 1: it is not a dead letter\n1 dead letter resent\nexit 1",
  );
  const resent = await consumer.next();
  expect(resent?.data).toEqual(body);
  expect(resent?.headers?.keys().sort()).toEqual(["Nats-Msg-Id", "Trace"]);
  expect(resent?.headers?.values("Trace")).toEqual(["a", "b"]);

  await manager.streams.update("S", { subjects: ["orders.other", "dead"] });
  expect(await command("resend", "S", "4")).toContain(
    "it was not resent to orders.new: no responders",
  );
  expect(await command("discard", "S", "--all")).toBe("2 dead letters discarded\nexit 0");
  expect((await manager.streams.info("S")).state.messages).toBe(4);

  const forged = headers();
  forged.set("Nats-Dead-Letter-Reason", "expired");
  forged.set("Nats-Dead-Letter-Subject", "$JS.API.STREAM.DELETE.S");
  await jetstream(connection).publish("dead", "", { headers: forged });
  expect(await command("resend", "S", "--all")).toContain("is reserved");
  expect(await command("list", "OTHER")).toBe("error: stream OTHER: stream not found\nexit 1");
  await connection.close();
});

test.each([1, 3])(
  "a dead letter stays until its interest stream has a consumer for it (R%d)",
  async (num_replicas) => {
    await using server = await (num_replicas === 1
      ? createServer({ jetStream: true })
      : createCluster());
    const url = "url" in server ? server.url : (server.urls[0] ?? "");
    const connection = await connect({ servers: url });
    const { streams, consumers } = await jetstreamManager(connection);
    await streams.add({ name: "JOBS", subjects: ["jobs.>"], retention: "interest", num_replicas });
    await streams.add({ name: "DEAD", num_replicas });
    const addWorker = (durable_name: string, filter_subject: string) =>
      consumers.add("JOBS", { durable_name, filter_subject, ack_policy: "explicit" });
    await addWorker("other", "jobs.b");
    const letter = headers();
    letter.set("Nats-Dead-Letter-Reason", "terminated");
    letter.set("Nats-Dead-Letter-Subject", "jobs.a");
    await jetstream(connection).publish("DEAD", "job", { headers: letter });
    const counts = (): Promise<number[]> =>
      Promise.all(["JOBS", "DEAD"].map(async (name) => (await streams.info(name)).state.messages));

    expect(await run("resend", "DEAD", "--all", "-s", url)).toMatch(
      /it was not resent to jobs.a: interest stream JOBS has no consumer .*exit 1$/s,
    );
    expect(await counts()).toEqual([0, 1]);
    await addWorker("worker", "jobs.a");
    expect(await run("resend", "DEAD", "--all", "-s", url)).toBe("1 dead letter resent\nexit 0");
    expect(await counts()).toEqual([1, 0]);
    await connection.close();
  },
  60_000,
);

test("the command logs in with a password or an nkey, and never prints the password", async () => {
  const key = createUser();
  const users = `[{ user: app, password: secret }, { nkey: ${key.getPublicKey()} }]`;
  await using server = await createServer({
    jetStream: true,
    config: `authorization { users: ${users} }`,
  });
  const list = (login: string, ...more: readonly string[]): Promise<string> =>
    run("list", "S", `--server=${server.url.replace("://", `://${login}`)}`, ...more);
  expect(await list("app:secret@")).toContain("stream not found");
  expect(await list("app:wrong@")).toMatch(
    /^error: cannot log in to [\d.:]+: Authorization Violation\nexit 1$/,
  );
  const directory = mkdtempSync(join(tmpdir(), "midge-"));
  try {
    writeFileSync(join(directory, "user.nk"), key.getSeed());
    expect(await list("", "--creds", join(directory, "user.nk"))).toContain("stream not found");
  } finally {
    rmSync(directory, { recursive: true });
  }
});

test.each([
  "",
  "resend S",
  "resend S 1 --all",
  "discard S 0",
  "discard S 1 --subject a",
  "list S --unknown x",
  "list S --server",
])("the arguments '%s' print the usage", async (args) => {
  expect(await run(...args.split(" "))).toMatch(/^Usage: midge dead-letters .*exit 1$/s);
});
