// Writes every stream and consumer setting to Midge and to nats-server, and compares what they
// return: in the replies to a create request and an update, in infos and lists, and after a
// restart.

import { describe, expect, test } from "bun:test";
import { connect, type NatsConnection } from "@nats-io/transport-node";
import type { Json } from "../simulation/api/api-script.ts";
import { consumerSettings, followerSettings, streamSettings } from "../simulation/api/settings.ts";
import { HeldPorts } from "../support/held-ports.ts";
import { temporaryDirectory } from "../support/nats-stores/kept-stores.ts";
import { ServerProcess, serverCommand } from "../support/server-process.ts";
import { waitUntil } from "../support/wait-until.ts";
import { hasReference, referenceCommand, skipNote } from "./both-servers.ts";

const parallelRequests = 8;
const scope = { replicas: 1, isTimed: false };
const largest = JSON.rawJSON("9223372036854775807");
const longNanos = JSON.rawJSON("315360000000000001");
const unusual = {
  description: ' <é> & "😀"\n',
  metadata: { é: "", b: " x ", 10: "<", "_nats.x": "1" },
};
const times = [
  "2126-03-01T09:00:00+01:00",
  "2026-03-01T09:00:00.120-03:30",
  "2026-03-01T09:00:00.123456789+00:00",
  "1969-12-31T23:59:59.000Z",
  "0001-01-01T00:00:00Z",
];

function each(value: unknown, names: string): readonly Json[] {
  return names.split(" ").map((name) => ({ [name]: value }));
}

const origins: readonly Json[] = [
  ...times.map((time) => ({ opt_start_time: time })),
  { opt_start_seq: largest },
  { external: { api: "$JS.far.API", deliver: "near" } },
  { external: { api: "$JS.far.API" }, consumer: { name: "own", deliver_subject: "A.own" } },
  { subject_transforms: [{ src: "C.b" }, { src: "C.a.*", dest: "x.{{ Wildcard(1) }}" }] },
].map((origin) => ({ name: "C", ...origin }));

const streamCases: readonly Json[] = [
  ...streamSettings(scope)
    .flat()
    .map((patch) => ({ subjects: ["A.>"], ...patch })),
  ...followerSettings.flat(),
  ...origins.flatMap((origin) => [{ mirror: origin }, { sources: [origin] }]),
  ...each(largest, "max_msgs max_msgs_per_subject max_consumers"),
  ...each(-5, "max_msgs max_bytes max_msgs_per_subject max_consumers max_msg_size"),
  ...each(longNanos, "max_age duplicate_window subject_delete_marker_ttl"),
  ...each({}, "placement subject_transform republish"),
  unusual,
  { storage: "memory" },
  { subjects: ["A.z", "A.é", "A.a"] },
  { sources: [{ name: "Z" }, { name: "C" }] },
  { mirror: { name: "C" }, mirror_direct: true },
  { placement: { tags: ["b", "A"] } },
  { subjects: ["A.*"], subject_transform: { dest: "x.>" } },
  { subjects: ["A.*"], republish: { dest: "x.>" } },
  { consumer_limits: { inactive_threshold: longNanos, max_ack_pending: largest } },
];

const consumerCases: readonly Json[] = [
  ...(["pull", "unread"] as const).flatMap((kind) => consumerSettings(scope, kind).flat()),
  ...consumerSettings(scope, "push")
    .slice(0, 3)
    .flat()
    .map((patch) => ({ deliver_subject: "push", ...patch })),
  ...times.flatMap((time) => [
    { deliver_policy: "by_start_time", opt_start_time: time },
    { pause_until: time },
  ]),
  ...each(largest, "max_deliver max_ack_pending max_batch max_bytes"),
  ...each(-5, "max_deliver max_ack_pending max_batch max_bytes max_waiting"),
  ...each(longNanos, "ack_wait max_expires inactive_threshold"),
  unusual,
  { mem_storage: true },
  { sample_freq: "30" },
  { filter_subjects: ["C.one"] },
  { filter_subjects: ["C.z", "C.a"] },
  { backoff: [longNanos, 1e9] },
  { deliver_policy: "by_start_sequence", opt_start_seq: longNanos },
  { priority_policy: "pinned_client", priority_groups: ["g"] },
  { priority_policy: "prioritized", priority_groups: ["g"] },
  { ack_policy: "flow_control", deliver_subject: "push" },
].filter((patch) => !("dead_letter_subject" in patch));

/** The differences that docs/compatibility.md lists. */
const intended: readonly RegExp[] = [
  // nats-server accepts a republish without a destination, and a standalone one then loses the
  // stream at a restart.
  /\{"republish":\{\}\}: (?:error is "1005[29]"|name is undefined)/,
  // nats-server converts the time to UTC.
  /: pause_until is "[^"Z]+", not "[^"]+Z"$/,
  // A clustered nats-server takes the unchanged offset +00:00 for a change of the mirror, and
  // rejects the update.
  /\{"mirror":.*\+00:00"\}\}: (?:error is undefined, not "10055"|name is "|description is "updated")/,
];

interface Reply {
  readonly config?: Json;
  readonly error?: { readonly err_code: number };
  readonly streams?: readonly Reply[];
  readonly consumers?: readonly Reply[];
  readonly missing?: readonly string[];
}

/** Numbers are kept as text, so that a rounded one differs. */
async function request(client: NatsConnection, subject: string, body = ""): Promise<Reply> {
  const reply = await client.request(`$JS.API.${subject}`, body, { timeout: 5000 });
  return JSON.parse(reply.string(), (key, value: unknown, context?: { source: string }) => {
    if (key === "_nats.ver") {
      return "any";
    }
    return typeof value === "number" ? context?.source : value;
  });
}

