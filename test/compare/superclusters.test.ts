// Compares JetStream with nats-server in two clusters of three servers: placement, which server
// responds, and what is rejected. Moves between clusters are tested in test/simulation/streams,
// because they do not always complete in nats-server.

import { expect, test } from "bun:test";
import { connect, type NatsConnection } from "@nats-io/transport-node";
import { HeldPorts } from "../support/held-ports.ts";
import { serverCommand } from "../support/server-process.ts";
import { Supercluster } from "../support/supercluster.ts";
import { waitUntil } from "../support/wait-until.ts";
import { hasReference, referenceCommand, skipNote } from "./both-servers.ts";

const config = `
jetstream { store_dir: data }
accounts {
  SYS { users: [{ user: sys, password: sys }] }
  APP { jetstream: enabled, users: [{ user: app, password: app }] }
}
system_account: SYS`;

type Region = "east" | "west";
type Request = readonly [region: Region, subject: string, body?: object];
interface Replica {
  readonly name: string;
}

interface Answer {
  readonly type: string;
  readonly error?: {
    readonly code: number;
    readonly err_code: number;
    readonly description: string;
  };
  readonly cluster?: {
    readonly name: string;
    readonly leader?: string;
    readonly replicas?: readonly Replica[];
  };
  readonly config?: { readonly placement?: object; readonly mirror_direct?: boolean };
  readonly streams?: readonly unknown[];
  readonly alternates?: readonly object[];
}

const three = { num_replicas: 3 };
const streamOf = (name: string, more: object): object => ({
  name,
  subjects: [`${name}.*`],
  ...more,
});
const create = (region: Region, name: string, more: object): Request => [
  region,
  `STREAM.CREATE.${name}`,
  streamOf(name, more),
];

const requests: readonly Request[] = [
  create("east", "E", { ...three, allow_direct: true }),
  create("west", "W", three),
  create("west", "W1", {}),
  create("west", "F", { ...three, placement: { cluster: "east" } }),
  create("east", "N", { placement: { cluster: "nowhere" } }),
  create("east", "T", { placement: { cluster: "west", tags: ["none"] } }),
  create("east", "B", { num_replicas: 5 }),
  ["west", "STREAM.CREATE.M", { name: "M", ...three, mirror: { name: "E" } }],
  ["west", "STREAM.INFO.E"],
  ["east", "STREAM.INFO.E"],
  ["west", "STREAM.INFO.M"],
  ["west", "STREAM.NAMES"],
  ["east", "STREAM.DELETE.W1"],
  ["west", "STREAM.INFO.W1"],
  ["west", "STREAM.LEADER.STEPDOWN.E", { placement: { cluster: "west" } }],
  ["east", "STREAM.UPDATE.W", streamOf("W", { ...three, placement: { cluster: "nowhere" } })],
];

/** Keeps only the fields that are the same in every run. */
function shown({ type, error, cluster, config: made, streams, alternates }: Answer): object {
  const regions = [cluster?.leader, ...(cluster?.replicas ?? []).map(({ name }) => name)];
  return {
    type,
    error,
    streams,
    alternates,
    cluster: cluster?.name,
    regions: regions.filter((name) => name !== undefined).map((name) => name.slice(0, 4)),
    placement: made?.placement,
    answersForOrigin: made?.mirror_direct,
  };
}

async function ask(client: NatsConnection, [, subject, body]: Request): Promise<readonly Answer[]> {
  const answers = await client.requestMany(
    `$JS.API.${subject}`,
    body === undefined ? "" : JSON.stringify(body),
    { strategy: "stall", maxWait: 5000, stall: 100 },
  );
  return (await Array.fromAsync(answers)).map((answer) => answer.json<Answer>());
}

interface StreamsPage {
  readonly meta_cluster?: {
    readonly leader?: string;
    readonly replicas?: readonly { readonly offline?: boolean; readonly current: boolean }[];
  };
}

/** Whether all servers have joined, according to the meta leader. */
async function haveMet({ servers }: Supercluster): Promise<boolean> {
  const pages = await Promise.all(servers.map((server) => server.page("/jsz")));
  return pages.some((page) => {
    const { replicas = [] } = (page as StreamsPage).meta_cluster ?? {};
    const isThere = replicas.every(({ current, offline }) => current && offline !== true);
    return isThere && replicas.length === servers.length - 1;
  });
}

async function transcriptOf(command: readonly string[], route: string): Promise<object> {
  const commands = [command, command, command];
  await using all = await Supercluster.start(
    ["east", "west"].map((name) => ({ name, commands, config, route })),
  );
  const login = (region: Region): Promise<NatsConnection> =>
    connect({ port: all.at(region, 1).port, user: "app", pass: "app", ignoreClusterUpdates: true });
  const clients = { east: await login("east"), west: await login("west") };
  const told: object[] = [];
  await waitUntil("all servers in one group", () => haveMet(all), 40_000);
  for (const request of requests) {
    const answers = await waitUntil(
      request[1],
      async () => {
        const given = await ask(clients[request[0]], request).catch(() => []);
        // The first one is refused until all servers have found each other.
        const isEarly = told.length === 0 && given.some(({ error }) => error !== undefined);
        return given.length > 0 && !isEarly ? given : null;
      },
      40_000,
    );
    told.push([request[1], ...answers.map(shown)]);
  }
  await Promise.all([clients.east.close(), clients.west.close()]);
  return told;
}

test.skipIf(!hasReference)(
  `streams in two clusters behave as in nats-server${skipNote}`,
  async () => {
    using held = new HeldPorts();
    const theirs = await transcriptOf(referenceCommand, `nats://127.0.0.1:${held.takeClosing()}`);
    const ours = await transcriptOf(serverCommand(), "");
    expect(ours).toEqual(theirs);
  },
  240_000,
);
