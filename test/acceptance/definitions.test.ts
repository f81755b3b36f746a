// Tests definitions: the `apply` command, `--definitions` at startup, and the embedding option.

import { expect, test } from "bun:test";
import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { connect } from "@nats-io/transport-node";
import { createCluster, createServer } from "../../src/index.ts";
import { apply, checkApply } from "../support/apply-scenario.ts";
import { exported } from "../support/definitions/accounts.ts";
import {
  checkRejectedMove,
  checkSourceEditThroughLeaf,
  withSourceFilter,
} from "../support/definitions/on-both-servers.ts";
import { freePorts } from "../support/held-ports.ts";
import { temporaryDirectory } from "../support/nats-stores/kept-stores.ts";
import { runProgram, ServerProcess, serverCommand } from "../support/server-process.ts";
import { waitUntil } from "../support/wait-until.ts";

const limitMillis = 60_000;
const accounts = "accounts { APP { jetstream: enabled, users: [{ user: app, password: a }] } }";

async function clientOf(servers: string, login: object = {}) {
  const connection = await connect({ servers, ...login });
  const { streams, consumers } = await jetstreamManager(connection, { checkAPI: false });
  const publish = async (subject: string): Promise<number> =>
    (await jetstream(connection).publish(subject)).seq;
  return { streams, consumers, publish, [Symbol.asyncDispose]: () => connection.close() };
}

test(
  "apply creates, updates and protects the streams of one server",
  async () => {
    await using server = await createServer({ jetStream: true });
    await checkApply(server.url, 1);
  },
  limitMillis,
);

test(
  "apply does the same in a cluster",
  async () => {
    await using cluster = await createCluster();
    await checkApply(cluster.urls[0] ?? "", 3);
  },
  limitMillis,
);

test("apply removes a guarantee that has an empty value in the file", async () => {
  const file = (reads: string, caching: string, onFailure: string, dead_letter_subject: string) => {
    const ordered = { "midge.order.key": "subject", "midge.order.on_failure": onFailure };
    const consumers = [{ name: "c", dead_letter_subject, metadata: ordered }];
    const metadata = { "midge.reads": reads, "midge.write_caching": caching };
    return { streams: [{ name: "D" }, { name: "S", metadata, consumers }] };
  };
  await using server = await createServer({
    definitions: file("linearizable", "false", "block", "D"),
  });
  await using client = await clientOf(server.url);
  const removed = file("", "", "", "");
  expect(await apply(server.url, removed, "--force")).toEndWith("exit 0");
  expect(await apply(server.url, removed, "--dry-run")).toEndWith("exit 0");
  const infos = [await client.streams.info("S"), await client.consumers.info("S", "c")];
  const values = infos.flatMap(({ config }) => Object.values(config.metadata ?? {}));
  expect(values.join(" ")).not.toMatch(/linearizable|false|block|D/);
});

test("apply protects a stream after its other changes, and --force does not override that", async () => {
  const metadata = { "midge.protected": "true" };
  const file = (filter_subject: string, more: object = {}) => ({
    streams: ["S", "T"].map((name) => ({
      name,
      subjects: [`${name}.*`],
      consumers: [{ name: "c", filter_subject: `${name}.${filter_subject}` }],
      ...(name === "T" && { retention: "interest" as const }),
      ...more,
    })),
  });
  await using server = await createServer({ definitions: file("*") });
  await using client = await clientOf(server.url);
  await Promise.all(["S.a", "S.b", "T.a", "T.b"].map(client.publish));
  const wanted = file("a", { retention: "interest", metadata });
  expect(await apply(server.url, wanted, "--force")).toEndWith("exit 0");
  expect(await apply(server.url, wanted, "--dry-run")).toEndWith("exit 0");
  for (const change of [file("b"), file("a", { max_msgs: 1 })]) {
    expect(await apply(server.url, change, "--force")).toMatch(/midge\.protected.*exit 1$/s);
  }
  const lifted = file("a", { metadata: { "midge.protected": "" } });
  expect(await apply(server.url, lifted)).toMatch(/ends the protection.*exit 1$/s);
  await expect(client.streams.delete("T")).rejects.toThrow("midge.protected");
  expect(await apply(server.url, lifted, "--force")).toEndWith("exit 0");
  expect(await client.streams.delete("T")).toBe(true);
});

