// Tests when a server with volatile replicas may restart JetStream after a full disk.

import { expect, test } from "bun:test";
import type { PeerId } from "../../../src/replication/replica-id.ts";
import { RestartTurns } from "../../../src/replication/restart-turns.ts";

test.each([
  ["running", "a", 0, true, 2000],
  ["waiting with a higher ID", "c", 1, true, 2000],
  ["waiting with a lower ID", "a", 1, true, 300_000],
  ["restarting", "c", 2, true, 300_000],
  ["down", "c", 0, false, 300_000],
])("the wait for a peer that stays %s is bounded", (_name, id, phase, isActive, dueMillis) => {
  const turns = new RestartTurns("b" as PeerId);
  turns.receive(id as PeerId, phase);
  const request = (now: number): boolean => turns.request([[id as PeerId]], () => isActive, now);
  expect([0, dueMillis - 1, dueMillis].map(request)).toEqual([false, false, true]);
  turns.withdraw();
  expect(request(dueMillis)).toBe(false);
});
