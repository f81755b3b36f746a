// Compares tiered JetStream limits in a cluster with nats-server: which requests are rejected, and
// the limits and usage that are reported to the account.

import { expect, test } from "bun:test";
import { connect, credsAuthenticator, type NatsConnection } from "@nats-io/transport-node";
import { ServerMesh } from "../support/server-mesh.ts";
import { serverCommand } from "../support/server-process.ts";
import { TestOperator } from "../support/tokens.ts";
import { waitUntil } from "../support/wait-until.ts";
import { hasReference, referenceCommand, skipNote } from "./both-servers.ts";

const million = 1_000_000;
const tiers = {
  R1: { disk_storage: 10 * million, streams: 3, consumer: 2, disk_max_stream_bytes: 8 * million },
  R3: { disk_storage: 5 * million, mem_storage: million, streams: 2, consumer: 10 },
};

type Request = readonly [subject: string, body?: object];

const create = (name: string, replicas: number, more: object = {}): Request => [
  `STREAM.CREATE.${name}`,
  { name, subjects: [`${name}.*`], num_replicas: replicas, ...more },
];
const update = (name: string, replicas: number, more: object = {}): Request => [
  `STREAM.UPDATE.${name}`,
  { name, subjects: [`${name}.*`], num_replicas: replicas, ...more },
];
const consumer = (stream: string, name: string): Request => [
  `CONSUMER.CREATE.${stream}.${name}`,
  { stream_name: stream, config: { durable_name: name, ack_policy: "explicit" } },
];

const requests: readonly Request[] = [
  create("A", 1, { max_bytes: million }),
  create("B", 1, { max_bytes: 9 * million }),
  update("A", 1, { max_bytes: 6 * million }),
  create("B", 1, { max_bytes: 5 * million }),
  create("B", 1, { max_bytes: 2 * million }),
  create("C", 1),
  create("D", 1),
  create("E", 2),
  create("E", 3, { max_bytes: 4 * million }),
  create("F", 3, { max_bytes: 2 * million }),
  create("F", 3, { storage: "memory", max_bytes: million }),
  create("G", 3),
  update("A", 3, { max_bytes: 6 * million }),
  update("A", 2, { max_bytes: 6 * million }),
  update("E", 1, { max_bytes: 4 * million }),
  ...["one", "two", "three"].map((name) => consumer("A", name)),
  ["INFO"],
];

interface Answer {
  readonly error?: { readonly description: string; readonly err_code: number };
  readonly tiers?: Readonly<Record<string, { readonly storage: number }>>;
  readonly api?: object;
}

async function ask(client: NatsConnection, [subject, body]: Request): Promise<Answer> {
  const text = body === undefined ? "" : JSON.stringify(body);
  return (await client.request(`$JS.API.${subject}`, text, { timeout: 5000 })).json();
}

function shown({ error, tiers: used, ...rest }: Answer): unknown {
  return error ?? (used === undefined ? "done" : { used, ...rest, api: null });
}

async function transcriptOf(command: readonly string[], operator: TestOperator): Promise<unknown> {
  const account = operator.account("APP");
  const token = account.token({ limits: { tiered_limits: tiers } });
  const config = operator.config({ [account.id]: token });
  const member = { command, config: `jetstream { store_dir: data }\n${config}` };
  await using mesh = await ServerMesh.start([{ command, config }, member, member, member]);
  const authenticator = credsAuthenticator(account.credentials());
  const { port } = mesh.at(1);
  await using client = await connect({ port, authenticator, ignoreClusterUpdates: true });
  const hasAllServers = async (): Promise<boolean> => {
    const answer = await ask(client, create("PROBE", 3)).catch(() => null);
    return answer !== null && answer.error === undefined;
  };
  await waitUntil("a stream on three servers", hasAllServers, 30_000);
  expect(await ask(client, ["STREAM.DELETE.PROBE"])).toMatchObject({ success: true });
  const told: unknown[] = [];
  for (const request of requests) {
    told.push([request[0], shown(await ask(client, request))]);
  }
  const store = async (): Promise<Answer["error"] | null> => {
    const answer = await client.request("C.x", new Uint8Array(500_000), { timeout: 5000 });
    return answer.json<Answer>().error ?? null;
  };
  told.push(await waitUntil("a full account", () => store().catch(() => null), 20_000));
  return told;
}

test.skipIf(!hasReference)(
  `tiered limits apply in a cluster as in nats-server${skipNote}`,
  async () => {
    const operator = new TestOperator();
    const ours = await transcriptOf(serverCommand(), operator);
    const theirs = await transcriptOf(referenceCommand, operator);
    expect(ours).toEqual(theirs);
  },
  120_000,
);
