import { expect, test } from "bun:test";
import { accepted, type Result, refused } from "../../../src/base/result.ts";
import type { ChainLink } from "../../../src/ports/ocsp.ts";
import { maxRunningOcspRequests, RequestQueue } from "../../../src/tls/ocsp/request-queue.ts";
import { SimulatedTime } from "../../simulation/host/simulated-time.ts";

const timeoutMillis = 2000;
const crowd = 4 * maxRunningOcspRequests;

/** Returns the numbers of sent and of successful requests. The responder serves one at a time. */
async function requestAll(millisEach: number, lostRequest = 0): Promise<number[]> {
  const time = new SimulatedTime();
  let [sent, freeMillis] = [0, 0];
  const request = (): Promise<Result<Uint8Array, string>> =>
    new Promise((resolve) => {
      freeMillis = Math.max(freeMillis, time.monotonicMillis()) + millisEach;
      time.after(timeoutMillis, () => resolve(refused("timeout")));
      if (++sent !== lostRequest) {
        time.after(freeMillis - time.monotonicMillis(), () => resolve(accepted(new Uint8Array(1))));
      }
    });
  const queue = new RequestQueue({ request }, time);
  const responses = Array.from({ length: crowd }, () =>
    queue.request("url", {} as ChainLink, timeoutMillis),
  );
  await time.run(20_000);
  return [sent, (await Promise.all(responses)).filter(({ ok }) => ok).length];
}

test("the wait in the queue does not count towards a request's timeout", async () => {
  expect(await requestAll(10)).toEqual([crowd, crowd]);
});

test("one lost request fails no other", async () => {
  expect(await requestAll(10, 1)).toEqual([crowd, crowd - 1]);
});

test("the waiting requests fail with the first ones if the responder is silent", async () => {
  expect(await requestAll(60_000)).toEqual([maxRunningOcspRequests, 0]);
});
