// Tests that the stores and backups of a few kept histories read as they did through nats-server.
// test/histories/main.ts wrote them.

import { expect, test } from "bun:test";
import { cpSync } from "node:fs";
import { join } from "node:path";
import { differences, type View } from "../histories/account-view.ts";
import { deploymentView, differencesFrom } from "../histories/history.ts";
import { HistoryDeployment } from "../histories/history-deployment.ts";
import { keptHistories, readKeptHistory } from "../histories/kept-histories.ts";
import { temporaryDirectory, unpack } from "../support/nats-stores/kept-stores.ts";

const isCluster = (name: string): boolean => name.includes("-cluster-");

test.each(keptHistories().filter((name) => !isCluster(name)))(
  "the store and the backups of the history %s read as they do through nats-server",
  async (name) => {
    using root = temporaryDirectory();
    const kept = readKeptHistory(name);
    unpack(kept, root.path);
    await using deployment = new HistoryDeployment(root.path, kept.settings);
    await deployment.start();
    expect(await differencesFrom(kept, deployment)).toEqual([]);
  },
  60_000,
);

// Each replica is started alone, so that no other replica can make up for it.
test.each(keptHistories().filter(isCluster))(
  "each replica of the history %s has the consumer states that its cluster has in nats-server",
  async (name) => {
    const kept = readKeptHistory(name);
    const states = (view: View, keys: readonly string[]): View =>
      Object.fromEntries(keys.map((key) => [key, [view[key]?.delivered, view[key]?.deliveries]]));
    for (const index of kept.settings.names.keys()) {
      using root = temporaryDirectory();
      unpack(kept, root.path);
      const alone = join(root.path, "alone");
      cpSync(join(root.path, `s${index}`), join(alone, "s0"), { recursive: true });
      await using server = new HistoryDeployment(alone, { ...kept.settings, names: ["s0"] });
      await server.start();
      const view = await deploymentView(server, {});
      const consumers = Object.keys(view).filter((key) => key.includes(" consumer "));
      expect(consumers).not.toBeEmpty();
      expect(differences(states(kept.view, consumers), states(view, consumers))).toEqual([]);
    }
  },
  60_000,
);
