// Validates a server's output against the public JSON schemas of NATS. It exercises the API of a
// standalone server and of a three-server cluster, and validates every response, advisory, metric
// and event that names its type. Run: bun test/compare/schemas.ts. Needs Go, which fetches the
// schemas. MIDGE_SERVER names another server.

import { existsSync, readFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { connect, createInbox, headers, type NatsConnection } from "@nats-io/transport-node";
import { Ajv, type ValidateFunction } from "ajv";
import { backUp, restore } from "../support/jetstream/backup-client.ts";
import { ServerMesh } from "../support/server-mesh.ts";
import { ServerProcess } from "../support/server-process.ts";
import { waitUntil } from "../support/wait-until.ts";
import { hasGo, moduleDirectory } from "./go-modules.ts";
import { type ApiRequest, requestGroups } from "./jetstream-requests.ts";
import { stir } from "./stir.ts";

const answerMillis = 2000;
const publishAnswer = "io.nats.jetstream.api.v1.pub_ack_response";

const accounts = `
accounts {
  A {
    jetstream: enabled, users: [{ user: a, password: pa }]
    exports: [{ service: "help", latency: { sampling: 100, subject: "latency" } }]
  }
  B { users: [{ user: b, password: pb }], imports: [{ service: { account: A, subject: "help" } }] }
  SYS { users: [{ user: s, password: ps }] }
}
system_account: SYS
`;
const config = `jetstream { store_dir: js, max_mem: 1G, max_file: 1G }\n${accounts}`;

/** Schema violations that nats-server also has, and that clients expect. */
const meant: readonly RegExp[] = [
  // An error response that also has empty lists matches both the success and the error schema.
  /_(names|list|pause)_response must match exactly one schema in oneOf \{"passingSchemas":\[0,1\]\}/,
  /consumer_unpin_response\/error must have required property 'error'/,
  // The server returns a requested limit that has no effect.
  /consumer_limits\/inactive_threshold must be >= 0/,
  /consumer_group_(un)?pinned must have required property 'server'/,
  /\.(nak|terminated)\/consumer_seq must be string/,
  /domain_leader_elected\/replicas must be object/,
];

/** Secondary violations: a response that fails the success schema also fails the error schema. */
const following = /^ must (have required property 'error'|match exactly one .*null\})/;

/** Validates messages and records the violations by message type. */
class Judge {
  readonly #directory: string;
  readonly #ajv = new Ajv({ strict: false, validateFormats: false, allErrors: true });
  readonly #schemas = new Map<string, ValidateFunction | null>();
  readonly seen = new Map<string, number>();
  readonly faults = new Map<string, string>();

  constructor(directory: string) {
    this.#directory = directory;
  }

  judge(text: string, where: string, type?: string): void {
    const value = objectOf(text);
    const name = type ?? value?.["type"];
    if (value === null || typeof name !== "string" || !name.startsWith("io.nats.")) {
      return;
    }
    this.seen.set(name, (this.seen.get(name) ?? 0) + 1);
    const validate = this.#schemaOf(name);
    if (validate === null) {
      this.#add(`${name}: no such schema`, `${where}: ${text}`);
    } else if (!validate(value)) {
      const said = (validate.errors ?? []).map(
        ({ instancePath: place, message, params }) =>
          `${place.replaceAll(/\/\d+/g, "/0")} ${message} ${JSON.stringify(params)}`,
      );
      const first = said.filter((line) => !following.test(line));
      for (const line of first.length > 0 ? first : said) {
        this.#add(`${name}${line}`, `${where}: ${text}`);
      }
    }
  }

  #add(fault: string, example: string): void {
    if (!(this.faults.has(fault) || meant.some((pattern) => pattern.test(fault)))) {
      this.faults.set(fault, example);
    }
  }

  #schemaOf(name: string): ValidateFunction | null {
    const known = this.#schemas.get(name);
    if (known !== undefined) {
      return known;
    }
    const path = join(
      this.#directory,
      `${name.slice("io.nats.".length).replaceAll(".", "/")}.json`,
    );
    const schema = existsSync(path)
      ? this.#ajv.compile(JSON.parse(readFileSync(path, "utf8")))
      : null;
    this.#schemas.set(name, schema);
    return schema;
  }
}

