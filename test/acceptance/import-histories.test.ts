// Tests that the stores and backups of a few kept histories read as they did through nats-server. test/histories/main.ts wrote them.

import { expect, test } from "bun:test";
import { differencesFrom } from "../histories/history.ts";
import { HistoryDeployment } from "../histories/history-deployment.ts";
import { keptHistories, readKeptHistory } from "../histories/kept-histories.ts";
import { temporaryDirectory, unpack } from "../support/nats-stores/kept-stores.ts";

test.each(keptHistories())(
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
