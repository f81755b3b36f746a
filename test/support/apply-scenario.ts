// Runs `midge apply` through a series of edits, against any server or cluster with JetStream.

import { expect } from "bun:test";
import { writeFileSync } from "node:fs";
import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { Kvm } from "@nats-io/kv";
import { Objm } from "@nats-io/obj";
import { connect } from "@nats-io/transport-node";
import { BunHost } from "../../src/host/bun-host.ts";
import type { Definitions, StreamDefinition } from "../../src/index.ts";
import { temporaryDirectory } from "./nats-stores/kept-stores.ts";
import { commandResult } from "./run-command.ts";

const host: BunHost = new BunHost("midge");

/** Returns the output, followed by the exit code. A string is the text of the file. */
export async function apply(
  url: string,
  definitions: Definitions | string,
  ...flags: readonly string[]
): Promise<string> {
  using directory = temporaryDirectory();
  const path = `${directory.path}/definitions.json`;
  writeFileSync(path, typeof definitions === "string" ? definitions : JSON.stringify(definitions));
  const { text, code } = await commandResult(host, ["apply", path, "-s", url, ...flags]);
  return `${text}exit ${code}`;
}

/** Has many values that a server stores in another form than they are written. */
function firstVersion(replicas: number): Definitions {
  const time = "2020-01-01T02:00:00+02:00";
  return {
    streams: [
      { name: "COPY", mirror: { name: "ORDERS", opt_start_time: time }, subjects: [] },
      { name: "ALL", sources: [{ name: "ORDERS" }, { name: "Größe", filter_subject: "size" }] },
      {
        name: "ORDERS",
        subjects: ["orders.>", "moving"],
        num_replicas: replicas,
        max_age: "365d",
        max_bytes: "1MB",
        max_msgs: 0,
        metadata: { team: "shop" },
        placement: {},
        persist_mode: "default",
        republish: { dest: "seen.>" },
        consumers: [
          {
            name: "billing",
            filter_subjects: ["orders.paid"],
            backoff: ["1s", "1m"],
            max_deliver: 5,
          },
          {
            durable_name: "audit",
            deliver_policy: "by_start_time",
            opt_start_time: time,
            max_waiting: 0,
          },
        ],
      },
      { name: "Größe", subjects: ["size"], first_seq: 100, duplicate_window: 0, compression: true },
      { name: "PLAIN", subjects: [], max_consumers: 0 },
    ],
    buckets: [{ name: "carts", history: 5, ttl: "1h", replicas }],
    object_stores: [{ name: "invoices", replicas }],
  };
}

export async function checkApply(url: string, replicas: number): Promise<void> {
  const client = await connect({ servers: url });
  await using _closing = { [Symbol.asyncDispose]: () => client.close() };
  const { streams, consumers } = await jetstreamManager(client);
  const first = firstVersion(replicas);
  expect(await apply(url, first, "--dry-run")).toEndWith(
    "9 to create, 0 to update, 0 unchanged\nexit 3",
  );
  expect(await streams.names().next()).toEqual([]);
  expect(await apply(url, first)).toEndWith("9 created, 0 updated, 0 unchanged\nexit 0");
  expect(await apply(url, first)).toBe("0 created, 0 updated, 9 unchanged\nexit 0");
  expect(await apply(url, first, "--dry-run")).toEndWith("exit 0");

  const carts = await new Kvm(client).open("carts");
  await carts.put("ann", "tea");
  expect(await carts.status()).toMatchObject({ history: 5, ttl: 3_600_000, replicas });
  const invoices = await new Objm(client).open("invoices");
  await invoices.putBlob({ name: "one" }, Uint8Array.of(1));
  expect(await invoices.getBlob("one")).toEqual(Uint8Array.of(1));
  await jetstream(client).publish("orders.paid");
  await jetstream(client).publish("orders.paid");

  await streams.update("ORDERS", { description: "by hand", metadata: { team: "shop", own: "x" } });
  const orders: StreamDefinition = {
    name: "ORDERS",
    subjects: ["orders.>"],
    metadata: { team: "sales" },
    consumers: [{ name: "billing", filter_subject: "orders.*" }],
  };
  const second = { streams: [{ name: "PLAIN", subjects: ["moving"] }, orders] };
  expect(await apply(url, second)).toEndWith("0 created, 3 updated, 0 unchanged\nexit 0");
  expect(await apply(url, second, "--dry-run")).toEndWith("exit 0");
  expect((await streams.info("ORDERS")).config).toMatchObject({
    description: "by hand",
    max_age: 365 * 86_400e9,
    num_replicas: replicas,
    metadata: { team: "sales", own: "x" },
  });
  expect((await consumers.info("ORDERS", "billing")).config).toMatchObject({
    ack_policy: "explicit",
    filter_subject: "orders.*",
    max_deliver: 5,
  });

  const lower = {
    streams: [{ name: "ORDERS", max_msgs: 1 }],
    buckets: [{ name: "carts", ttl: "1m" }],
  };
  expect(await apply(url, lower)).toMatch(
    /max_msgs: unlimited -> 1 \(can discard messages\)\n.*--force.*exit 1$/s,
  );
  expect((await streams.info("ORDERS")).state.messages).toBe(2);
  expect(await apply(url, lower, "--force")).toEndWith("0 created, 2 updated, 0 unchanged\nexit 0");
  expect((await streams.info("ORDERS")).config.max_msgs).toBe(1);

  expect(
    await apply(url, { streams: [{ name: "PLAIN", storage: "memory" }, { name: "NEW" }] }),
  ).toMatch(
    /cannot update stream PLAIN: .*storage type\n1 created, 0 updated, 0 unchanged, 1 failed\nexit 1$/,
  );
  expect(await streams.names().next()).toHaveLength(8);
  await checkMoveToOrigin(url);
  expect((await jetstream(client).publish("moving")).stream).toBe("EVENTS");
}

/** Moves a subject to a new interest stream, which its former stream then sources. */
async function checkMoveToOrigin(url: string): Promise<void> {
  const streams: StreamDefinition[] = [
    { name: "PLAIN", subjects: [], sources: [{ name: "EVENTS" }] },
    { name: "EVENTS", subjects: ["moving"], retention: "interest", consumers: [{ name: "c" }] },
  ];
  expect(await apply(url, { streams })).toEndWith("2 created, 1 updated, 0 unchanged\nexit 0");
  expect(await apply(url, { streams }, "--dry-run")).toEndWith("exit 0");
}
