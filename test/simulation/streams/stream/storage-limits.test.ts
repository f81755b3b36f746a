// Tests that storage limits apply to messages that are validated before the preceding ones are
// stored.

import { expect, test } from "bun:test";
import { emptyAccount, unlimitedJetStream } from "../../../../src/config/options/options.ts";
import type { Received, SimulatedClient } from "../../host/simulated-client.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

const body = "x".repeat(1000);
const success = (answer: Received): string | null =>
  answer.body === "" || answer.body.includes('"error"') ? null : answer.body;

interface Stage {
  readonly client: SimulatedClient;
  /** Returns the message count once no publish is in flight. */
  messages(): Promise<number>;
}

/** Sets up an account with a storage limit of 30,000 bytes, and its stream S. */
async function play(
  config: object,
  story: (stage: Stage) => Promise<void>,
  limits = { account: 30_000, server: 2 ** 30 },
): Promise<void> {
  const cluster = new StreamCluster(7, [], { maxStore: limits.server });
  const user = { name: "u", password: "u", nkey: null, permissions: null };
  const account = {
    ...emptyAccount("A"),
    jetStream: { ...unlimitedJetStream, maxStore: limits.account },
    users: [{ ...user, allowedConnectionTypes: [] }],
  };
  await cluster.play(async () => {
    for (const at of [0, 1, 2]) {
      cluster.start(at, { accounts: [...cluster.options(at).accounts, account] });
    }
    const client = cluster.user(0, "u");
    const stream = { name: "S", subjects: ["s"], allow_atomic: true, allow_batched: true };
    await cluster.ask(client, "$JS.API.STREAM.CREATE.S", { ...stream, ...config }, success);
    const messages = async (): Promise<number> => {
      await cluster.pause(500);
      const info = await cluster.ask(client, "$JS.API.STREAM.INFO.S", "", success);
      return JSON.parse(info).state.messages;
    };
    await story({ client, messages });
  });
}

/** Returns the error code, or 0 on success. */
async function atomicBatch(client: SimulatedClient, count: number): Promise<number> {
  const headers = (at: number): string =>
    `Nats-Batch-Id: of${count}\r\nNats-Batch-Sequence: ${at}\r\n`;
  for (let at = 1; at < count; at++) {
    client.publish("s", body, "", headers(at));
  }
  const answer = await client.request("s", body, `${headers(count)}Nats-Batch-Commit: 1\r\n`);
  return JSON.parse(answer?.body ?? "").error?.err_code ?? 0;
}

test.each([
  [1, 30, 27],
  [3, 10, 9],
])(
  "with %d replicas an atomic batch of %d is rejected entirely, and one of %d fits",
  async (replicas, tooMany, max) => {
    await play({ num_replicas: replicas }, async ({ client, messages }) => {
      expect(await atomicBatch(client, tooMany)).toBe(10002);
      expect(await messages()).toBe(0);
      expect(await atomicBatch(client, max)).toBe(0);
      expect(await messages()).toBe(max);
    });
  },
);

test.each([1, 3])(
  "with %d replicas an atomic batch is subject to the server's storage limit",
  async (replicas) => {
    const story = async ({ client, messages }: Stage): Promise<void> => {
      expect(await atomicBatch(client, 50)).toBe(10023);
      expect(await messages()).toBe(0);
    };
    await play({ num_replicas: replicas }, story, { account: -1, server: 30_000 });
  },
);

test("a batch is not rejected for bytes that max_bytes discards anyway", async () => {
  await play({ max_bytes: 10_000 }, async ({ client, messages }) => {
    expect(await atomicBatch(client, 50)).toBe(0);
    expect(await messages()).toBe(9);
  });
});

test.each([
  [1, 29],
  [3, 9],
])(
  "with %d replicas the storage limit ends a fast batch after %d messages",
  async (replicas, max) => {
    await play({ num_replicas: replicas }, async ({ client, messages }) => {
      const answers: string[] = [];
      client.subscribe("inbox.>", (answer) => answers.push(answer.body));
      for (let at = 1; at <= 50; at++) {
        client.publish("s", body, `inbox.b.100.fail.${at}.${at === 1 ? 0 : 1}.$FI`);
      }
      expect(await messages()).toBe(max);
      expect(answers.join()).toContain('"err_code":10002');
    });
  },
);

test("publishes count against the storage limit while they are being replicated", async () => {
  await play({ num_replicas: 3 }, async ({ client, messages }) => {
    for (let at = 0; at < 50; at++) {
      client.publish("s", body, "inbox");
    }
    expect(await messages()).toBe(9);
  });
});
