// Defines the variants of a sequence, and performs their breaks: restarts of the servers, and
// step-downs, scaling, moves and restores of a stream. No break may change what clients see.

import type { Json } from "../nats-stores/api-session.ts";
import type { Address } from "../procedures/session.ts";
import { type ClientHost, Connection, decoded, StuckError, timeoutMillis } from "./connection.ts";
import type { Feature } from "./script.ts";

/** Real or simulated servers named `s<index>`, each with its name as a tag. */
export interface Deployment {
  /** The clients' host. */
  readonly host: ClientHost;
  address(index: number): Address;
  /** Starts these servers, and waits until they are healthy. */
  start(indexes: readonly number[]): Promise<void>;
  stop(index: number, how: "gracefully" | "kill"): Promise<void>;
  /** Deletes the store of a stopped server. */
  wipe(index: number): void;
}

/**
 * "stop" and "kill" restart all servers at once. "away" kills one server until the next break, and
 * "wipe" replaces its disk. That server then becomes the leader.
 */
export type BreakKind =
  | "none"
  | "stop"
  | "kill"
  | "rolling"
  | "away"
  | "wipe"
  | "stepdown"
  | "scale"
  | "move"
  | "replace"
  | "restore";

export interface Variant {
  readonly name: string;
  readonly servers: number;
  readonly replicas: number;
  /** They are used in turn. */
  readonly breaks: readonly BreakKind[];
}

export const undisturbed: Variant = { name: "none", servers: 1, replicas: 1, breaks: ["none"] };

export const variants: readonly Variant[] = [
  { name: "stop", servers: 1, replicas: 1, breaks: ["stop"] },
  { name: "kill", servers: 1, replicas: 1, breaks: ["kill"] },
  { name: "restore", servers: 1, replicas: 1, breaks: ["restore"] },
  {
    name: "r1-move",
    servers: 3,
    replicas: 1,
    breaks: ["move", "scale", "restore", "scale", "stop"],
  },
  { name: "r3-stepdown", servers: 3, replicas: 3, breaks: ["stepdown", "stepdown", "rolling"] },
  { name: "r3-scale", servers: 3, replicas: 3, breaks: ["scale", "restore"] },
  { name: "r3-kill", servers: 3, replicas: 3, breaks: ["kill", "stop"] },
  { name: "r3-replace", servers: 4, replicas: 3, breaks: ["away", "none", "replace", "wipe"] },
];

/** The features whose state the variant's breaks do not keep. */
export function lostIn({ breaks }: Variant): readonly Feature[] {
  const has = (kind: BreakKind): boolean => breaks.includes(kind);
  return [
    ...(has("stop") || has("kill") || has("restore") ? (["memory", "inmemory"] as const) : []),
    // A backup lacks the IDs of removed messages.
    ...(has("restore") ? (["ids"] as const) : []),
  ];
}

export class Breaks implements Disposable {
  readonly connection: Connection;
  readonly #deployment: Deployment;
  readonly #variant: Variant;
  readonly #all: readonly number[];
  #count = 0;
  #kind: BreakKind = "none";
  #away: number | null = null;
  /** The server that has just caught up, and whose replicas are tested by leading. */
  #returned: number | null = null;

  constructor(deployment: Deployment, variant: Variant) {
    this.connection = new Connection(deployment.host);
    this.#deployment = deployment;
    this.#variant = variant;
    this.#all = Array.from({ length: variant.servers }, (_, index) => index);
  }

  /** The kind of the current break. */
  get kind(): BreakKind {
    return this.#kind;
  }

  async start(): Promise<void> {
    await this.#deployment.start(this.#all);
    await this.#connect();
  }

