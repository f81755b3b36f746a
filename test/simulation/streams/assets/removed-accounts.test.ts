// Tests an account that is removed from the configuration of running servers and later added again.

import { expect, spyOn, test } from "bun:test";
import {
  emptyAccount,
  type Options,
  unlimitedJetStream,
} from "../../../../src/config/options/options.ts";
import { ReplicaRegistry } from "../../../../src/jetstream/control/hosting/replica-registry.ts";
import { StreamHold } from "../../../../src/jetstream/failover/hold/stream-hold.ts";
import type { Received, SimulatedClient } from "../../host/simulated-client.ts";
import { healthOf, untilHealthy } from "../support/server-health.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

const success = ({ body }: Received): true | null => (body.includes('"error"') ? null : true);

function withUser(options: Options, hasJetStream = true): Partial<Options> {
  const user = { name: "u", password: "u", nkey: null, permissions: null };
  const account = {
    ...emptyAccount("A"),
    jetStream: hasJetStream ? unlimitedJetStream : null,
    users: [{ ...user, allowedConnectionTypes: [] }],
  };
  return { accounts: [...options.accounts, account] };
}

test("an account that is removed and added again gets its replicated streams back without a restart", async () => {
  const cluster = new StreamCluster(51, []);
  await cluster.play(async () => {
    for (const at of [0, 1, 2]) {
      cluster.start(at, withUser(cluster.options(at)));
    }
    const user = (at: number): SimulatedClient => cluster.user(at, "u");
    const stream = { name: "S", subjects: ["s"], num_replicas: 3 };
    await cluster.ask(user(0), "$JS.API.STREAM.CREATE.S", stream, success);
    await cluster.ask(user(0), "s", "before", success);
    for (const at of [0, 1, 2]) {
      cluster.reload(at, {});
    }
    await cluster.pause(3000);
    for (const at of [0, 1, 2]) {
      cluster.reload(at, withUser(cluster.options(at)));
    }
    const seq = await cluster.ask(user(1), "s", "after", ({ body }) =>
      /"seq":\s*[1-9]/.test(body) ? (JSON.parse(body).seq as number) : null,
    );
    expect(seq).toBe(2);
  });
}, 60_000);

test("a replicated stream stores nothing while JetStream is disabled for its account", async () => {
  const cluster = new StreamCluster(51, []);
  const reload = async (hasJetStream: boolean): Promise<void> => {
    for (const at of [0, 1, 2]) {
      cluster.reload(at, withUser(cluster.options(at), hasJetStream));
    }
    await cluster.pause(3000);
  };
  await cluster.play(async () => {
    for (const at of [0, 1, 2]) {
      cluster.start(at, withUser(cluster.options(at)));
    }
    const user = cluster.user(0, "u");
    const stream = { name: "S", subjects: ["s"], num_replicas: 3 };
    await cluster.ask(user, "$JS.API.STREAM.CREATE.S", stream, success);
    await cluster.ask(user, "s", "before", success);
    await reload(false);
    expect(await cluster.ask(user, "s", "x", ({ body }) => body || null)).toContain('"error"');
    await cluster.stop(2);
    cluster.start(2, withUser(cluster.options(2), false));
    cluster.administrator(2);
    await cluster.pause(5000);
    expect(await healthOf(cluster, 2)).toContain("JetStream not enabled for account");
    await reload(true);
    const after = await cluster.ask(
      user,
      "s",
      "after",
      (one) => (success(one) && one.body) || null,
    );
    expect(after).toContain('"seq":2}');
  });
}, 60_000);

test("a clustered server starts with an account limit above its own storage", async () => {
  const cluster = new StreamCluster(51, [], { maxStore: 2 ** 30 });
  await cluster.play(async () => {
    const account = {
      ...emptyAccount("A"),
      jetStream: { ...unlimitedJetStream, maxStore: 2 ** 31 },
    };
    for (const at of [0, 1, 2]) {
      cluster.start(at, { accounts: [...cluster.options(at).accounts, account] });
      cluster.administrator(at);
    }
    await untilHealthy(cluster);
  });
}, 60_000);

test("an account that gets JetStream by a reload can use the API", async () => {
  const cluster = new StreamCluster(51, []);
  await cluster.play(async () => {
    for (const at of [0, 1, 2]) {
      cluster.start(at, withUser(cluster.options(at), false));
    }
    const user = cluster.user(0, "u");
    await cluster.pause(3000);
    for (const at of [0, 1, 2]) {
      cluster.reload(at, withUser(cluster.options(at)));
    }
    await cluster.pause(1000);
    const stream = JSON.stringify({ name: "S", num_replicas: 3 });
    const reply = await user.request("$JS.API.STREAM.CREATE.S", stream);
    expect(reply?.body).toContain('"did_create":true');
  });
}, 60_000);

/**
 * Starts the servers and a stream with one message, and returns when scaling has begun to hold the
 * stream's publishes.
 */
async function beginScaling(cluster: StreamCluster, from: number, to: number): Promise<void> {
  using holds = spyOn(ReplicaRegistry.prototype, "stopAndHold");
  for (const at of [0, 1, 2]) {
    cluster.start(at, withUser(cluster.options(at)));
  }
  const user = cluster.user(0, "u");
  const stream = { name: "S", subjects: ["s"], num_replicas: from };
  await cluster.ask(user, "$JS.API.STREAM.CREATE.S", stream, success);
  await cluster.ask(user, "s", "before", success);
  // Adding replicas needs servers that have joined.
  await untilHealthy(cluster);
  void user.request("$JS.API.STREAM.UPDATE.S", JSON.stringify({ ...stream, num_replicas: to }));
  while (holds.mock.calls.length === 0) {
    await cluster.pause(1);
  }
}

test.each([
  [1, 3],
  [3, 1],
])(
  "removing an account while its stream scales from %d to %d replicas leaves no subscription in the closed account",
  async (from, to) => {
    const cluster = new StreamCluster(51, []);
    await cluster.play(async () => {
      await beginScaling(cluster, from, to);
      using endedHolds = spyOn(StreamHold.prototype, "abandon");
      for (const at of [0, 1, 2]) {
        cluster.reload(at, {});
      }
      // A subscription that ends later would be removed from freed memory, which hangs the server.
      expect(endedHolds).toHaveBeenCalledTimes(1);
      await cluster.pause(3000);
      for (const at of [0, 1, 2]) {
        cluster.reload(at, withUser(cluster.options(at)));
      }
      const seq = await cluster.ask(cluster.user(1, "u"), "s", "after", ({ body }) =>
        /"seq":\s*[1-9]/.test(body) ? (JSON.parse(body).seq as number) : null,
      );
      expect(seq).toBe(2);
    });
  },
  60_000,
);

test("disabling JetStream while a stream scales down leaves no responder on its subjects", async () => {
  const cluster = new StreamCluster(51, []);
  await cluster.play(async () => {
    await beginScaling(cluster, 3, 1);
    for (const at of [0, 1, 2]) {
      const options = cluster.options(at);
      const jetStream = { ...options.jetStream, isEnabled: false };
      cluster.reload(at, { ...withUser(options), jetStream });
    }
    await cluster.pause(10_000);
    expect((await cluster.user(0, "u").request("s", "after"))?.headers).toContain("503");
  });
}, 60_000);
