// Keeps changing a large stream while long jobs run on it, and lists those jobs. Each of them
// checks its own result.

import { expect } from "bun:test";
import { required } from "../../../../src/base/assert.ts";
import { MessageView } from "../../../../src/jetstream/store/message-view.ts";
import { SubjectFilter } from "../../../../src/jetstream/store/subject-filter.ts";
import { maxIndividualNotifications } from "../../../../src/jetstream/stream/removal/removal.ts";
import { interleavedTurns } from "../../host/short-turns.ts";
import type { LargeStream } from "../support/large-stream.ts";
import { succeeded } from "../support/stored-files.ts";

/** Each job takes many times as long. */
const changeMillis = 5;
const revisions: readonly string[] = Array.from(
  { length: maxIndividualNotifications + 1 },
  () => "s.0.key.paid",
);

/**
 * Until the result is disposed of, the oldest messages leave as if they expired, and others are
 * stored, rolled up and deleted.
 */
export function keepChanging(stream: LargeStream): Disposable {
  const { cluster } = stream;
  const { time } = cluster.simulation;
  const running = new DisposableStack();
  running.use(interleavedTurns(time));
  const change = (): void => {
    const { leader } = stream;
    if (leader !== undefined) {
      const { store } = leader;
      const first = store.state.firstSequence;
      leader.purgeNow({ filter: "", sequence: first + 1, keep: 0 });
      leader.removeMessage(store.nextPresent(first + 50), false, () => undefined);
      cluster.client(0).publishAll(revisions, "x");
      cluster.client(0).publish("s.0.key.paid", "", "", "NATS/1.0\r\nNats-Rollup: sub\r\n\r\n");
    }
  };
  running.use(time.every(changeMillis, change));
  return running;
}

/** Counts by reading every message. With `isLastOnly`, a subject counts once. */
export function countStored(stream: LargeStream, pattern: string, isLastOnly = false): number {
  const { store } = required(stream.leader, "the leader of the stream");
  const [filter, view] = [new SubjectFilter([pattern]), new MessageView()];
  const subjects: string[] = [];
  for (let next = 1; store.next(SubjectFilter.all, next, view); next = view.sequence + 1) {
    if (filter.matches(view.subject)) {
      subjects.push(view.subject);
    }
  }
  return isLastOnly ? new Set(subjects).size : subjects.length;
}

/** Returns the sum of what /jsz shows on all servers. */
async function monitoredPending({ cluster }: LargeStream, name: string): Promise<number> {
  let left = cluster.alive.length;
  const options = JSON.stringify({ accounts: true, streams: true, consumer: true });
  const pages = await cluster
    .administrator(0)
    .requestMany("$SYS.REQ.SERVER.PING.JSZ", options, () => --left === 0);
  const shown = (pages ?? [])
    .flatMap(({ body }) => JSON.parse(body).data.account_details ?? [])
    .flatMap((account) => account.stream_detail ?? [])
    .flatMap((stream) => stream.consumer_detail ?? [])
    .filter((consumer) => consumer.name === name);
  expect(shown.length).toBeGreaterThan(0);
  return shown.reduce((sum, consumer) => sum + consumer.num_pending, 0);
}

const rare = "s.*.*.late";

/** In the order in which they run. Consumers ALL and WATCH stay, and deliver nothing. */
export const changingJobs: Readonly<Record<string, (stream: LargeStream) => Promise<unknown>>> = {
  "the search of a consumer": async (stream) => {
    expect(await stream.consumer("RARE", { filter_subject: rare })).toMatchObject({
      num_pending: 1,
    });
    expect(await stream.fetch("RARE", 1)).toEqual([expect.stringMatching(/late$/)]);
  },
  "a count": (stream) => stream.consumer("ALL", { filter_subject: "s.*.*.paid" }),
  "the last message of each subject": (stream) =>
    stream.consumer("WATCH", { filter_subject: "s.>", deliver_policy: "last_per_subject" }),
  "monitoring during a count": async (stream) => {
    await stream.consumer("NONE", { filter_subject: "s.none" });
    const updated = stream.consumer("NONE", { filter_subject: "s.*.*.none" });
    for (let reading = 0; reading < 4; reading++) {
      expect(await monitoredPending(stream, "NONE")).toBe(0);
    }
    await updated;
  },
  "the search of a source": async (stream) => {
    const sources = [{ name: "S", filter_subject: "*.*.*.late" }];
    await stream.api("STREAM.CREATE.COPY", { name: "COPY", sources });
    await stream.cluster.ask(0, "$JS.API.STREAM.MSG.GET.COPY", { seq: 1 }, succeeded);
  },
  "a direct get": async (stream) => {
    expect(await stream.direct({ next_by_subj: rare, batch: 5 })).toHaveLength(1);
    expect(await stream.direct({ multi_last: [rare, "s.*.key.*"] })).toHaveLength(2);
  },
  "a list of subjects": async (stream) => {
    expect(await stream.api("STREAM.INFO.S", { subjects_filter: rare })).toMatchObject({
      total: 1,
    });
  },
  "a purge by subject": async (stream) => {
    await stream.api("STREAM.PURGE.S", { filter: "s.2.>", keep: 5 });
    const { state } = await stream.api("STREAM.INFO.S", { subjects_filter: "s.2.hot.*" });
    expect(Object(state).subjects).toEqual({ "s.2.hot.paid": 2 });
  },
  "a lower limit per subject": async (stream) => {
    const limit = stream.size / 50;
    await stream.api("STREAM.UPDATE.S", { ...stream.config, max_msgs_per_subject: limit });
    expect(stream.leader?.store.subjectTotals("s.9.hot.paid")?.messages).toBeLessThanOrEqual(limit);
  },
};
