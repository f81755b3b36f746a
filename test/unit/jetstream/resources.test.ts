import { expect, test } from "bun:test";
import {
  AccountResources,
  noAccountLimits,
  ServerResources,
  type StreamBudget,
  zeroLimits,
} from "../../../src/jetstream/resources.ts";
import { SimulatedTime } from "../../simulation/host/simulated-time.ts";
import { KeptLog } from "../broker/broker-rig.ts";

function accountWith(limits: AccountResources["granted"]): AccountResources {
  const max = { memory: Infinity, file: Infinity };
  return new AccountResources(new ServerResources(max, new KeptLog(), new SimulatedTime()), limits);
}

function streamOf(account: AccountResources, replicas: number, bytes: number): StreamBudget {
  const budget = account.budgetFor("file");
  budget.changed(1, bytes);
  budget.setReplicas(replicas);
  return budget;
}

test("a stored message counts once for each replica, before and after the others report it", () => {
  const account = accountWith({ ...noAccountLimits, maxStorage: 3000 });
  const budget = streamOf(account, 3, 400);
  expect(budget.room()).toBe(600);
  account.setElsewhere(new Map([[3, { memory: 0, file: 800 }]]));
  expect(budget.room()).toBe(600);
  budget.changed(1, 100);
  expect(budget.room()).toBe(500);
});

test("streams on other servers count until they are no longer reported", () => {
  const account = accountWith({ ...noAccountLimits, maxStorage: 3000 });
  const budget = streamOf(account, 3, 400);
  account.setElsewhere(new Map([[1, { memory: 0, file: 900 }]]));
  expect([budget.room(), account.usedInCluster("file")]).toEqual([300, 1300]);
  account.setElsewhere(new Map());
  expect(budget.room()).toBe(600);
});

test("a tier counts only the streams with its replica count, and a stream takes its usage along", () => {
  const limits = { ...noAccountLimits, maxStorage: 1000 };
  const account = accountWith({ ...zeroLimits, tiers: { R1: limits, R3: limits } });
  const [single, replicated] = [streamOf(account, 1, 100), streamOf(account, 3, 400)];
  expect([single.room(), replicated.room()]).toEqual([900, 600]);
  replicated.setReplicas(1);
  expect([single.room(), streamOf(account, 3, 0).room()]).toEqual([500, 1000]);
  expect(streamOf(account, 5, 0).mayStore(1, 0)?.errCode).toBe(10120);
});
