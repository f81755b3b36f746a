// Tests the `verify` command against a running server: what it records, and each kind of difference
// that it reports.

import { expect, test } from "bun:test";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { BunHost } from "../../src/host/bun-host.ts";
import { ApiSession } from "../support/nats-stores/api-session.ts";
import { temporaryDirectory } from "../support/nats-stores/kept-stores.ts";
import { commandResult } from "../support/run-command.ts";
import { ServerProcess } from "../support/server-process.ts";

const host: BunHost = new BunHost("midge");

interface Setup extends AsyncDisposable {
  readonly file: string;
  readonly session: ApiSession;
  readonly url: string;
  /**
   * A user may be given as a URL with a password. Returns the output, ending with the exit code.
   */
  verify(action: string, ...users: readonly string[]): Promise<string>;
}

async function setUp(domain = ""): Promise<Setup> {
  const resources = new AsyncDisposableStack();
  const root = resources.use(temporaryDirectory());
  const config = `
    jetstream { store_dir: "${root.path}"${domain && `, domain: ${domain}`} }
    accounts {
      A { jetstream: enabled, users: [{ user: a, password: a }] }
      B { jetstream: enabled, users: [{ user: b, password: b }] }
      SYS { users: [{ user: sys, password: sys }] }
    }
    system_account: SYS`;
  const { url } = resources.use(await ServerProcess.start({ config }));
  const file = join(root.path, "record");
  const verify = async (action: string, ...users: readonly string[]): Promise<string> => {
    const logins = users.flatMap((user) => ["-s", user.includes("@") ? user : loginOf(url, user)]);
    const { text, code } = await commandResult(host, ["verify", action, file, ...logins]);
    return `${text}exit ${code}`;
  };
  const session = resources.use(await ApiSession.open(url, "a"));
  return { file, url, session, verify, [Symbol.asyncDispose]: () => resources.disposeAsync() };
}

function loginOf(url: string, user: string): string {
  return `nats://${user}:${user}@${url.replace("nats://", "")}`;
}

async function fill(session: ApiSession, name: string, count: number, more = {}): Promise<void> {
  await session.require(`STREAM.CREATE.${name}`, { name, subjects: [`${name}.*`], ...more });
  await Promise.all(
    Array.from({ length: count }, (_, at) => session.publish(`${name}.x`, `${at}`)),
  );
}

async function addConsumer(session: ApiSession, stream: string, name: string): Promise<void> {
  const config = { durable_name: name, ack_policy: "explicit", ack_wait: 3_600e9 };
  await session.require(`CONSUMER.CREATE.${stream}.${name}`, { stream_name: stream, config });
}

test("work queues, interest streams and streams with gaps are read completely and stay unchanged", async () => {
  await using setup = await setUp();
  const { session, verify } = setup;
  await fill(session, "QUEUE", 1100, { retention: "workqueue", first_seq: 5_000_000_000 });
  await session.require("STREAM.MSG.DELETE.QUEUE", { seq: 5_000_000_064 });
  await fill(session, "INTEREST", 0, { retention: "interest" });
  await addConsumer(session, "INTEREST", "C");
  await session.publish("INTEREST.x", "one");
  const totals = "2 streams with 1100 messages and 1 consumer in 1 account";
  expect(await verify("record", "a")).toEndWith(
    `recorded ${totals}: 0 errors, 0 expected changes\nexit 0`,
  );
  expect(await verify("compare", "a")).toEndWith(
    `compared ${totals}: 0 differences, 0 expected changes\nexit 0`,
  );
  expect(await verify("record", "a")).toContain("exists already");
});

