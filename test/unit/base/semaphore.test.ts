import { expect, test } from "bun:test";
import { Semaphore } from "../../../src/base/semaphore.ts";

test("waiting tasks start in order, urgent ones first, even after failures", async () => {
  const semaphore = new Semaphore(2);
  let started = "";
  const tasks = [..."abcde"].map((name) =>
    semaphore.run(() => {
      started += name;
      return Promise.reject(new Error(name));
    }, name === "e"),
  );
  expect([started, semaphore.size]).toEqual(["ab", 5]);
  await Promise.allSettled(tasks);
  expect([started, semaphore.size]).toEqual(["abecd", 0]);
});
