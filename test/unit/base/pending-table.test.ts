import { expect, test } from "bun:test";
import { PendingTable } from "../../../src/base/pending-table.ts";
import { SimulatedTime } from "../../simulation/host/simulated-time.ts";

test("an entry times out after its removal, unless it was taken or replaced", () => {
  const time = new SimulatedTime();
  const table = new PendingTable<string, number>();
  const timeouts: unknown[] = [];
  const add = (key: string, millis: number): void =>
    table.add(key, millis, time, millis, () => timeouts.push([key, table.get(key)]));
  add("taken", 1);
  add("replaced", 2);
  add("late", 3);
  add("replaced", 20);
  expect(table.take("taken")).toBe(1);
  time.advance(10);
  expect(table.takeAll()).toEqual([20]);
  time.advance(100);
  expect(timeouts).toEqual([["late", undefined]]);
  expect(table.size).toBe(0);
});