test("each difference is reported", async () => {
  await using setup = await setUp();
  const { session, verify } = setup;
  for (const name of ["EDITED", "GONE", "REPLACED"]) {
    await fill(session, name, 5);
  }
  await addConsumer(session, "EDITED", "GONE");
  await addConsumer(session, "EDITED", "MOVED");
  expect(await verify("record", "a")).toEndWith("exit 0");
  await session.require("STREAM.UPDATE.EDITED", {
    name: "EDITED",
    subjects: ["EDITED.*"],
    max_msgs: 9,
  });
  await session.require("STREAM.PURGE.EDITED", { seq: 3 });
  await session.require("STREAM.MSG.DELETE.EDITED", { seq: 5 });
  await session.publish("EDITED.x", "late");
  await session.require("CONSUMER.DELETE.EDITED.GONE");
  await addConsumer(session, "EDITED", "NEW");
  await session.next("EDITED", "MOVED");
  await session.require("STREAM.DELETE.GONE");
  await session.require("STREAM.DELETE.REPLACED");
  await fill(session, "REPLACED", 5);
  await fill(session, "NEW", 0);
  const output = await verify("compare", "a");
  for (const line of [
    "stream 'A > EDITED': config.max_msgs was -1, and is 9",
    "stream 'A > EDITED': the last sequence was 5, and is 6",
    "stream 'A > EDITED': 3 messages are missing: sequences 1-2, 5",
    "stream 'A > EDITED': 1 message is not in the record: sequence 6",
    "consumer 'A > EDITED > GONE': it is missing",
    "consumer 'A > EDITED > MOVED': unacknowledged.count was none, and is 1",
    "consumer 'A > EDITED > NEW': it is not in the record",
    "stream 'A > GONE': it is missing (5 messages)",
    "stream 'A > REPLACED': 5 messages have another subject, time, header or payload: sequences 1-5",
    "stream 'A > NEW': it is not in the record",
  ]) {
    expect(output).toContain(`difference: ${line}\n`);
  }
  expect(output).toEndWith("exit 1");
});

test("a missing message is an expected change only if its time to live is over", async () => {
  await using setup = await setUp();
  const { session, verify, file } = setup;
  await fill(session, "S", 0, { allow_msg_ttl: true, max_age: 7_200e9 });
  for (const ttl of ["", "1h", "never"]) {
    await session.publish("S.x", "", ttl === "" ? {} : { "Nats-TTL": ttl });
  }
  await verify("record", "a");
  await session.require("STREAM.PURGE.S");
  for (const [hours, missing] of [
    [0, "3 messages are missing: sequences 1-3"],
    [1.5, "2 messages are missing: sequences 1, 3"],
    [3, "1 message is missing: sequence 3"],
  ] as const) {
    const clock = Object.create(host.clock, {
      wallMillis: { value: () => Date.now() + hours * 3_600_000 },
    });
    const later = Object.create(host, { clock: { value: clock } });
    const args = ["compare", file, "-s", setup.url, "--user", "a", "--password", "a"];
    const { text } = await commandResult(later, ["verify", ...args]);
    expect(text).toContain(`${missing}\n`);
  }
});

test("an account without a login is an error, when recording and when comparing", async () => {
  await using setup = await setUp();
  const { session, verify, url, file } = setup;
  await using other = await ApiSession.open(url, "b");
  await fill(session, "S", 1);
  await fill(other, "S", 2);
  expect(await verify("record", "a", "nobody")).toContain("login #2: cannot log in");
  expect(existsSync(file)).toBeFalse();
  expect(await verify("record", "a", "b")).toContain("2 streams with 3 messages");
  expect(await verify("compare", "b", "a")).toEndWith("exit 0");
  const output = await verify("compare", "a", "sys");
  expect(output).toContain("difference: the accounts B have streams, and none of them has a login");
  expect(output).toContain("difference: stream 'B > S': no login reaches its account");
});

test.each([
  ["in two domains are both recorded", "edge", "2 streams with 3 messages"],
  ["without a distinct domain are rejected", "hub", "reach different streams"],
])("two servers with the same account %s", async (_, domain, expected) => {
  await using hub = await setUp("hub");
  await using other = await setUp(domain);
  await fill(hub.session, "S", 1);
  await fill(other.session, "S", 2);
  expect(await hub.verify("record", "a", "a", loginOf(other.url, "a"))).toContain(expected);
});

test("a record that was cut or edited is rejected", async () => {
  await using setup = await setUp();
  const { session, verify, file } = setup;
  await fill(session, "S", 3);
  await verify("record", "a");
  const whole = readFileSync(file, "utf8");
  for (const text of ["", whole.replace(/.*\n$/, ""), whole.replace(/.*"messages":\[.*\n/, "")]) {
    writeFileSync(file, text);
    expect(await verify("compare", "a")).toContain("is damaged");
  }
});

test("the guard stream of a migration is not a difference", async () => {
  await using setup = await setUp();
  await fill(setup.session, "S", 1);
  await fill(setup.session, "_MIGRATE_GUARD", 0);
  expect(await setup.verify("record", "a")).toContain("recorded 1 stream ");
  expect(await setup.verify("compare", "a")).toEndWith("0 expected changes\nexit 0");
});
