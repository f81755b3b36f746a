// A hub and a leaf node, each with its own JetStream domain, at the two ends of a simulated line.

import { createHash } from "node:crypto";
import { ConfiguredServers, ip } from "../cluster/configured-servers.ts";
import type { SimulatedClient } from "../host/simulated-client.ts";
import type { LineConditions, SimulatedLine } from "../host/simulated-line.ts";

export interface OriginInfo {
  readonly lag: number;
  readonly error?: { readonly description: string };
}

export interface ApiResponse {
  readonly state: { readonly messages: number };
  readonly mirror?: OriginInfo;
  readonly error?: object;
}

/** Byte text that compression cannot shorten. */
export function noise(seed: string, bytes: number): string {
  return createHash("shake128", { outputLength: bytes }).update(seed).digest().toString("latin1");
}

/** Sends a JetStream API request that must succeed. */
export async function api(
  servers: ConfiguredServers,
  client: SimulatedClient,
  subject: string,
  body: object = {},
): Promise<ApiResponse> {
  const request = client.request(`$JS.API.${subject}`, JSON.stringify(body), "", 10_000);
  const reply = await servers.finish(request);
  const response: ApiResponse = JSON.parse(reply?.body || '{"error":{}}');
  if (response.error !== undefined) {
    throw new Error(`${subject} failed: ${reply?.body}`);
  }
  return response;
}

export class HubAndEdge {
  readonly servers: ConfiguredServers = new ConfiguredServers();
  readonly atHub: SimulatedClient;
  readonly atEdge: SimulatedClient;
  /** The direction from the hub to the edge. */
  readonly down: SimulatedLine;

  /**
   * With `isRelayed`, the edge is a leaf node of a third server at its end of the line, so its own
   * link is never busy.
   */
  constructor(
    line: LineConditions,
    { remote = "", isRelayed = false }: { remote?: string; isRelayed?: boolean } = {},
  ) {
    const { servers } = this;
    const to = (index: number): string =>
      `remotes: [{ url: "nats://${ip(index)}:7422", ${remote} }]`;
    const common = (domain: string): string =>
      `http: 8222, jetstream { store_dir: "/data", domain: ${domain} }\n`;
    [this.down] = servers.simulation.network.connectSites([ip(0)], [ip(1), ip(2)], line);
    servers.start(0, `${common("hub")} leafnodes { port: 7422 }`);
    if (isRelayed) {
      servers.start(2, `leafnodes { port: 7422, ${to(0)} }`);
    }
    servers.start(1, `${common("edge")} leafnodes { ${to(isRelayed ? 2 : 0)} }`);
    this.atHub = servers.client(0);
    this.atEdge = servers.client(1);
  }

  /** Creates a stream on the hub whose subject is its name, and fills it. */
  async origin(name: string, count: number, bytes: number, config: object = {}): Promise<void> {
    await api(this.servers, this.atHub, `STREAM.CREATE.${name}`, {
      name,
      storage: "memory",
      ...config,
    });
    await this.publish(name, count, bytes);
  }

  async publish(subject: string, count: number, bytes: number): Promise<void> {
    for (let index = 0; index < count; index++) {
      this.atHub.publish(subject, noise(`${subject}${index}`, bytes));
      if (index % 100 === 99) {
        await this.servers.run(2);
      }
    }
    await this.servers.run(50);
  }

  /** Creates a stream of the same name on the edge. */
  async copy(
    name: string,
    kind: "mirror" | "source" = "mirror",
    config: object = {},
  ): Promise<void> {
    const origin = { name, external: { api: "$JS.hub.API" } };
    const from = kind === "mirror" ? { mirror: origin } : { sources: [origin] };
    await api(this.servers, this.atEdge, `STREAM.CREATE.${name}`, { name, ...from, ...config });
  }

  info(name: string): Promise<ApiResponse> {
    return api(this.servers, this.atEdge, `STREAM.INFO.${name}`);
  }

  async copied(name: string): Promise<number> {
    return (await this.info(name)).state.messages;
  }
}