test("a new interest stream is created in steps although a rule demands its protection", async () => {
  await using server = await createServer({
    config: 'jetstream { required_guarantees: [{ streams: "*", guarantees: protection }] }',
    jetStream: true,
  });
  await using client = await clientOf(server.url);
  const metadata = { "midge.protected": "true" };
  const stream = {
    name: "S",
    retention: "interest" as const,
    metadata,
    consumers: [{ name: "c" }],
  };
  expect(await apply(server.url, { streams: [stream] })).toEndWith("exit 0");
  expect((await client.streams.info("S")).config).toMatchObject({
    retention: "interest",
    metadata,
  });
});

test("a change to interest retention keeps the messages for a consumer of the same file", async () => {
  await using server = await createServer({ definitions: { streams: [{ name: "S" }] } });
  await using client = await clientOf(server.url);
  await client.publish("S");
  const withFilter = (filter_subject: string) =>
    ({
      streams: [{ name: "S", retention: "interest", consumers: [{ name: "c", filter_subject }] }],
    }) as const;
  expect(await apply(server.url, withFilter("S"), "--force")).toEndWith("exit 0");
  expect(await apply(server.url, withFilter("other"))).toContain("(can discard messages)");
  expect((await client.streams.info("S")).state.messages).toBe(1);
});

test("a new interest stream keeps its messages for a mirror of the same file", async () => {
  await using server = await createServer({
    definitions: {
      streams: [
        { name: "COPY", mirror: { name: "S" }, max_msgs: 1, discard: "new" },
        { name: "S", retention: "interest", consumers: [{ name: "c", filter_subject: "other" }] },
      ],
    },
  });
  await using client = await clientOf(server.url);
  const hasBoth = async () => (await client.consumers.list("S").next()).length === 2;
  await waitUntil("the consumer of the mirror", hasBoth);
  await client.publish("S");
  const seq = await client.publish("S");
  expect(await client.streams.getMessage("S", { seq })).toMatchObject({ seq });
});

test("apply completes the interrupted creation of an interest stream without --force", async () => {
  await using server = await createServer({ jetStream: true });
  await using client = await clientOf(server.url);
  const withReplicas = (num_replicas: number) =>
    ({
      streams: [{ name: "S", retention: "interest", consumers: [{ name: "c", num_replicas }] }],
    }) as const;
  expect(await apply(server.url, withReplicas(3))).toMatch(/has limits retention.*exit 1$/s);
  await client.publish("S");
  expect(await apply(server.url, withReplicas(1))).toMatch(/limits -> interest\n.*exit 0$/s);
  expect((await client.consumers.info("S", "c")).num_pending).toBe(1);
  expect(await apply(server.url, withReplicas(1))).toEndWith("2 unchanged\nexit 0");
});

test.each([1, 3])(
  "a stream that is created in steps equals the same stream with interest retention (R%d)",
  async (num_replicas) => {
    await using server = await (num_replicas === 1
      ? createServer({ jetStream: true })
      : createCluster());
    const url = "url" in server ? server.url : (server.urls[0] ?? "");
    await using client = await clientOf(url);
    const config = { name: "S", retention: "interest", num_replicas } as const;
    const declare = (max_deliver: number) =>
      apply(url, {
        streams: [{ ...config, consumers: [{ name: "c", max_deliver, backoff: ["1s", "2s"] }] }],
      });
    expect(await declare(1)).toEndWith("exit 1");
    const firstStep = (await client.streams.info("S")).config;
    await client.publish("S");

    // An application's request succeeds, and does not complete the stream before its consumer.
    expect((await client.streams.add(config)).config.retention).toBe("limits");
    for (const other of [{ max_msgs: 5 }, { retention: "limits" }] as const) {
      const outcome = await client.streams.add({ ...config, ...other }).catch(String);
      expect(outcome).toContain("already in use");
    }
    expect(await declare(5)).toEndWith("exit 0");

    // So does the first step of a slower deployment, which does not undo the last one.
    expect((await client.streams.add(firstStep)).config.retention).toBe("interest");
    expect((await client.consumers.info("S", "c")).num_pending).toBe(1);
  },
  limitMillis,
);