  #connect(): Promise<void> {
    const running = this.#all.filter((one) => one !== this.#away);
    const index = running[this.#count % running.length] ?? 0;
    return this.connection.open(this.#deployment.address(index));
  }

  /** Begins the next break with the part that all streams share. */
  async disturbServers(): Promise<void> {
    const { breaks, servers } = this.#variant;
    const deployment = this.#deployment;
    const kind = breaks[this.#count++ % breaks.length] ?? "none";
    const one = this.#count % servers;
    this.#kind = kind;
    this.#returned = kind === "wipe" ? one : this.#away;
    this.#away = kind === "away" ? one : null;
    if (kind === "stop" || kind === "kill") {
      const how = kind === "stop" ? "gracefully" : "kill";
      await Promise.all(this.#all.map((index) => deployment.stop(index, how)));
      await deployment.start(this.#all);
    } else if (kind === "rolling") {
      for (const index of this.#all) {
        await deployment.stop(index, "gracefully");
        await deployment.start([index]);
      }
    } else if (kind === "away" || kind === "wipe") {
      await deployment.stop(one, "kill");
    }
    if (kind === "wipe") {
      deployment.wipe(one);
    }
    if (this.#returned !== null) {
      await deployment.start([this.#returned]);
    }
    await this.#connect();
  }

  async disturbStream(name: string): Promise<void> {
    const { connection } = this;
    const kind = this.#kind;
    const { config, cluster } = await this.#placed(name);
    const followers: readonly string[] = cluster?.replicas?.map((one: Json) => one.name) ?? [];
    const update = (changes: object): Promise<Json> =>
      connection.required(`STREAM.UPDATE.${name}`, { ...config, ...changes });
    if (kind === "stepdown") {
      await this.#transfer(name, followers[this.#count % followers.length] ?? "");
    } else if (followers.includes(`s${this.#returned}`)) {
      await this.#transfer(name, `s${this.#returned}`);
    } else if (kind === "scale" && !config.sealed) {
      await update({ num_replicas: config.num_replicas === 1 ? 3 : 1, placement: null });
      await this.#placed(name);
    } else if (kind === "move" && !config.sealed) {
      const target = `s${(Number(cluster.leader.slice(1)) + 1) % this.#all.length}`;
      await update({ placement: { tags: [target] } });
      await this.#placed(name, ({ leader }) => leader === target);
    } else if (kind === "replace") {
      await connection.required(`STREAM.PEER.REMOVE.${name}`, { peer: cluster.leader });
      await this.#placed(name, ({ leader, replicas }) =>
        [leader, ...replicas.map((one: Json) => one.name)].every((one) => one !== cluster.leader),
      );
    } else if (kind === "restore") {
      await this.#restore(name);
      await this.#placed(name);
    }
  }

  /**
   * A file stream with one replica left leaves its Raft group a moment after the break, which
   * restarts its consumers.
   */
  async untilDemoted(name: string): Promise<void> {
    await this.connection.required(
      `STREAM.INFO.${name}`,
      null,
      ({ config, cluster }) =>
        config.num_replicas > 1 || config.storage === "memory" || !cluster?.raft_group,
    );
  }

  /** Waits until the stream has a leader and all its replicas are current. */
  #placed(name: string, fits: (cluster: Json) => boolean = (): boolean => true): Promise<Json> {
    const isReady = (one: Json): boolean => one.current || one.name === `s${this.#away}`;
    return this.connection.required(`STREAM.INFO.${name}`, null, ({ config, cluster }) => {
      const replicas = cluster?.replicas ?? [];
      const isComplete = replicas.length === config.num_replicas - 1 && replicas.every(isReady);
      return this.#all.length === 1 || (!!cluster?.leader && isComplete && fits(cluster));
    });
  }

  #transfer(name: string, preferred: string): Promise<void> {
    return this.connection.until(`${preferred} leads ${name}`, async () => {
      const { cluster } = await this.#placed(name);
      if (cluster.leader !== preferred) {
        const request = { placement: { preferred } };
        await this.connection.api(`STREAM.LEADER.STEPDOWN.${name}`, request, 5000);
      }
      return cluster.leader === preferred;
    });
  }

  /** Replaces the stream with its backup. */
  async #restore(name: string): Promise<void> {
    const { connection } = this;
    const { client } = connection;
    const succeeded = (reply: Json): Json => {
      if (reply.error !== undefined) {
        throw new StuckError(`the backup cannot be restored: ${JSON.stringify(reply.error)}`);
      }
      return reply;
    };
    const inbox = connection.newInbox();
    const chunks: string[] = [];
    using _subscription = client.subscribe(inbox, ({ body, reply }) => {
      chunks.push(body);
      if (reply !== "") {
        client.publish(reply, "");
      }
    });
    const backup = await connection.api(`STREAM.SNAPSHOT.${name}`, { deliver_subject: inbox });
    const { config, state } = succeeded(backup);
    await connection.until("the backup is complete", () => chunks.at(-1) === "");
    succeeded(await connection.api(`STREAM.DELETE.${name}`));
    const restore = succeeded(await connection.api(`STREAM.RESTORE.${name}`, { config, state }));
    for (const chunk of chunks) {
      const reply = await client.request(restore.deliver_subject, chunk, "", timeoutMillis);
      if (chunk === "" || reply?.body !== "") {
        succeeded(decoded(reply));
      }
    }
  }

  [Symbol.dispose](): void {
    this.connection[Symbol.dispose]();
  }
}
