// Tests the `migrate` command between Midge servers. `test/compare/migrate.ts` runs it against
// nats-server.

import { afterAll, beforeAll, beforeEach, expect, test } from "bun:test";
import { migrationCopyKey } from "../../src/protocol/migration-copy.ts";
import {
  type Deployment,
  deleteStreams,
  isOpen,
  migrate,
  publishMany,
  requireMigrate,
  startDeployment,
} from "../support/migrate/deployment.ts";
import { atChange, type BeforeRequest, intercept } from "../support/migrate/interception.ts";
import { moveLive } from "../support/migrate/live-move.ts";
import {
  addConsumer,
  addStream,
  consume,
  contentsOf,
  moveVariedAccount,
  retry,
} from "../support/migrate/varied-account.ts";

let from: Deployment;
let to: Deployment;

beforeAll(async () => {
  [from, to] = await Promise.all([startDeployment(1), startDeployment(1)]);
});
afterAll(() => Promise.all([from, to].map((side) => side[Symbol.asyncDispose]())));
beforeEach(clear);

function clear(): Promise<void> {
  return deleteStreams([from, to]);
}

async function addJobs(): Promise<void> {
  await addStream(from, "S", { retention: "interest" });
  await addConsumer(from, "S", "worker");
  await publishMany(from, 5, () => "S.a");
  await consume(from, "S", "worker", "+");
  await from.session.require("STREAM.MSG.DELETE.S", { seq: 5 });
}

async function intercepted(words: string, before: BeforeRequest): Promise<string> {
  using _spy = intercept(before);
  return await migrate(from, to, words);
}

async function isGuarded({ session }: Deployment): Promise<boolean> {
  const { streams } = await session.require("STREAM.NAMES", { subject: "S.>" });
  return String(streams) === "_MIGRATE_GUARD";
}

async function expectOneSideGuarded(): Promise<void> {
  if ((await to.session.api("STREAM.INFO.S")).config) {
    expect([await isGuarded(from), await isGuarded(to)]).toContain(true);
  }
}

test("every kind of stream keeps its settings, messages and consumers", () =>
  moveVariedAccount(from, to, true));

test("applications lose nothing on the way there and back", async () => {
  expect(await moveLive(from, to, false)).toContain("none lost");
});

test.each(["cutover", "undo"])(
  "%s completes after a cutover was killed before any of its changes",
  async (action) => {
    let step = 1;
    for (; ; step++) {
      await clear();
      await addJobs();
      const before = await contentsOf(from.session);
      const output = await intercepted("cutover", atChange(step));
      if (output.endsWith("exit 0")) {
        break;
      }
      expect(output).toContain("killed");
      if (output.includes("the target accepts writes")) {
        // Only the deletion of the target's guard remains.
        await requireMigrate(from, to, "cutover");
        expect(await contentsOf(to.session)).toEqual(before);
        continue;
      }
      expect(await isOpen(to, "S.a")).toBe(false);
      await expectOneSideGuarded();
      // Each of these runs of undo is killed after one change.
      for (let run = 0; action === "undo" && run < 3; run++) {
        await intercepted(action, atChange(2));
        await expectOneSideGuarded();
      }
      await requireMigrate(from, to, action);
      const [open, closed] = action === "undo" ? [from, to] : [to, from];
      expect(await contentsOf(open.session)).toEqual(before);
      expect(await consume(open, "S", "worker", "++++")).toEqual([2, 3, 4]);
      expect(await isOpen(closed, "S.a")).toBe(false);
      expect((await contentsOf(closed.session)).S?.messages).toEqual(
        action === "undo" ? undefined : before.S.messages,
      );
      expect(await isGuarded(closed)).toBe(action === "cutover");
    }
    expect(step).toBeGreaterThan(15);
  },
);