test("a user who may not update streams creates an interest stream with its consumer", async () => {
  await using server = await createServer({
    jetStream: true,
    config: `no_auth_user: u, authorization {
      users: [{ user: u, password: p, permissions { publish { deny: "$JS.API.STREAM.UPDATE.*" } } }]
    }`,
  });
  const streams = [{ name: "S", retention: "interest", consumers: [{ name: "c" }] }] as const;
  expect(await apply(server.url, { streams })).toMatch(/warning: .*UPDATE\.S.*2 created.*exit 0$/s);
  expect(await apply(server.url, { streams })).toEndWith("2 unchanged\nexit 0");
});

test("an interest stream is created through a leaf node that does not export updates", async () => {
  const [port] = await freePorts(1);
  await using _hub = await createServer({
    jetStream: true,
    config: `jetstream { domain: hub }, leafnodes { listen: "127.0.0.1:${port}" }`,
  });
  await using leaf = await createServer({
    config: `leafnodes {
      remotes: [{ url: "nats://127.0.0.1:${port}", deny_exports: "$JS.hub.API.STREAM.UPDATE.*" }]
    }`,
  });
  const streams = [{ name: "S", retention: "interest", consumers: [{ name: "c" }] }] as const;
  const run = (...flags: string[]) => apply(leaf.url, { streams }, "--js-domain", "hub", ...flags);
  await waitUntil("the link", async () => (await run("--dry-run")).endsWith("exit 3"));
  expect(await run()).toMatch(/warning: .*UPDATE\.S.*2 created.*exit 0$/s);
  expect(await run()).toEndWith("2 unchanged\nexit 0");
});

test("mirrors inherit from a new stream that sources a new interest stream", async () => {
  await using server = await createServer({
    definitions: {
      streams: [
        { name: "S", retention: "interest", consumers: [{ name: "c" }] },
        { name: "ALL", sources: [{ name: "S" }], allow_direct: true },
        { name: "NEAR", mirror: { name: "ALL" }, allow_direct: true },
        { name: "FAR", mirror: { name: "NEAR" } },
      ],
    },
  });
  await using client = await clientOf(server.url);
  for (const name of ["NEAR", "FAR"]) {
    expect((await client.streams.info(name)).config.mirror_direct).toBe(true);
  }
});

test("only a narrower filter for a consumer of a work queue needs --force", async () => {
  const withFilter = (filter_subject: string) =>
    ({
      streams: [
        {
          name: "JOBS",
          subjects: ["jobs.*"],
          retention: "workqueue",
          consumers: [{ name: "worker", filter_subject }],
        },
      ],
    }) as const;
  await using server = await createServer({ definitions: withFilter("jobs.mail") });
  expect(await apply(server.url, withFilter("jobs.*"))).toEndWith("exit 0");
  expect(await apply(server.url, withFilter("jobs.mail"))).toMatch(
    /\(can skip waiting jobs\).*--force.*exit 1$/s,
  );
});

test("a subject returns to its stream if the server rejects the new one", async () => {
  await using server = await createServer({
    jetStream: true,
    definitions: { streams: [{ name: "OLD", subjects: ["a.>"] }] },
    config: "jetstream { max_file_store: 100MB, max_memory_store: 100MB }",
  });
  await checkRejectedMove(server.url);
});

const ofC = { name: "c", filter_subject: "c" };
const ofB = { name: "b", filter_subject: "b" };

test.each([
  ["its consumer is rejected", [ofC], [ofC, { ...ofB, num_replicas: 3 }]],
  ["no stream takes its dead letters", [ofC], [ofC, { ...ofB, dead_letter_subject: "x" }]],
  ["a wider filter is rejected", [ofC], [{ name: "c", filter_subject: "*", num_replicas: 3 }]],
  ["only another consumer would receive it", [{ name: "all" }], [{ ...ofB, num_replicas: 3 }]],
])("a subject does not move to an interest stream if %s", async (_, had, wanted) => {
  const target = { name: "NEW", retention: "interest" } as const;
  const old = { name: "OLD", subjects: ["a", "b"] };
  const definitions = { streams: [old, { ...target, subjects: ["c"], consumers: had }] };
  await using server = await createServer({ definitions });
  await using client = await clientOf(server.url);
  const streams = [
    { ...old, subjects: ["a"] },
    { ...target, subjects: ["b", "c"], consumers: wanted },
  ];
  const output = await apply(server.url, { streams }, "--force");
  expect(output).toEndWith("exit 1");
  expect(await client.streams.find("b")).toBe("OLD");
  expect(output).toMatch(/OLD: it keeps b until.*NEW: it does not get b yet/s);
});

