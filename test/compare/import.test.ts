// Tests that seeded random stores written by nats-server read the same through Midge's import as
// through nats-server itself after a restart, which is also the way back.

import { describe, expect, test } from "bun:test";
import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { connect, credsAuthenticator } from "@nats-io/transport-node";
import { Deployment, type Layout } from "../support/nats-stores/deployment.ts";
import { temporaryDirectory } from "../support/nats-stores/kept-stores.ts";
import { fillDeployment } from "../support/nats-stores/random-store.ts";
import { viewOf } from "../support/nats-stores/store-view.ts";
import { seeds } from "../support/seeds.ts";
import { ServerProcess } from "../support/server-process.ts";
import { TestOperator } from "../support/tokens.ts";
import { hasReference, referenceCommand, skipNote } from "./both-servers.ts";

const cases: readonly (readonly [string, Layout, "SIGTERM" | "SIGKILL"])[] = [
  ["standalone, stopped", { servers: 1 }, "SIGTERM"],
  ["standalone, killed", { servers: 1 }, "SIGKILL"],
  ["standalone with ChaCha, stopped", { servers: 1, cipher: "chacha" }, "SIGTERM"],
  ["standalone with AES, killed", { servers: 1, cipher: "aes" }, "SIGKILL"],
  ["cluster, stopped", { servers: 3 }, "SIGTERM"],
  ["cluster with AES, killed", { servers: 3, cipher: "aes" }, "SIGKILL"],
];

describe.skipIf(!hasReference)(`a store of nats-server${skipNote}`, () => {
  for (const [index, [name, layout, signal]] of cases.entries()) {
    test.each(seeds(1))(
      `${name}: seed %d reads the same`,
      async (seed) => {
        using root = temporaryDirectory();
        await using deployment = new Deployment(root.path, layout);
        await deployment.start(referenceCommand);
        const isClustered = layout.servers > 1;
        await fillDeployment(deployment.url, {
          seed: seed * 100 + index * 10,
          steps: 200,
          isClustered,
          isLarge: true,
        });
        await deployment.stop(signal);
        await deployment.start();
        await deployment.replicated();
        const imported = await viewOf(deployment.url);
        if (signal === "SIGTERM") {
          expect(deployment.log().match(/\[(WRN|ERR)\].*[Ii]mport:.*/g)).toBeNull();
        }
        await deployment.stop();
        await deployment.start(referenceCommand);
        expect(imported).toEqual(await viewOf(deployment.url));
        await deployment.stop();
        await expect(deployment.startOne(0)).rejects.toThrow("has changed since it was imported");
      },
      300_000,
    );
  }

  test("in operator mode, the streams of an account that only the resolver knows are served", async () => {
    using root = temporaryDirectory();
    const operator = new TestOperator();
    const account = operator.account("A");
    const token = account.token({ limits: { disk_storage: -1, streams: -1, consumer: -1 } });
    const resolver = `{ type: full, dir: "${root.path}/jwt" }`;
    const store = `jetstream { store_dir: "${root.path}", key: "not a secret" }`;
    const authenticator = credsAuthenticator(account.credentials());
    const publish = async (server: ServerProcess, isFirst: boolean): Promise<number> => {
      await using connection = await connect({ servers: server.url, authenticator });
      if (isFirst) {
        await (await jetstreamManager(connection)).streams.add({ name: "S", subjects: ["s"] });
      }
      return (await jetstream(connection).publish("s", "one")).seq;
    };
    {
      const config = operator.config({ [account.id]: token }, resolver) + store;
      await using reference = await ServerProcess.start({ config, command: referenceCommand });
      expect(await publish(reference, true)).toBe(1);
    }
    for (const expected of [2, 3]) {
      await using midge = await ServerProcess.start({
        config: operator.config({}, resolver) + store,
      });
      expect(midge.log()).toContain(
        `Restored ${expected - 1} messages for stream '${account.id} > S'`,
      );
      expect(await publish(midge, false)).toBe(expected);
    }
  });
});
