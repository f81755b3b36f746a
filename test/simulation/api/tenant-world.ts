// Runs servers with one account in which several users share a bucket and streams. Users with
// tokens have grants, and configured users have permission lists.

import { TestIssuer } from "../../support/oidc-issuer.ts";
import { waitUntil } from "../../support/wait-until.ts";
import { ConfiguredServers, ip } from "../cluster/configured-servers.ts";
import { type Received, SimulatedClient } from "../host/simulated-client.ts";

export const sizes = [1, 3] as const;

const rule = `{
  account: APP
  buckets: { prefs: { read: ["{{sub}}.>", "shared.>"], write: "{{sub}}.>" } }
  streams: { ORDERS: ["orders.{{sub}}.>", "orders.team.{{teams}}.>"], JOBS: "jobs.{{sub}}.>" }
  permissions: { subscribe: ["orders.{{sub}}.>", "$KV.prefs.shared.>"], allow_responses: true }
}`;

/** The first tokens of each stream's subjects. The user's name follows them. */
export const roots = { KV_prefs: "$KV.prefs", ORDERS: "orders", JOBS: "jobs" } as const;

const settings = {
  KV_prefs: { max_msgs_per_subject: 5, allow_rollup_hdrs: true, allow_msg_ttl: true },
  ORDERS: { allow_rollup_hdrs: true, allow_msg_schedules: true, allow_atomic: true },
  JOBS: { retention: "workqueue" },
};

/** The tightest lists with which ann can use her subjects and a consumer named "own". */
export function listsOfAnn(isConfined: boolean, more: readonly string[] = []): string {
  const publish = Object.entries(roots).flatMap(([stream, root]) => [
    `${root}.ann.>`,
    `$JS.API.STREAM.INFO.${stream}`,
    `$JS.API.DIRECT.GET.${stream}.${root}.ann.>`,
    `$JS.API.CONSUMER.CREATE.${stream}.own.${root}.ann.>`,
    `$JS.API.CONSUMER.DELETE.${stream}.own`,
    `$JS.API.CONSUMER.MSG.NEXT.${stream}.own`,
    `$JS.ACK.${stream}.own.>`,
  ]);
  return `{ publish: ${JSON.stringify([...publish, ...more])}, allow_responses: true, confined: ${isConfined}
    subscribe: ["_INBOX.ann.>", "orders.ann.>", "$KV.prefs.shared.>"] }`;
}

export class TenantWorld {
  readonly servers: ConfiguredServers;
  readonly #issuer = new TestIssuer();
  readonly #size: number;
  #logins = 0;

  static async start(
    size: number,
    lists: string,
    seed = 1,
    more = "",
  ): Promise<{ world: TenantWorld; admin: SimulatedClient }> {
    const world = new TenantWorld(size, seed);
    const { servers } = world;
    const routes = [0, 1, 2].map((at) => `"nats://${ip(at)}:6222"`).join();
    const config = `jetstream { store_dir: "/data" }
      leafnodes { port: 7422 }
      ${size > 1 ? `cluster { name: C, port: 6222, routes: [${routes}] }` : ""}
      accounts { APP { jetstream: enabled, ${more}
        users: [{ user: admin, password: admin }, { user: ann, password: ann, permissions: ${lists} }] } }
      oidc: ${world.#issuer.entry(rule)}`;
    for (let at = 0; at < size; at++) {
      servers.start(at, config, (host) => {
        host.httpClient = { get: (url) => Promise.resolve(world.#issuer.respond(url)) };
      });
    }
    world.#issuer.nowMillis = () => servers.host(0).clock.wallMillis();
    await servers.run(size > 1 ? 3000 : 200);
    const admin = await world.login("admin", "password");
    for (const name of ["KV_prefs", "ORDERS", "JOBS"] as const) {
      const stream = {
        name,
        subjects: [`${roots[name]}.>`],
        num_replicas: size,
        allow_direct: true,
      };
      await world.json(admin, `$JS.API.STREAM.CREATE.${name}`, { ...stream, ...settings[name] });
    }
    return { world, admin };
  }

  private constructor(size: number, seed: number) {
    this.servers = new ConfiguredServers(seed);
    this.#size = size;
  }

  /** Successive users connect to different servers. */
  async login(
    name: string,
    by: "token" | "password",
    claims: object = {},
  ): Promise<SimulatedClient> {
    const at = this.#logins++ % this.#size;
    const { network, timers } = this.servers.simulation.machine(`10.0.3.${this.#logins}`).begin();
    const user = by === "token" ? this.#issuer.token({ sub: name, ...claims }) : name;
    const server = { host: ip(at), port: 4222 };
    const client = new SimulatedClient(name, { network, timers, server, user });
    await this.servers.run(50);
    // The signature is checked outside the simulation.
    const { connections } = this.servers.at(at).broker;
    await waitUntil(`the login of ${name}`, () =>
      [...connections.clients].some(({ session }) => session.identity?.user === name),
    );
    await this.servers.run(50);
    return client;
  }

  request(
    client: SimulatedClient,
    subject: string,
    body: object | string = "",
    headers = "",
  ): Promise<Received | null> {
    const text = typeof body === "string" ? body : JSON.stringify(body);
    return this.servers.finish(client.request(subject, text, headers));
  }

  /** Throws if the request fails. */
  async json(
    client: SimulatedClient,
    subject: string,
    body: object | string = "",
    headers = "",
  ): Promise<Record<string, unknown>> {
    const response = await this.request(client, subject, body, headers);
    if (!response?.body || response.body.includes('"error"')) {
      throw new Error(`${subject} failed: ${response?.body} ${client.errors}`);
    }
    return JSON.parse(response.body);
  }
}