test.each([
  ["a widened subject", ["c", "o.x"], ["c", "o.*"]],
  ["its only subject", ["c"], ["o.y"]],
])(
  "an interest stream that lacks the consumer for %s keeps its former ones",
  async (_, former, subjects) => {
    const stream = { name: "S", retention: "interest" } as const;
    await using server = await createServer({
      definitions: { streams: [{ ...stream, subjects: former }] },
    });
    await using client = await clientOf(server.url);
    const consumers = [{ name: "y", filter_subject: "o.y", num_replicas: 3 }];
    const output = await apply(
      server.url,
      { streams: [{ ...stream, subjects, consumers }] },
      "--force",
    );
    expect(output).toMatch(/it does not get o\..*exit 1$/s);
    expect((await client.streams.info("S")).config.subjects).toEqual(former);
  },
);

test("a consumer that is valid only with its stream's new subjects is created in one run", async () => {
  const stream = { name: "S", retention: "interest" } as const;
  await using server = await createServer({
    definitions: { streams: [{ ...stream, subjects: ["out.>"] }] },
  });
  const consumers = [{ ...ofB, deliver_subject: "out.push" }];
  const streams = [{ ...stream, subjects: ["b"], consumers }];
  expect(await apply(server.url, { streams }, "--force")).toEndWith("exit 0");
});

test("a subject moves in one run from a stream that changes to interest retention", async () => {
  const definitions = { streams: [{ name: "OLD", subjects: ["a", "b"] }] };
  await using server = await createServer({ definitions });
  await using client = await clientOf(server.url);
  const streams = [
    { name: "OLD", subjects: ["a"], retention: "interest" },
    { name: "NEW", subjects: ["b"] },
  ] as const;
  expect(await apply(server.url, { streams }, "--force")).toEndWith("exit 0");
  expect(await client.streams.find("b")).toBe("NEW");
});

test.each(["interest", "workqueue"] as const)(
  "a subject does not return to a stream whose consumer has given it up (%s)",
  async (retention) => {
    const old = (subjects: readonly string[]) => {
      const consumers = [{ name: "c", filter_subjects: subjects }];
      return { name: "OLD", retention, subjects, consumers } as const;
    };
    await using server = await createServer({ definitions: { streams: [old(["a", "b"])] } });
    await using client = await clientOf(server.url);
    const streams = [old(["a"]), { name: "NEW", subjects: ["b"], num_replicas: 3 }];
    const output = await apply(server.url, { streams }, "--force");
    expect((await client.streams.info("OLD")).config.subjects).toEqual(["a"]);
    expect(output).toMatch(/subject b has no stream.*stream OLD could discard.*exit 1$/s);
  },
);

test(
  "apply widens a source through a leaf node without --force if Midge stores it",
  async () => {
    await checkSourceEditThroughLeaf(serverCommand(), /1 updated.*exit 0$/s);
  },
  limitMillis,
);

test(
  "every member of a cluster reports that Midge stores a stream",
  async () => {
    await using cluster = await createCluster({ definitions: withSourceFilter("s.a") });
    for (const url of cluster.urls) {
      expect(await apply(url, withSourceFilter("s.*"), "--dry-run")).toMatch(/[^)]\n0 to create/);
    }
  },
  limitMillis,
);

test("the printed definitions of a stream with damaged text match that stream", async () => {
  const streams = [{ name: "S", description: "caf\ufffd", metadata: { "\ufffd": "\\\ufffd" } }];
  await using server = await createServer({ definitions: { streams } });
  const text = await exported(server.url);
  expect(JSON.parse(text)).toMatchObject({ streams });
  expect(await apply(server.url, text)).toBe("0 created, 0 updated, 1 unchanged\nexit 0");
});

test("apply names a wrong account, and a server without JetStream", async () => {
  await using server = await createServer();
  const streams = [{ name: "S" }];
  expect(await apply(server.url, { account: "APP", streams })).toContain(
    'is for the account "APP"',
  );
  expect(await apply(server.url, { streams })).toMatch(/-js.*exit 1$/s);
});

