import { expect, test } from "bun:test";
import { AssertionError } from "../../../../../src/base/assert.ts";
import { PullQueue } from "../../../../../src/jetstream/consumer/receive/pull-queue.ts";
import type { PullRequest } from "../../../../../src/jetstream/consumer/receive/pull-request.ts";
import { copyFor, requestFor } from "../../../../support/jetstream/pull-requests.ts";

type Step = (request: PullRequest) => void;

test("a request ends with its last message, and cannot be queued again", () => {
  const queue = new PullQueue(1);
  const request = requestFor(2);
  queue.add(request);
  queue.served(request);
  expect(request.phase).toBe("queued");
  queue.served(request);
  expect(request.phase).toBe("ended");
  expect(() => queue.add(request)).toThrow(AssertionError);
});

test.each<[string, Step]>([
  ["be parked too", (request) => request.enter("parked")],
  ["leave the parked ones", (request) => request.leave("parked")],
  ["end", (request) => request.end()],
  ["become a copy", (request) => request.becomeCopy()],
  ["be resumed", (request) => request.becomeResumed()],
  ["get an entry server", (request) => request.relyOnEntryServer()],
  ["change its quota", (request) => request.follow(copyFor(1))],
])("a queued request cannot %s", (_, step) => {
  const request = requestFor(1);
  request.enter("queued");
  expect(() => step(request)).toThrow(AssertionError);
});

test("a copy that misses its subscriber stays a copy, but no longer counts as inherited", () => {
  const copy = copyFor(1);
  copy.enter("parked");
  expect([copy.isCopy, copy.isInherited]).toEqual([true, true]);
  copy.onSubscriberMissing();
  expect([copy.isCopy, copy.isInherited]).toEqual([true, false]);
});

test("the requests that follow a parked one can at most double max_waiting", () => {
  const queue = new PullQueue(1);
  let older = requestFor(1);
  older.enter("parked");
  for (const isFull of [false, true]) {
    const request = requestFor(1);
    request.follow(older);
    queue.add(request);
    expect([request.quota, queue.isFull]).toEqual(["surplus", isFull]);
    older = request;
  }
});

test.each<[string, Step]>([
  ["ends", (request) => request.end()],
  ["shares its inbox with another origin", (request) => request.becomeMixed()],
  ["becomes a copy", (request) => request.becomeCopy()],
])("the report of a tallied request can wait until it %s", (_, step) => {
  const request = requestFor(1);
  request.origin = { ...request.origin, entry: "B" };
  request.relyOnEntryServer();
  expect(request.isUrgent).toBe(false);
  step(request);
  expect(request.isUrgent).toBe(true);
});
