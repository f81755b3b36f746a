// Tests the recovery of an account whose JetStream a reload enables, which runs over many turns
// while clients are connected.

import { describe, expect, spyOn, test } from "bun:test";
import { ConfiguredServers, ip } from "../../cluster/configured-servers.ts";
import { shortTurns } from "../../host/short-turns.ts";

const consumers = 40;

describe.each([
  ["a standalone server", [0], ""],
  [
    "a cluster",
    [0, 1],
    `cluster { name: c, port: 6222, routes: [nats://${ip(0)}:6222, nats://${ip(1)}:6222] }`,
  ],
])("on %s", (_kind, indexes, cluster) => {
  const configOf = (state: "enabled" | "disabled" | "removed"): string => `${cluster}
    jetstream { store_dir: "/data", request_queue_limit: 100 }, system_account: SYS
    accounts { SYS {}, B { jetstream: enabled }
      ${state === "removed" ? "" : `A { jetstream: ${state}, users: [{ user: a, password: a }] }`}
      ${state === "enabled" ? "Z { jetstream: enabled }" : ""}
    }`;

  function reload(servers: ConfiguredServers, state: Parameters<typeof configOf>[0]): void {
    for (const index of indexes) {
      servers.reload(index, configOf(state));
    }
  }

  async function request(
    servers: ConfiguredServers,
    subject: string,
    body: object,
  ): Promise<string> {
    const client = servers.client(0, "a");
    await servers.run(20);
    const response = await servers.finish(client.request(subject, JSON.stringify(body), "", 5000));
    return response?.body ?? "";
  }

  /**
   * The first consumer needs no acknowledgements, so it finishes with the one message as soon as it
   * runs.
   */
  async function disabled(): Promise<ConfiguredServers> {
    const servers = new ConfiguredServers();
    for (const index of indexes) {
      servers.start(index, configOf("enabled"));
    }
    await servers.run(3000);
    await request(servers, "$JS.API.STREAM.CREATE.S", { name: "S", retention: "interest" });
    for (let at = 0; at < consumers; at++) {
      const kind =
        at === 0 ? { ack_policy: "none", deliver_subject: "out" } : { ack_policy: "explicit" };
      const config = { durable_name: `c${at}`, ...kind };
      await request(servers, `$JS.API.CONSUMER.CREATE.S.c${at}`, { stream_name: "S", config });
    }
    await request(servers, "S", {});
    reload(servers, "disabled");
    await servers.run(2000);
    return servers;
  }

  const whole = { state: { messages: 1, consumer_count: consumers } };
  const recovered = (servers: ConfiguredServers): number =>
    Math.max(
      ...indexes.map(
        (at) => servers.at(at).jetStream.engine?.account("A")?.stream("S")?.consumerCount ?? 0,
      ),
    );

  /**
   * Enables the account, and calls back in a turn in which only some of its consumers are running.
   */
  async function duringRecovery(servers: ConfiguredServers, act: () => void): Promise<void> {
    using _turns = shortTurns();
    using delays = new DisposableStack();
    for (const { timers } of indexes.map((at) => servers.host(at))) {
      delays.use(
        spyOn(timers, "endOfTurn").mockImplementation((action) => void timers.after(1, action)),
      );
    }
    reload(servers, "enabled");
    await servers.millisUntil(() => recovered(servers) > 0);
    expect(recovered(servers)).toBeWithin(1, consumers / 2);
    act();
    await servers.run(3000);
  }

  test("a request waits, and the first consumer removes nothing that the others need", async () => {
    const servers = await disabled();
    const [client, received] = [servers.client(0, "a"), [] as string[]];
    client.subscribe("out", ({ body }) => received.push(body));
    await servers.run(50);
    let info = "";
    client.subscribe("info", ({ body }) => {
      info = body;
    });
    await duringRecovery(servers, () => client.publish("$JS.API.STREAM.INFO.S", "", "info"));
    expect(received).toEqual(["{}"]);
    expect(JSON.parse(info)).toMatchObject(whole);
  });

  // In a cluster, requests wait on the server that accepted them.
  if (indexes.length === 1) {
    test("requests beyond the queue limit are dropped with one warning", async () => {
      const servers = await disabled();
      const client = servers.client(0, "a");
      await servers.run(50);
      await duringRecovery(servers, () => {
        for (let left = 150; left > 0; left--) {
          client.publish("$JS.API.STREAM.INFO.S", "", "info");
        }
      });
      expect(
        servers.complaints(0).filter((line) => line.includes("until account 'A' is recovered")),
      ).toHaveLength(1);
    });
  }

  test("an account that is removed while it waits for another one's recovery is not opened", async () => {
    const servers = await disabled();
    const withoutZ = configOf("enabled").replace("Z { jetstream: enabled }", "");
    reload(servers, "removed");
    await servers.run(500);
    await duringRecovery(servers, () => {
      for (const index of indexes) {
        servers.reload(index, withoutZ);
      }
    });
    expect(indexes.filter((at) => servers.at(at).jetStream.engine?.account("Z"))).toEqual([]);
  });

  test("a server that stops meanwhile does not claim that the stream is missing", async () => {
    const servers = await disabled();
    const [client, responses] = [servers.client(0, "a"), [] as string[]];
    client.subscribe("info", ({ body }) => responses.push(body));
    await servers.run(50);
    await duringRecovery(servers, () => {
      client.publish("$JS.API.STREAM.INFO.S", "", "info");
      servers.simulation.time.after(5, () => void servers.at(0).stop());
    });
    await servers.finish(servers.at(0).whenStopped);
    const truthful = new RegExp(`"err_code":10008|"consumer_count":${consumers}`);
    expect(responses.filter((body) => !truthful.test(body))).toEqual([]);
  });

  test.each(["disabled", "removed", "stopped"] as const)(
    "nothing is lost if it is %s meanwhile",
    async (state) => {
      const servers = await disabled();
      const stopAll = (): Promise<unknown> =>
        Promise.all(indexes.map((at) => servers.at(at).stop()));
      await duringRecovery(servers, () =>
        state === "stopped" ? void stopAll() : reload(servers, state),
      );
      if (state === "stopped") {
        await servers.finish(stopAll());
        for (const index of indexes) {
          servers.kill(index);
          servers.start(index);
        }
      } else {
        reload(servers, "enabled");
      }
      await servers.run(4000);
      expect(JSON.parse(await request(servers, "$JS.API.STREAM.INFO.S", {}))).toMatchObject(whole);
    },
  );
});
