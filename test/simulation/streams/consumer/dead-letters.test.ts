// Tests dead letters of a replicated work queue while its leaders step down or lose power.

import { expect, test } from "bun:test";
import type { Received } from "../../host/simulated-client.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

const orders = Array.from({ length: 9 }, (_, at) => `order ${at}`);
const metadata = { "midge.dead_letter.subject": "dead.orders" };

interface Answer {
  readonly error?: unknown;
  readonly cluster?: { readonly leader?: string };
  readonly state?: { readonly messages: number; readonly last_seq: number };
  readonly message?: { readonly data?: string };
}

function taken({ body }: Received): Answer | null {
  const answer = JSON.parse(body || '{"error":{}}') as Answer;
  return answer.error === undefined ? answer : null;
}

test("each dead letter is stored once across leader changes", async () => {
  const cluster = new StreamCluster(1);
  await cluster.play(() => play(cluster));
}, 60_000);

async function play(cluster: StreamCluster): Promise<void> {
  const api = (subject: string, body: object = {}): Promise<Answer> =>
    cluster.ask(0, `$JS.API.${subject}`, body, taken);
  const common = { num_replicas: 3, storage: "file" };
  const queue = { name: "ORDERS", subjects: ["orders.>"], retention: "workqueue", ...common };
  await api("STREAM.CREATE.ORDERS", queue);
  // The duplicate window ends before a new leader is elected, so that leader must query the stored
  // messages.
  const forgets = { duplicate_window: 100_000_000 };
  await api("STREAM.CREATE.DEAD", { name: "DEAD", subjects: ["dead.>"], ...forgets, ...common });
  const config = {
    durable_name: "W",
    ack_policy: "explicit",
    ack_wait: 300_000_000,
    max_deliver: 1,
    metadata,
  };
  await api("CONSUMER.DURABLE.CREATE.ORDERS.W", { stream_name: "ORDERS", config });
  for (const order of orders) {
    await cluster.ask(0, "orders.new", order, taken);
  }
  const client = cluster.client(0);
  let sent = 0;
  client.subscribe("dead.>", () => {
    sent += 1;
  });
  /** Waits until this many messages are left in the work queue, and returns its leader. */
  const left = (messages: number): Promise<number> =>
    cluster.ask(0, "$JS.API.STREAM.INFO.ORDERS", "", (answer) => {
      const info = taken(answer);
      return info?.state?.messages === messages ? cluster.at(info.cluster?.leader ?? "") : null;
    });
  const asked = JSON.stringify({ batch: 3, expires: 100_000_000 });
  for (const [round, way] of (["power", "stepdown", "power"] as const).entries()) {
    const leader = await left(orders.length - round * 3);
    const former = sent;
    for (let given = 0; given < 3;) {
      await client.pull("$JS.API.CONSUMER.MSG.NEXT.ORDERS.W", asked, ({ reply }) => {
        given += reply === "" ? 0 : 1;
        return reply === "" || given === 3;
      });
    }
    while (sent === former) {
      await cluster.pause(1);
    }
    if (way === "power" && leader !== 0) {
      cluster.losePower(leader);
      await cluster.pause(1000);
      cluster.start(leader);
    } else {
      await client.request("$JS.API.STREAM.LEADER.STEPDOWN.ORDERS");
    }
  }
  await left(0);
  const { state } = await api("STREAM.INFO.DEAD");
  const letters: string[] = [];
  for (let seq = 1; seq <= (state?.last_seq ?? 0); seq++) {
    const { message } = await api("STREAM.MSG.GET.DEAD", { seq });
    letters.push(atob(message?.data ?? ""));
  }
  expect(letters.toSorted()).toEqual(orders);
}