function objectOf(text: string): Record<string, unknown> | null {
  try {
    const value = JSON.parse(text);
    return typeof value === "object" ? value : null;
  } catch {
    return null;
  }
}

/** Sends one client's requests and validates the responses. */
class Asker {
  readonly #client: NatsConnection;
  readonly #judge: Judge;

  constructor(client: NatsConnection, judge: Judge) {
    this.#client = client;
    this.#judge = judge;
  }

  async ask([subject, body]: ApiRequest): Promise<Record<string, unknown> | null> {
    const isPublish = subject.startsWith("PUB ");
    const to = isPublish ? subject.slice(4) : `$JS.API.${subject}`;
    try {
      const answer = await this.#client.request(to, body, { timeout: answerMillis });
      const text = answer.string();
      this.#judge.judge(text, subject, isPublish ? publishAnswer : undefined);
      return objectOf(text);
    } catch {
      // Some requests get no response.
      return null;
    }
  }
}

function hear(client: NatsConnection, judge: Judge, subjects: readonly string[]): Promise<void> {
  for (const subject of subjects) {
    client.subscribe(subject, {
      callback: (_error, message) => judge.judge(message.string(), message.subject),
    });
  }
  return client.flush();
}

const login = ({ url }: ServerProcess, user: string): Promise<NatsConnection> =>
  connect({ servers: url, user, pass: `p${user}`, name: user, ignoreClusterUpdates: true });

/** Exercises a pinned consumer, an abandoned batch, and a backup and restore. */
async function playRest(client: NatsConnection, asker: Asker, replicas: number): Promise<void> {
  const stream = { name: "R", subjects: ["r.*"], num_replicas: replicas, allow_atomic: true };
  await asker.ask(["STREAM.CREATE.R", JSON.stringify(stream)]);
  const groups = { priority_groups: ["g"], priority_policy: "pinned_client" };
  const consumer = { durable_name: "P", ack_policy: "explicit", priority_timeout: 1e9, ...groups };
  const wanted = JSON.stringify({ stream_name: "R", config: consumer });
  await asker.ask(["CONSUMER.DURABLE.CREATE.R.P", wanted]);
  await asker.ask(["PUB r.a", "one"]);
  await asker.ask(["CONSUMER.MSG.NEXT.R.P", '{"batch":1,"group":"g","expires":1000000000}']);
  await asker.ask(["CONSUMER.INFO.R.P", ""]);
  await asker.ask(["CONSUMER.UNPIN.R.P", '{"group":"g"}']);
  for (const sequence of ["1", "3"]) {
    const heads = headers();
    heads.set("Nats-Batch-Id", "batch");
    heads.set("Nats-Batch-Sequence", sequence);
    client.publish("r.a", "part", { headers: heads, reply: createInbox() });
  }
  const backup = await backUp(client, "R");
  await asker.ask(["STREAM.DELETE.R", ""]);
  await restore(client, "R", backup);
  await asker.ask(["STREAM.DELETE.R", ""]);
}

async function playAll(server: ServerProcess, judge: Judge, replicas: number): Promise<void> {
  await using system = await login(server, "s");
  await hear(system, judge, ["$SYS.ACCOUNT.>", "$SYS.SERVER.>", "$JS.EVENT.>"]);
  await using client = await login(server, "a");
  await hear(client, judge, ["$JS.EVENT.>", "latency"]);
  client.subscribe("help", { callback: (_error, message) => void message.respond("here") });
  await client.flush();
  await using other = await login(server, "b");
  await waitUntil("help", () => other.request("help").catch(() => null));
  await connect({ servers: server.url, user: "a", pass: "wrong" }).catch(() => undefined);
  await other.close();
  const asker = new Asker(client, judge);
  for (const request of Object.values(requestGroups).flat()) {
    await asker.ask(request);
  }
  await stir(client);
  await playRest(client, asker, replicas);
  judge.judge(
    JSON.stringify(await server.page("/varz")),
    "/varz",
    "io.nats.server.monitor.v1.varz",
  );
}