test(
  "a starting server creates what is missing in the named account, and only logs what differs",
  async () => {
    using directory = temporaryDirectory();
    const start = (streams: string): Promise<ServerProcess> =>
      ServerProcess.start({
        config: `jetstream { store_dir: "${directory.path.replaceAll("\\", "/")}" }\n${accounts}`,
        files: { "d.conf": `account: APP\nstreams: [${streams}]` },
        flags: ["--definitions", "d.conf"],
      });
    const login = { user: "app", pass: "a" };
    {
      await using server = await start("{ name: S, max_age: 7d }");
      expect(server.log()).toMatch(/created stream S.*Listening for client connections/s);
    }
    await using server = await start(
      "{ name: S, max_age: 1h, consumers: [{ name: c }] }, { name: R, num_replicas: 3 }",
    );
    await using client = await clientOf(server.url, login);
    expect(server.log()).toContain("stream S differs: max_age is 7d, not 1h");
    expect(server.log()).toContain("cannot create stream R");
    expect((await client.streams.info("S")).config.max_age).toBe(7 * 86_400e9);
    expect((await client.consumers.info("S", "c")).config.durable_name).toBe("c");
  },
  limitMillis,
);

test("a server starts without the entries whose age was probably meant in another unit", async () => {
  await using server = await ServerProcess.start({
    config: "jetstream { store_dir: js }",
    files: {
      "d.conf": `buckets: [{ name: b, ttl: 604800000 }]
        streams: [
          { name: S, consumers: [{ name: c, inactive_threshold: 3600000 }, { name: d }] }
          { name: I, retention: interest, consumers: [{ name: c, inactive_threshold: 3600000 }] }
        ]`,
    },
    flags: ["--definitions", "d.conf"],
  });
  await using client = await clientOf(server.url);
  expect(server.log()).toMatch(/\[ERR\] Definitions: skipped an entry: .*d\.conf:1:.*"7d"/);
  expect(await client.streams.names().next()).toEqual(["S"]);
  expect(await client.consumers.list("S").next()).toMatchObject([{ name: "d" }]);
});

test("a server does not start with a file that it cannot read", async () => {
  using directory = temporaryDirectory();
  const { stderr, code } = await runProgram(
    ["-js", "-a", "127.0.0.1", "-p", "-1", "--definitions", "missing.json"],
    directory.path,
  );
  expect([code, stderr]).toEqual([1, expect.stringContaining("missing.json")]);
});

test(
  "a member without a quorum is ready, and all members may have the file",
  async () => {
    const ports = freePorts(3);
    const routes = ports.map((port) => `"nats://127.0.0.1:${port}"`).join();
    const start = (name: string, at: number): Promise<ServerProcess> =>
      ServerProcess.start({
        config: `server_name: ${name}, jetstream { store_dir: js }
        cluster { name: c, listen: "127.0.0.1:${ports[at]}", routes: [${routes}] }`,
        files: { "d.conf": "streams: [{ name: S, num_replicas: 3, consumers: [{ name: c }] }]" },
        flags: ["--definitions", "d.conf"],
      });
    await using first = await start("a", 0);
    await using client = await clientOf(first.url);
    await using second = await start("b", 1);
    await using third = await start("c", 2);
    await waitUntil(
      "the consumer",
      () => [first, second, third].some((one) => one.log().includes("created consumer S > c")),
      limitMillis,
    );
    expect(await client.publish("S")).toBe(1);
    expect([first, second, third].map((one) => one.log()).join()).not.toContain(
      "[ERR] Definitions",
    );
  },
  limitMillis,
);

test(
  "an embedded cluster resolves when its replicated definitions exist",
  async () => {
    await using cluster = await createCluster({
      definitions: { streams: [{ name: "S", num_replicas: 3, consumers: [{ name: "c" }] }] },
    });
    await using client = await clientOf(cluster.urls[0] ?? "");
    await client.publish("S");
    expect((await client.consumers.info("S", "c")).cluster?.replicas).toHaveLength(2);
  },
  limitMillis,
);

test.each([
  [
    { definitions: { streams: [{ name: "S", num_replicas: 3 }] } },
    "cannot create stream S: replicas > 1",
  ],
  [{ definitions: { streams: [{ name: "S", max_age: "soon" }] } }, 'definitions: "max_age" takes'],
  [{ definitions: { account: "APP" } }, 'the account "APP", which the configuration does not have'],
  [{ definitions: { streams: [{ name: "S" }] }, config: accounts }, 'set "account"'],
  [{ definitions: {}, jetStream: false }, "definitions need JetStream"],
])("an embedded server rejects %j", async (options, message) => {
  expect(await createServer(options).then((server) => server.stop(), String)).toContain(message);
});
