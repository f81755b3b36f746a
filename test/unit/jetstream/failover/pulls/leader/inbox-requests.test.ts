import { beforeEach, expect, test } from "bun:test";
import type { PullRequest } from "../../../../../../src/jetstream/consumer/receive/pull-request.ts";
import { InboxRequests } from "../../../../../../src/jetstream/failover/pulls/leader/inbox-requests.ts";
import {
  noEntry,
  ownEntry,
  type Reportable,
  unknownEntry,
} from "../../../../../../src/jetstream/stream/receiver-state.ts";
import {
  copyFor,
  requestFor,
  workerInbox,
} from "../../../../../support/jetstream/pull-requests.ts";

let inboxes: InboxRequests;
let reported: Reportable[];

beforeEach(() => {
  reported = [];
  inboxes = new InboxRequests({
    clock: { monotonicMillis: () => 0 },
    reporter: { changed: (item) => reported.push(item) },
  });
});

function pullThrough(entry: string, batch: number, maxBytes = 0): PullRequest {
  const request = requestFor(batch, maxBytes);
  inboxes.add(request, entry);
  return request;
}

test("the tally of a client that stays on one server lacks nothing", () => {
  pullThrough("B", 10);
  const second = pullThrough("B", 10);
  expect(second.origin).toMatchObject({ entry: "B", uncounted: 0, ordinal: 2 });
  expect(second.inboxOrigins).toBe("single");
});

test("the tally of a new server lacks the earlier requests, and both are reported", () => {
  const first = pullThrough("C", 6, 600);
  const second = pullThrough("B", 10, 1000);
  expect(second.origin).toMatchObject({ entry: "B", uncounted: 6, uncountedBytes: 600 });
  expect([first.inboxOrigins, second.inboxOrigins]).toEqual(["mixed", "mixed"]);
  expect(reported).toEqual([first, second]);
});

test.each([
  [8, 6],
  [2, 2],
])("a tally that lacked 6 and whose client expects %i now lacks %i", (left, uncounted) => {
  const first = pullThrough("C", 6);
  pullThrough("B", 10).left = left;
  first.end();
  expect(pullThrough("B", 10).origin.uncounted).toBe(uncounted);
});

test("a client that returns to a server adds its requests through other servers", () => {
  pullThrough("B", 10);
  pullThrough("C", 3);
  expect(pullThrough("B", 10).origin.uncounted).toBe(3);
});

test.each([noEntry, ownEntry, unknownEntry])(
  "the entry %p has no tally to compare with",
  (entry) => {
    pullThrough("C", 6);
    expect(pullThrough(entry, 10).origin.uncounted).toBe(0);
  },
);

test("an ended request counts only until its deferred deliveries are sent", () => {
  const first = pullThrough("C", 6);
  first.unsent = 2;
  first.end();
  const second = pullThrough("B", 10);
  expect(second.origin).toMatchObject({ uncounted: 2, ordinal: 2 });
  first.unsent = 0;
  second.end();
  expect(pullThrough("B", 10).origin).toMatchObject({ uncounted: 0, ordinal: 1 });
});

test("copies are ordered by their arrival at the previous leader", () => {
  for (const ordinal of [5, 4]) {
    const copy = copyFor(1, { ordinal });
    inboxes.adopt(copy, copy.origin);
  }
  pullThrough("B", 1);
  expect(inboxes.openOf(workerInbox).map(({ origin }) => origin.ordinal)).toEqual([4, 5, 6]);
});
