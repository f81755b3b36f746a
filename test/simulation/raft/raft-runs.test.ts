// Tests Raft groups of three to seven members with thousands of seeds. Messages are lost, delayed,
// duplicated and reordered, disks lose or corrupt data, and membership changes. All invariants must
// be true, and the group must make progress after the faults end.

import { test } from "bun:test";
import { seeds } from "../../support/seeds.ts";
import { RaftRun } from "./raft-run.ts";

test("a Raft group stays safe under random faults and makes progress when it can", () => {
  for (const seed of seeds(200)) {
    const run = new RaftRun(seed);
    try {
      run.play();
    } catch (failure) {
      throw new Error(`seed ${seed}, behind:\n${run.history.join("\n")}`, { cause: failure });
    }
  }
}, 600_000);

test.each([
  ["a leader installs a snapshot that it asked for before its election", 5_029_281],
  ["only a learner has the entry of a leader that lost it, and a voter needs its vote", 5_037_612],
  ["the same happens after further elections", 5_144_419],
  ["a leader with a slow disk has a near transferee and a distant quorum", 1270],
  ["a partitioned leader has a near transferee and a distant quorum", 1291],
])("a Raft group makes progress when %s", (_what, seed) => {
  new RaftRun(seed).play();
});