test("a long stream moves in batches into an account that requires max_bytes", async () => {
  await using limited = await startDeployment(
    1,
    undefined,
    "{ max_bytes_required: true, max_file: 20MB, max_streams: 3 }",
  );
  await addStream(from, "S", { max_bytes: 10_000_000 });
  await publishMany(from, 40_000, (at) => `S.${at % 100}`);
  await requireMigrate(from, limited, "copy");
  await from.session.require("STREAM.PURGE.S", { filter: "S.7" });
  await requireMigrate(from, limited, "cutover");
  expect((await limited.session.require("STREAM.INFO.S")).state).toMatchObject({
    messages: 39_600,
    last_seq: 40_000,
    num_subjects: 99,
    consumer_count: 0,
  });
  await addStream(from, "T");
  const plan = await migrate(from, limited, "plan");
  expect(plan).toContain("T cannot move: the target's account requires max_bytes");
  expect(plan).toContain("max_streams of 3, and the migration needs 4");
});

test("the settings of Midge's extensions move too", async () => {
  await addStream(from, "S", { metadata: { "midge.reads": "linearizable" } });
  await addStream(from, "DEAD", { subjects: ["DEAD.a"] });
  await addStream(from, "CACHED", {
    storage: "memory",
    metadata: { "midge.write_caching": "true" },
  });
  await addConsumer(from, "S", "worker", {
    max_deliver: 3,
    metadata: { "midge.order.key": "subject", "midge.dead_letter.subject": "DEAD.a" },
  });
  await publishMany(from, 3, () => "S.a");
  await consume(from, "S", "worker", "+-");
  await requireMigrate(from, to, "cutover");
  const { S, CACHED } = await contentsOf(to.session);
  expect([S.config.metadata, CACHED.config.metadata]).toEqual([
    { "midge.reads": "linearizable" },
    { "midge.write_caching": "true" },
  ]);
  expect(await consume(to, "S", "worker", "-")).toEqual([]);
  await retry(to, "S", "worker", 2);
  expect(await consume(to, "S", "worker", "+++")).toEqual([2, 3]);
});

test("a protected stream moves, is protected when it opens, and is not replaced", async () => {
  const metadata = { "midge.protected": "true" };
  const unprotect = (side: Deployment): Promise<unknown> =>
    side.session.require("STREAM.UPDATE.S", { name: "S", metadata: { "midge.protected": "" } });
  await addStream(from, "S", { retention: "interest", max_msgs: 10, metadata });
  await addConsumer(from, "S", "worker");
  await publishMany(from, 3, () => "S.a");
  for (const words of ["copy", "undo", "cutover"]) {
    await requireMigrate(from, to, words);
  }
  expect((await to.session.require("STREAM.NAMES")).streams).toEqual(["S"]);
  expect((await contentsOf(to.session)).S.config).toMatchObject({ max_msgs: 10, metadata });
  expect(await migrate(to, from, "cutover --replace")).toContain("at the target is protected");
  await unprotect(from);
  await requireMigrate(to, from, "cutover --replace");
  expect(await consume(from, "S", "worker", "+++")).toEqual([1, 2, 3]);
  await Promise.all([from, to].map(unprotect));
});

