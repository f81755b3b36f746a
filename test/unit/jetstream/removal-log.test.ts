import { expect, test } from "bun:test";
import {
  maxRemovalLines,
  maxRemovalSeries,
  type Removal,
  RemovalLog,
} from "../../../src/jetstream/removal-log.ts";
import type { Log } from "../../../src/ports/log.ts";

const deletion: Removal = {
  kind: "message deletion",
  stream: "A > S",
  text: "deleted",
  messages: 1,
};
const millis = Date.UTC(2027, 0, 9, 15, 4, 5) + 0.9;
const at = "at 2027-01-09T15:04:05Z";
const mallory = { user: "mallory", acc: "A" };

function rig(): { removals: RemovalLog; lines: string[]; endInterval: () => void } {
  const lines: string[] = [];
  const due: (() => void)[] = [];
  const log = { isDebug: false, notice: (line: string) => lines.push(line) } as unknown as Log;
  const after = (_millis: number, action: () => void): Disposable => {
    due.push(action);
    return new DisposableStack();
  };
  return { removals: new RemovalLog(log, { after }), lines, endInterval: () => due.shift()?.() };
}

test("a flood is summarized, and hides neither another user nor another kind of request", () => {
  const { removals, lines, endInterval } = rig();
  const flood = (): void => {
    for (let count = 0; count < 1000; count++) {
      removals.add(deletion, { ...mallory, id: count }, millis + count);
    }
  };
  flood();
  removals.add(deletion, { user: "bob", acc: "A" }, millis);
  removals.add({ ...deletion, kind: "purge", text: "purged" }, mallory, millis);
  endInterval();
  flood();
  endInterval();
  endInterval();
  removals.add(deletion, mallory, millis);
  const summary = (count: number, seconds: string): string =>
    `JetStream had ${count} more message deletions in 'A > S' within the last 10 seconds, which removed ${count} messages, by user "mallory", account "A", cid 999, the first at 2027-01-09T15:04:${seconds}Z`;
  expect(lines.slice(maxRemovalLines)).toEqual([
    `JetStream deleted by user "bob", account "A", ${at}`,
    `JetStream purged by user "mallory", account "A", ${at}`,
    summary(1000 - maxRemovalLines, "05.02"),
    summary(1000, "05"),
    `JetStream deleted by user "mallory", account "A", ${at}`,
  ]);
});

test("more users than the log tracks, and a stop, lose no request", () => {
  const { removals, lines } = rig();
  const users = [
    ...Array(maxRemovalLines + 1).fill("first"),
    ...Array(maxRemovalSeries).keys(),
    ...Array(maxRemovalLines + 1).fill("last"),
  ];
  for (const user of users) {
    removals.add(deletion, { user: `${user}` }, millis);
  }
  removals[Symbol.dispose]();
  expect(lines).toHaveLength(users.length);
  expect(lines.filter((line) => line.includes("1 more message deletion"))).toHaveLength(2);
});

test("names cannot forge a line, and a JWT is not logged", () => {
  const { removals, lines } = rig();
  removals.add(deletion, { user: 'a"\n[INF] b', name: "ø\u0085", jwt: "eyJ0" }, millis);
  expect(lines).toEqual([`JetStream deleted by user "a\\"\\n[INF] b", name "ø\\x85", ${at}`]);
});