async function playSingle(judge: Judge): Promise<void> {
  await using server = await ServerProcess.start({ config, monitoring: true });
  await playAll(server, judge, 1);
}

const replicated: readonly ApiRequest[] = [
  ["STREAM.CREATE.C", '{"name":"C","subjects":["c.*"],"num_replicas":3}'],
  [
    "CONSUMER.DURABLE.CREATE.C.D",
    '{"stream_name":"C","config":{"durable_name":"D","ack_policy":"explicit"}}',
  ],
  ["PUB c.a", "x"],
  ["STREAM.INFO.C", ""],
  ["STREAM.LIST", ""],
  ["STREAM.NAMES", ""],
  ["CONSUMER.INFO.C.D", ""],
  ["CONSUMER.LIST.C", ""],
  ["CONSUMER.LEADER.STEPDOWN.C.D", ""],
  ["STREAM.LEADER.STEPDOWN.C", ""],
  ["STREAM.PEER.REMOVE.C", '{"peer":"nobody"}'],
  ["STREAM.PEER.REMOVE.C", '{"peer":"s3"}'],
];

/**
 * Sends the requests that need the system account, then triggers the advisories for a lost quorum.
 */
async function playAdministration(mesh: ServerMesh, judge: Judge): Promise<void> {
  await using client = await login(mesh.at(1), "a");
  await using system = await login(mesh.at(1), "s");
  await hear(client, judge, ["$JS.EVENT.>"]);
  await hear(system, judge, ["$JS.EVENT.>", "$SYS.SERVER.>"]);
  const user = new Asker(client, judge);
  const administrator = new Asker(system, judge);
  for (const request of replicated) {
    await waitUntil(request[0], () => user.ask(request), 10_000);
  }
  await administrator.ask(["META.LEADER.STEPDOWN", ""]);
  await administrator.ask(["ACCOUNT.PURGE.NOBODY", ""]);
  const elected = "io.nats.jetstream.advisory.v1.domain_leader_elected";
  await waitUntil("another leader", () => judge.seen.has(elected), 10_000);
  mesh.at(3).signal("SIGKILL");
  const remove: ApiRequest = ["SERVER.REMOVE", '{"peer":"s3"}'];
  const removed = async (): Promise<boolean> =>
    (await administrator.ask(remove))?.["success"] === true;
  await waitUntil("removed", removed, 20_000);
  mesh.at(2).signal("SIGKILL");
  const lost = "io.nats.jetstream.advisory.v1.stream_quorum_lost";
  await waitUntil("a quorum lost", () => judge.seen.has(lost), 30_000);
}

async function playCluster(judge: Judge): Promise<void> {
  // The first server has no routes, and nats-server requires routes for clustered JetStream.
  const first = { config: accounts };
  await using mesh = await ServerMesh.start([first, { config }, { config }, { config }]);
  await playAll(mesh.at(1), judge, 3);
  await playAdministration(mesh, judge);
}

async function main(): Promise<number> {
  const say = (line: string): void => {
    process.stdout.write(`${line}\n`);
  };
  if (!hasGo) {
    say("skipped: Go is not installed, which fetches the schemas");
    return 0;
  }
  const directory = moduleDirectory(tmpdir(), "github.com/nats-io/jsm.go", "v0.5.2");
  const judge = new Judge(join(directory, "schemas"));
  await playSingle(judge);
  await playCluster(judge);
  for (const [fault, example] of judge.faults) {
    say(`${fault}\n  ${example.slice(0, 600)}`);
  }
  const count = [...judge.seen.values()].reduce((sum, each) => sum + each, 0);
  say(`${count} answers and events of ${judge.seen.size} types, ${judge.faults.size} faults`);
  return judge.faults.size === 0 ? 0 : 1;
}

process.exit(await main());