interface Asset {
  readonly name: string;
  readonly patch: string;
  readonly subjects: Readonly<Record<"create" | "update" | "info", string>>;
  body(change: Json): string;
}

function assetsOf(replicas: number): readonly Asset[] {
  const distinct = (cases: readonly Json[]): Json[] => [
    ...new Map(cases.map((patch) => [JSON.stringify(patch), patch])).values(),
  ];
  const streams = distinct(streamCases).map((patch, at) => {
    const name = `A${at}`;
    return {
      name,
      patch: JSON.stringify(patch),
      subjects: {
        create: `STREAM.CREATE.${name}`,
        update: `STREAM.UPDATE.${name}`,
        info: `STREAM.INFO.${name}`,
      },
      body: (change: Json) =>
        JSON.stringify({ name, num_replicas: replicas, ...change, ...patch }).replaceAll(
          '"A.',
          `"${name}.`,
        ),
    };
  });
  const consumers = distinct(consumerCases).map((patch, at) => {
    const name = `w${at}`;
    const create = `CONSUMER.CREATE.C.${name}`;
    return {
      name,
      patch: JSON.stringify(patch),
      subjects: { create, update: create, info: `CONSUMER.INFO.C.${name}` },
      body: (change: Json) =>
        JSON.stringify({
          stream_name: "C",
          config: { durable_name: name, ack_policy: "explicit", ...change, ...patch },
        }).replace("C.dead", "dead"),
    };
  });
  return [...streams, ...consumers];
}

/** Returns the configuration or the error code that each step got for each asset. */
async function play(command: readonly string[], size: number): Promise<Map<string, Json>> {
  using store = temporaryDirectory();
  const held = new HeldPorts();
  const ports = Array.from({ length: size }, () => held.take());
  held[Symbol.dispose]();
  const routes = ports.map((port) => `"nats://127.0.0.1:${port}"`);
  const own = command === referenceCommand ? "" : "status_in_metadata: false";
  const assets = assetsOf(size);
  const seen = new Map<string, Json>();
  for (const steps of [
    ["create", "info", "list", "update"],
    ["info", "list"],
  ] as const) {
    await using running = new AsyncDisposableStack();
    const urls: string[] = [];
    for (const [at, port] of ports.entries()) {
      const cluster =
        size > 1 ? `cluster { name: C, listen: "127.0.0.1:${port}", routes: [${routes}] }` : "";
      const config = `server_name: s${at}\nserver_tags: [a, b]\njetstream { store_dir: "${store.path}/${at}", ${own} }\n${cluster}`;
      urls.push(running.use(await ServerProcess.start({ command, config })).url);
    }
    await using client = await connect({ servers: urls });
    for (const [name, subject] of [
      ["C", "C.>"],
      ["D", "dead"],
    ]) {
      await settled(
        client,
        `STREAM.CREATE.${name}`,
        JSON.stringify({ name, subjects: [subject], num_replicas: size }),
      );
    }
    for (const step of steps) {
      const replies = await perform(client, step, assets);
      for (const [at, { name, patch }] of assets.entries()) {
        const label = `${steps[0] === "create" ? step : `${step} after a restart`} of ${name} ${patch}`;
        seen.set(label, replies[at]?.config ?? { error: replies[at]?.error?.err_code });
      }
    }
  }
  return seen;
}

/** Retries while the cluster is starting. */
function settled(client: NatsConnection, subject: string, body = ""): Promise<Reply> {
  const attempt = async (): Promise<Reply | null> => {
    const reply = await request(client, subject, body).catch(() => null);
    return reply?.missing?.length || /10005|10008|10118|10119/.test(`${reply?.error?.err_code}`)
      ? null
      : reply;
  };
  return waitUntil(`${subject} on ${client.info?.git_commit ?? "nats-server"}`, attempt, 30_000);
}

async function perform(
  client: NatsConnection,
  step: keyof Asset["subjects"] | "list",
  assets: readonly Asset[],
): Promise<readonly (Reply | undefined)[]> {
  if (step === "list") {
    const { streams = [] } = await settled(client, "STREAM.LIST");
    const { consumers = [] } = await settled(client, "CONSUMER.LIST.C");
    return assets.map(({ name }) =>
      [...streams, ...consumers].find(({ config }) => config?.["name"] === name),
    );
  }
  const change = step === "update" ? { description: "updated" } : {};
  const replies: Reply[] = [];
  const remaining = assets.entries();
  const work = async (): Promise<void> => {
    for (const [at, { subjects, body }] of remaining) {
      replies[at] = await settled(client, subjects[step], step === "info" ? "" : body(change));
    }
  };
  await Promise.all(Array.from({ length: parallelRequests }, work));
  return replies;
}

describe.skipIf(!hasReference)(`a configuration reads back as from nats-server${skipNote}`, () => {
  test.each([1, 3])(
    "with %i servers",
    async (size) => {
      const ours = await play(serverCommand(), size);
      const theirs = await play(referenceCommand, size);
      const differences = [...theirs].flatMap(([label, expected]) => {
        const found = ours.get(label) ?? {};
        return (
          "error" in expected || "error" in found
            ? ["error", "name"]
            : Object.keys({ ...found, ...expected })
        )
          .filter((field) => !Bun.deepEquals(found[field], expected[field]))
          .map(
            (field) =>
              `${label}: ${field} is ${JSON.stringify(found[field])}, not ${JSON.stringify(expected[field])}`,
          );
      });
      expect([...theirs.values()].filter((config) => "name" in config).length).toBeGreaterThan(
        1000,
      );
      expect(differences.filter((line) => !intended.some((form) => form.test(line)))).toEqual([]);
    },
    180_000,
  );
});
