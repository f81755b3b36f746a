// Tests an account that is removed from the configuration of running servers and later added again.

import { expect, test } from "bun:test";
import {
  emptyAccount,
  type Options,
  unlimitedJetStream,
} from "../../../src/config/options/options.ts";
import type { Received, SimulatedClient } from "../host/simulated-client.ts";
import { StreamCluster } from "./stream-cluster.ts";

const success = ({ body }: Received): true | null => (body.includes('"error"') ? null : true);

function withUser(options: Options): Partial<Options> {
  const user = { name: "u", password: "u", nkey: null, permissions: null };
  const account = {
    ...emptyAccount("A"),
    jetStream: unlimitedJetStream,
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
      body.includes('"seq"') ? (JSON.parse(body).seq as number) : null,
    );
    expect(seq).toBe(2);
  });
}, 60_000);