test("the dry run explains what cannot move, and then nothing is changed", async () => {
  await addJobs();
  await addStream(from, "TAKEN");
  await addStream(from, "OVERLAP");
  await addStream(from, "ORPHAN", { sources: [{ name: "ABSENT" }] });
  await addStream(to, "TAKEN", { subjects: ["OVERLAP.a"] });
  const before = [await contentsOf(from.session), await contentsOf(to.session)];
  const plan = await migrate(from, to, "plan");
  expect(plan).toMatch(/^S \(3 messages, .* will move\n {2}.* IDs of up to 2 removed messages/m);
  expect(plan).toContain("TAKEN cannot move: the target has a stream of this name");
  expect(plan).toContain("OVERLAP cannot move: its subjects overlap those of TAKEN");
  expect(plan).toContain("ORPHAN cannot move: it reads the stream ABSENT");
  expect(await migrate(from, to, "cutover --replace")).toEndWith("exit 1");
  expect(await migrate(from, from, "cutover --replace --stream S")).toEndWith("exit 1");
  expect(await migrate(from, to, "copy --stream X")).toContain("the origin has no stream X");
  await requireMigrate(from, to, "undo");
  await requireMigrate(from, to, "plan --exclude TAKEN --exclude OVERLAP --exclude ORPHAN");
  expect([await contentsOf(from.session), await contentsOf(to.session)]).toEqual(before);
});

test("a copy that lacks a message does not open, and the origin reopens", async () => {
  await addJobs();
  const before = await contentsOf(from.session);
  const output = await intercepted("cutover", async ({ subject }) => {
    await (subject === "_MIGRATE.closed.S"
      ? to.session.api("STREAM.MSG.DELETE.S", { seq: 3 })
      : null);
    return false;
  });
  expect(output).toMatch(/message 3 is missing at the target.*open again/);
  expect(await contentsOf(from.session)).toEqual(before);
  expect(await isOpen(to, "S.a")).toBe(false);
});

test("a stream stays guarded while others move, move back or are undone", async () => {
  await addStream(from, "S");
  const { config } = await addStream(from, "T");
  await requireMigrate(from, to, "copy");
  await from.session.require("STREAM.UPDATE.T", { ...config, subjects: ["other"] });
  await requireMigrate(from, to, "undo --stream T");
  await requireMigrate(from, to, "cutover --stream T");
  expect(await isGuarded(to)).toBe(true);
  await requireMigrate(from, to, "cutover");
  expect(Object.keys(await contentsOf(to.session))).toEqual(["S", "T"]);
  await requireMigrate(to, from, "undo");
  await requireMigrate(to, from, "cutover --replace --stream T");
  expect([await isGuarded(from), await isOpen(from, "other")]).toEqual([true, true]);
});

test("an origin without space for the guard moves only with --no-guard", async () => {
  await using full = await startDeployment(1, undefined, "{ max_streams: 1 }");
  await addStream(full, "S");
  expect(await migrate(full, to, "cutover")).toEndWith("or use --no-guard\nexit 1");
  expect(await contentsOf(to.session)).toEqual({});
  await requireMigrate(full, to, "cutover --no-guard");
  expect([await isOpen(full, "S.a"), await isOpen(to, "S.a")]).toEqual([false, true]);
});

test("the target stays closed if an application opens the origin just before it is guarded", async () => {
  const { config } = await addStream(from, "S");
  const output = await intercepted("cutover", async ({ subject }) => {
    if (subject.endsWith(".UPDATE._MIGRATE_GUARD") && (await isGuarded(to))) {
      await from.session.require("STREAM.UPDATE.S", config);
    }
    return false;
  });
  expect(output).toMatch(/subjects overlap.*open again/);
  expect([await isOpen(from, "S.a"), await isGuarded(to)]).toEqual([true, true]);
});

test("without guards, the target stays closed if an application restores the origin's settings during the pause", async () => {
  await addJobs();
  const { config } = await from.session.require("STREAM.INFO.S");
  const output = await intercepted("cutover --no-guard", async ({ subject }) => {
    await (subject.includes(".RESET.") ? from.session.require("STREAM.UPDATE.S", config) : null);
    return false;
  });
  expect(output).toContain("another client has updated the stream");
  expect(await isOpen(to, "S.a")).toBe(false);
});

test("a second command is refused while one is running, whatever its target", async () => {
  await using other = await startDeployment(1);
  await addJobs();
  const outputs: string[] = [];
  const first = await intercepted("cutover", async ({ subject }) => {
    if (subject.includes(".RESET.") && outputs.length === 0) {
      outputs.push(await migrate(from, to, "undo"));
      outputs.push(await migrate(from, to, "reopen"));
      outputs.push(await migrate(from, other, "cutover"));
      outputs.push(await migrate(other, to, "copy"));
    }
    return false;
  });
  expect(outputs).toEqual(
    new Array(4).fill(expect.stringContaining("another migrate command is working")),
  );
  expect(first).toEndWith("exit 0");
});

test("a command stops when another has claimed the account without noticing it", async () => {
  await addJobs();
  const output = await intercepted("cutover", async ({ subject }) => {
    if (subject.includes(".RESET.")) {
      from.session.connection.publish("_MIGRATE.running", "other");
      await from.session.connection.flush();
    }
    return false;
  });
  expect(output).toContain("another migrate command has started");
  expect(await isOpen(to, "S.a")).toBe(false);
});

test("a copy does not open if the origin has used its sequences again", async () => {
  await addJobs();
  await requireMigrate(from, to, "copy");
  const { created, config } = await from.session.require("STREAM.INFO.S");
  await from.session.require("STREAM.DELETE.S");
  // A stream that loses messages in a crash keeps its creation time.
  await addStream(from, "S", {
    metadata: { [migrationCopyKey]: JSON.stringify({ origin: created }) },
  });
  await from.session.require("STREAM.UPDATE.S", config);
  await addJobs();
  expect(await migrate(from, to, "cutover")).toContain("message 4 differs at the target");
  expect([await isOpen(from, "S.a"), await isOpen(to, "S.a")]).toEqual([true, false]);
});

test("a verified copy does not open if it has lost messages since an interruption", async () => {
  await addJobs();
  let pauses = 0;
  await intercepted("cutover", ({ subject }) => subject.includes(".PAUSE.") && ++pauses === 2);
  await to.session.require("STREAM.PURGE.S");
  expect(await migrate(from, to, "cutover")).toContain("now lacks messages");
  await requireMigrate(from, to, "undo");
  expect(await consume(from, "S", "worker", "+++")).toEqual([2, 3, 4]);
});

test("a recreated stream does not replace the closed stream", async () => {
  await addJobs();
  await requireMigrate(from, to, "cutover");
  const before = await contentsOf(from.session);
  await to.session.require("STREAM.DELETE.S");
  await addStream(to, "S");
  for (const count of [0, 9]) {
    await publishMany(to, count, () => "S.a");
    expect(await migrate(to, from, "copy --replace")).toContain("does not continue the closed");
  }
  expect(await contentsOf(from.session)).toEqual(before);
});

test("a stream stores all that another republishes during the cutover", async () => {
  await addStream(from, "AUDIT");
  await addStream(from, "S", { republish: { src: "S.>", dest: "AUDIT.>" } });
  const output = await intercepted("cutover", async ({ subject }) => {
    for (let turn = 0; subject.endsWith(".UPDATE.S") && turn < 10; turn++) {
      await from.session.connection.request("S.a").catch(() => null);
    }
    for (let turn = 0; subject.endsWith(".UPDATE.AUDIT") && turn < 10; turn++) {
      await to.session.connection.request("S.a").catch(() => null);
    }
    return false;
  });
  expect(output).toEndWith("exit 0");
  const { S, AUDIT } = await contentsOf(to.session);
  expect([S.last, AUDIT.last]).toEqual([20, 20]);
});

test("a consumer keeps its unfinished messages from before its start time", async () => {
  await addStream(from, "S");
  await publishMany(from, 2, () => "S.a");
  await addConsumer(from, "S", "early", {
    deliver_policy: "by_start_time",
    opt_start_time: "2199-01-01T00:00:00Z",
  });
  await publishMany(from, 3, () => "S.a");
  expect(await consume(from, "S", "early", "+")).toEqual([3]);
  await requireMigrate(from, to, "cutover");
  expect(await consume(to, "S", "early", "+++")).toEqual([4, 5]);
});

test("undo names the streams that it leaves at the target", async () => {
  const { config } = await addStream(from, "OPENED");
  await addStream(from, "DELETED");
  await requireMigrate(from, to, "copy --no-guard");
  await from.session.require("STREAM.DELETE.DELETED");
  await to.session.require("STREAM.UPDATE.OPENED", config);
  const output = await requireMigrate(from, to, "undo");
  expect(output).toContain("an unfinished copy of DELETED");
  expect(output).toContain("an open stream OPENED");
});

test("a cutover without streams fails", async () => {
  expect(await migrate(from, to, "cutover")).toMatch(/no stream to move.*\nexit 1/);
});

test("the copy of a stream that was recreated is refused", async () => {
  await addJobs();
  await requireMigrate(from, to, "copy");
  await from.session.require("STREAM.DELETE.S");
  await addJobs();
  expect(await migrate(from, to, "cutover")).toContain("a copy of another stream");
});

test("a stream that has moved is replaced or reopened only on request", async () => {
  await addJobs();
  const before = await contentsOf(from.session);
  await requireMigrate(from, to, "cutover");
  expect(await migrate(to, from, "copy")).toContain("--replace deletes it");
  expect(await migrate(from, to, "undo")).toContain("cannot undo");
  expect(await migrate(from, to, "reopen")).toContain("may be open at the target");
  await requireMigrate(from, to, "reopen --force");
  expect(await contentsOf(from.session)).toEqual(before);
});

test("an interrupt before any change leaves exactly one side open, with all messages", async () => {
  const outcomes = new Set<string>();
  for (let step = 1; !outcomes.has("moved"); step++) {
    await clear();
    await addJobs();
    const before = await contentsOf(from.session);
    const signal = Promise.withResolvers<void>();
    const isDue = atChange(step);
    using _spy = intercept((request) => isDue(request) && signal.resolve());
    const output = await migrate(from, to, "cutover", { interrupted: () => signal.promise });
    expect(output).toContain("interrupted: stopping");
    const hasMoved = output.endsWith("exit 0");
    expect([await isOpen(from, "S.a"), await isOpen(to, "S.a")]).toEqual([!hasMoved, hasMoved]);
    expect((await contentsOf((hasMoved ? to : from).session)).S).toEqual(before.S);
    outcomes.add(/before any stream was closed|open again|moved/.exec(output)?.[0] ?? output);
  }
  expect([...outcomes]).toEqual(["before any stream was closed", "open again", "moved"]);
});

test.each([".RESTORE.", "_MIGRATE.closed.S", ".RESET."])(
  "a cutover continues after losing a connection at %s",
  async (part) => {
    await addJobs();
    const before = await contentsOf(from.session);
    let seen = 0;
    const output = await intercepted("cutover", ({ subject }, client) => {
      if (subject.includes(part) && ++seen === 1) {
        client.close();
      }
    });
    expect(output).toMatch(/reconnecting after a lost connection.*exit 0$/s);
    expect(await contentsOf(to.session)).toEqual(before);
    expect(await isOpen(from, "S.a")).toBe(false);
  },
);

test("the plan finds what the target's server and account would reject, and leaves nothing behind", async () => {
  await using small = await startDeployment(
    1,
    undefined,
    "{ max_ack_pending: 10 }",
    "max_file_store: 25MB",
  );
  for (const name of ["A", "B", "C"]) {
    await addStream(from, name, { max_bytes: 10_000_000 });
  }
  await addJobs();
  const plan = await migrate(from, small, "plan");
  expect(plan).toMatch(/C cannot move: .* beside those of the other streams: insufficient storage/);
  expect(plan).toContain("S cannot move: the target rejects its consumer worker");
  expect(await contentsOf(small.session)).toEqual({});
  // Another client takes the space during the pause.
  using _spy = intercept(
    ({ subject }) =>
      subject === "_MIGRATE.closed.A" && addStream(small, "X", { max_bytes: 10_000_000 }),
  );
  expect(await migrate(from, small, "cutover --stream A --stream B")).toMatch(
    /insufficient storage.*open again/,
  );
  expect([await isOpen(from, "A.a"), await isOpen(from, "B.a")]).toEqual([true, true]);
});

test("a full stream catches up in an account that requires max_bytes", async () => {
  await using limited = await startDeployment(
    1,
    undefined,
    "{ max_bytes_required: true, store_max_stream_bytes: 10000 }",
  );
  await addStream(from, "S", { max_bytes: 10_000 });
  for (const action of ["copy", "copy", "cutover"]) {
    await publishMany(from, action === "copy" ? 100 : 10, () => "S.a");
    await requireMigrate(from, limited, action);
  }
  expect((await contentsOf(limited.session)).S.messages).toEqual(
    (await contentsOf(from.session)).S.messages,
  );
});

test("a stream that cannot open after others have is reopened by undo --partial", async () => {
  await addStream(from, "S");
  await addStream(from, "T");
  const output = await intercepted("cutover", async ({ subject, payload }) => {
    if (
      subject.endsWith(".UPDATE.T") &&
      new TextDecoder().decode(payload).includes('"subjects":["T.>"]')
    ) {
      await addStream(to, "RIVAL", { subjects: ["T.>"] });
    }
  });
  expect(output).toContain("subjects overlap");
  expect(await migrate(from, to, "undo")).toContain("--partial");
  await requireMigrate(from, to, "undo --partial");
  expect([await isOpen(from, "S.a"), await isOpen(to, "S.a"), await isOpen(from, "T.a")]).toEqual([
    false,
    true,
    true,
  ]);
});
