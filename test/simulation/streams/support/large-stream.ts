// Sets up a large stream with filtered consumers halfway through it, and sends it every kind of
// request. The table of requests has a row for each route of the JetStream API.

import { expect } from "bun:test";
import type { Stream } from "../../../../src/jetstream/stream/stream.ts";
import type { Received } from "../../host/simulated-client.ts";
import { localReplicas } from "./replica-comparison.ts";
import { untilHealthy } from "./server-health.ts";
import { succeeded } from "./stored-files.ts";
import type { StreamCluster } from "./stream-cluster.ts";

const tenants = 20;
const batchSize = 500;

/**
 * Half of the messages have subjects of their own. Only the second and the third last are `rare`.
 */
function subjectOf(at: number, size: number): string {
  const tenant = (at >> 1) % tenants;
  if (at === 1 || at === size - 3) {
    return `s.${tenant}.${at}.${at === 1 ? "early" : "late"}`;
  }
  return at % 2 === 0 ? `s.${tenant}.hot.paid` : `s.${tenant}.${(at * 7919) % 1_000_003}.paid`;
}

export class LargeStream {
  readonly cluster: StreamCluster;
  readonly size: number;
  readonly config: Readonly<Record<string, unknown>>;
  backup: { request: object; chunks: string[] } = { request: {}, chunks: [] };

  constructor(cluster: StreamCluster, size: number, config: object) {
    this.cluster = cluster;
    this.size = size;
    this.config = { name: "S", subjects: ["s.>"], allow_direct: true, ...config };
  }

  get #isTiered(): boolean {
    return "metadata" in this.config;
  }

  get leader(): Stream | undefined {
    const { cluster } = this;
    const leads = (at: number): boolean =>
      cluster.server(at)?.jetStream.engine?.context.cluster?.status.leads("$G", "S") ?? true;
    return [...localReplicas(cluster, "S")].find(([at]) => leads(at))?.[1];
  }

  /**
   * `gap` sequences are skipped before each batch, as if their messages had been replaced long ago.
   */
  async fill(gap = 0): Promise<void> {
    const { cluster, size } = this;
    await untilHealthy(cluster);
    await this.api("STREAM.CREATE.S", this.config);
    for (let first = 0; first < size; first += batchSize) {
      const subjects = Array.from({ length: batchSize }, (_, at) => subjectOf(first + at, size));
      const skipped = (first / batchSize + 1) * gap;
      this.leader?.skipTo(first + skipped + 1);
      cluster.client(0).publishAll(subjects, "x".repeat(128));
      await this.#until("STREAM.INFO.S", `"last_seq":${first + skipped + batchSize},`);
      // An object then contains a few batches, and so is much smaller than the stream.
      await cluster.pause(this.#isTiered ? 250 : 0);
    }
    if (this.#isTiered) {
      await cluster.pause(10_000);
      for (const { store } of localReplicas(cluster, "S").values()) {
        expect(store.tier?.firstLocalSequence).toBeGreaterThan(size * 0.9);
      }
    }
  }

  async addConsumers(): Promise<void> {
    for (let tenant = 0; tenant < tenants; tenant++) {
      const start = { deliver_policy: "by_start_sequence", opt_start_seq: this.size / 2 + 1 };
      await this.consumer(`T${tenant}`, { filter_subject: `s.${tenant}.>`, ...start });
    }
  }

  /** Checks the exact number of pending messages of the consumers that `addConsumers` made. */
  async checkConsumers(): Promise<void> {
    const { consumers } = await this.api("CONSUMER.LIST.S");
    const pending = (consumers as readonly { name: string; num_pending: number }[])
      .filter(({ name }) => name.startsWith("T"))
      .map(({ num_pending: count }) => count);
    expect(pending).toEqual(Array.from({ length: tenants }, () => this.size / 2 / tenants));
  }

  /** Retries until the request succeeds. */
  async api(subject: string, body: object | string = ""): Promise<Record<string, unknown>> {
    return JSON.parse(await this.cluster.ask(0, `$JS.API.${subject}`, body, succeeded));
  }

  async system(subject: string, body: object | string = ""): Promise<Record<string, unknown>> {
    const { cluster } = this;
    return JSON.parse(
      await cluster.ask(cluster.administrator(0), `$JS.API.${subject}`, body, succeeded),
    );
  }

  /** For a request that this cluster has to reject. */
  async rejected(subject: string, body: object | string = "", isSystem = false): Promise<void> {
    const { cluster } = this;
    const isError = ({ body: reply }: Received): true | null => reply.includes('"error"') || null;
    await cluster.ask(isSystem ? cluster.administrator(0) : 0, `$JS.API.${subject}`, body, isError);
  }

  consumer(name: string, config: object, route = "CREATE"): Promise<Record<string, unknown>> {
    const whole = { durable_name: name, ack_policy: "explicit", ...config };
    return this.api(`CONSUMER.${route}.S.${name}`, { stream_name: "S", config: whole });
  }

  /** Returns the subjects of the next messages. */
  async fetch(name: string, batch: number): Promise<string[]> {
    const subjects: string[] = [];
    const take = ({ subject }: Received): boolean => subjects.push(subject) === batch;
    await this.cluster.client(0).pull(`$JS.API.CONSUMER.MSG.NEXT.S.${name}`, `${batch}`, take);
    return subjects;
  }

  /** Returns the sequences in the responses to a direct get. */
  async direct(request: object): Promise<number[]> {
    const isMany = "batch" in request || "multi_last" in request;
    const isLast = ({ body }: Received): boolean => !isMany || body === "";
    const client = this.cluster.client(0);
    const all = await client.requestMany("$JS.API.DIRECT.GET.S", JSON.stringify(request), isLast);
    return (all ?? []).flatMap(({ headers }) =>
      [...headers.matchAll(/\nNats-Sequence: (\d+)/g)].map((found) => Number(found[1])),
    );
  }

  /**
   * The names of the stream's servers other than the first, which the clients use, and of a server
   * without a replica.
   */
  async peers(): Promise<{ used: string; free: string }> {
    const info = await this.#until("STREAM.INFO.S", '"leader"');
    const { leader, replicas } = JSON.parse(info).cluster;
    const all = [leader, ...replicas.map(({ name }: { name: string }) => name)];
    const names = this.cluster.alive.map((at) => this.cluster.options(at).serverName);
    return {
      used: names.findLast((name) => all.includes(name)) ?? "",
      free: names.find((name) => !all.includes(name)) ?? "",
    };
  }

  /** Waits until the stream has three replicas that are all up to date. */
  async settled(): Promise<void> {
    await this.cluster.pause(1000);
    await this.cluster.ask(0, "$JS.API.STREAM.INFO.S", "", ({ body }) => {
      const others: readonly { current: boolean }[] = JSON.parse(body).cluster?.replicas ?? [];
      return (others.length === 2 && others.every(({ current }) => current)) || null;
    });
  }

  #until(subject: string, text: string): Promise<string> {
    return this.cluster.ask(0, `$JS.API.${subject}`, "", ({ body }) =>
      body.includes(text) ? body : null,
    );
  }
}

type Story = (stream: LargeStream) => Promise<unknown>;

async function expectGet(stream: LargeStream, request: object, sequence: number): Promise<void> {
  expect((await stream.api("STREAM.MSG.GET.S", request))["message"]).toMatchObject({
    seq: sequence,
  });
}

async function expectPurge(stream: LargeStream, request: object, purged: number): Promise<void> {
  expect(await stream.api("STREAM.PURGE.S", request)).toMatchObject({ purged });
}

async function expectPending(stream: LargeStream, config: object, pending: number): Promise<void> {
  expect(await stream.consumer("C", config)).toMatchObject({ num_pending: pending });
  expect((await stream.fetch("C", 1)).length).toBe(1);
  await stream.api("CONSUMER.DELETE.S.C");
}

async function moving(
  stream: LargeStream,
  start: (peer: string) => Promise<unknown>,
): Promise<void> {
  await start((await stream.peers()).used);
  await stream.settled();
}

/** The requests that a stream serves itself, without a route. */
export const streamRequests: Readonly<Record<string, Story>> = {
  "DIRECT.GET": async (stream) => {
    const late = stream.size - 2;
    expect(await stream.direct({ next_by_subj: "s.*.*.late" })).toEqual([late]);
    expect(await stream.direct({ last_by_subj: "s.*.*.early" })).toEqual([2]);
    expect(await stream.direct({ next_by_subj: "s.*.*.late", batch: 5 })).toEqual([late]);
    expect((await stream.direct({ seq: 1, batch: stream.size })).length).toBe(stream.size);
    const middle = { seq: stream.size / 2 + 1, next_by_subj: "s.*.hot.*", batch: 2 };
    expect(await stream.direct(middle)).toEqual([middle.seq, middle.seq + 2]);
    expect(await stream.direct({ multi_last: ["s.*.*.early", "s.*.*.late"] })).toEqual([2, late]);
    expect(await stream.direct({ multi_last: ["s.*.hot.*"], up_to_seq: 4 })).toEqual([1, 3]);
  },
  "CONSUMER.MSG.NEXT": async (stream) => {
    await stream.consumer("R", { filter_subjects: ["s.*.*.early", "s.*.*.late"] });
    expect((await stream.fetch("R", 2)).map((subject) => subject.split(".")[3])).toEqual([
      "early",
      "late",
    ]);
  },
};

/** By route pattern, in the order in which they are sent: first those that keep the messages. */
export const routeRequests: Readonly<Record<string, Story>> = {
  INFO: (stream) => stream.api("INFO"),
  "STREAM.CREATE.*": (stream) => stream.api("STREAM.CREATE.S", stream.config),
  "STREAM.NAMES": (stream) => stream.api("STREAM.NAMES", { subject: "s.*.*.late" }),
  "STREAM.LIST": (stream) => stream.api("STREAM.LIST"),
  "STREAM.INFO.*": async (stream) => {
    const totalOf = async (filter: string): Promise<unknown> =>
      (await stream.api("STREAM.INFO.S", { subjects_filter: filter, deleted_details: true }))[
        "total"
      ];
    expect([await totalOf("s.*.*.late"), await totalOf(">")]).toEqual([
      1,
      stream.size / 2 + tenants,
    ]);
  },
  "STREAM.MSG.GET.*": async (stream) => {
    await expectGet(stream, { next_by_subj: "s.*.*.late" }, stream.size - 2);
    await expectGet(stream, { last_by_subj: "*.*.*.early" }, 2);
    await expectGet(stream, { start_time: "2000-01-01T00:00:00Z" }, 1);
  },
  "CONSUMER.CREATE.>": async (stream) => {
    const { size } = stream;
    const middle = { deliver_policy: "by_start_sequence", opt_start_seq: size / 2 + 1 };
    await expectPending(stream, { filter_subject: "s.*.*.late" }, 1);
    await expectPending(stream, { filter_subject: "s.*.hot.*", ...middle }, size / 4);
    await expectPending(stream, { filter_subject: "s.*.*.*", ...middle }, size / 2);
    await expectPending(stream, { filter_subject: "*.0.*.early", deliver_policy: "last" }, 1);
    await expectPending(stream, { filter_subject: "*.*.*.early", deliver_policy: "last" }, 1);
    const lasts = { filter_subject: "s.>", deliver_policy: "last_per_subject" };
    await expectPending(stream, lasts, size / 2 + tenants);
  },
  "CONSUMER.DURABLE.CREATE.*.*": async (stream) => {
    await stream.consumer("D", { filter_subject: "s.*.hot.*" }, "DURABLE.CREATE");
    const changed = {
      filter_subject: "s.*.*.paid",
      priority_groups: ["g"],
      priority_policy: "pinned_client",
    };
    const info = await stream.consumer("D", changed, "DURABLE.CREATE");
    expect(info).toMatchObject({ num_pending: stream.size - 2 });
  },
  "CONSUMER.NAMES.*": (stream) => stream.api("CONSUMER.NAMES.S"),
  "CONSUMER.LIST.*": (stream) => stream.checkConsumers(),
  "CONSUMER.INFO.*.*": (stream) => stream.api("CONSUMER.INFO.S.D"),
  "CONSUMER.PAUSE.*.*": (stream) => stream.api("CONSUMER.PAUSE.S.D"),
  "CONSUMER.UNPIN.*.*": (stream) => stream.api("CONSUMER.UNPIN.S.D", { group: "g" }),
  "CONSUMER.RESET.*.*": async (stream) => {
    const info = await stream.api("CONSUMER.RESET.S.D", { seq: stream.size / 2 + 1 });
    expect(info).toMatchObject({ num_pending: stream.size / 2 - 1 });
  },
  "CONSUMER.LEADER.STEPDOWN.*.*": (stream) => stream.api("CONSUMER.LEADER.STEPDOWN.S.D"),
  "STREAM.LEADER.STEPDOWN.*": async (stream) => {
    await stream.api("STREAM.LEADER.STEPDOWN.S");
    await stream.checkConsumers();
  },
  "META.LEADER.STEPDOWN": (stream) => stream.system("META.LEADER.STEPDOWN"),
  "CONSUMER.PEER.REMOVE.*.*": (stream) =>
    stream.rejected("CONSUMER.PEER.REMOVE.S.D", { peer: "x" }),
  "CONSUMER.PEER.EVACUATE.*.*": (stream) =>
    stream.rejected("CONSUMER.PEER.EVACUATE.S.D", { peer: "x" }),
  "CONSUMER.DELETE.*.*": (stream) => stream.api("CONSUMER.DELETE.S.D"),
  "STREAM.PEER.REMOVE.*": (stream) =>
    moving(stream, (peer) => stream.api("STREAM.PEER.REMOVE.S", { peer })),
  "STREAM.PEER.EVACUATE.*": (stream) =>
    moving(stream, (peer) => stream.api("STREAM.PEER.EVACUATE.S", { peer })),
  "ACCOUNT.STREAM.MOVE.*.*": (stream) =>
    moving(stream, (server) => stream.system("ACCOUNT.STREAM.MOVE.$G.S", { server })),
  "STREAM.CANCEL_MOVE.*": (stream) => stream.rejected("STREAM.CANCEL_MOVE.S"),
  "ACCOUNT.STREAM.CANCEL_MOVE.*.*": (stream) =>
    stream.rejected("ACCOUNT.STREAM.CANCEL_MOVE.$G.S", "", true),
  "SERVER.REBALANCE.PLAN": (stream) => stream.system("SERVER.REBALANCE.PLAN"),
  "SERVER.REBALANCE.MOVE.*.*": async (stream) => {
    const { used: from, free: to } = await stream.peers();
    await stream.system("SERVER.REBALANCE.MOVE.$G.S", { from, to });
    await stream.settled();
  },
  "SERVER.REBALANCE.PROGRESS.*.*": (stream) => stream.system("SERVER.REBALANCE.PROGRESS.$G.S"),
  "SERVER.EVACUATE": (stream) =>
    moving(stream, (peer) => stream.system("SERVER.EVACUATE", { peer })),
  "SERVER.REMOVE": async (stream) =>
    stream.system("SERVER.REMOVE", { peer: (await stream.peers()).free }),
  "META.RESCUE": (stream) => stream.rejected("META.RESCUE", { quorum_needed: 9 }, true),
  "ACCOUNT.>": (stream) => stream.cluster.administrator(0).request("$JS.API.ACCOUNT.OTHER"),
  "STREAM.TIER.LIST": (stream) => stream.rejected("STREAM.TIER.LIST"),
  "STREAM.TIER.UPLOAD.*": (stream) => stream.rejected("STREAM.TIER.UPLOAD.S"),
  "STREAM.TIER.RESTORE.*": (stream) => stream.rejected("STREAM.TIER.RESTORE.OTHER"),
  "STREAM.TIER.RELEASE.*": (stream) => stream.rejected("STREAM.TIER.RELEASE.S", { copy: "x" }),
  "STREAM.SNAPSHOT.*": async (stream) => {
    const client = stream.cluster.client(0);
    const chunks: string[] = [];
    const whole = Promise.withResolvers<void>();
    using _chunks = client.subscribe("backup", ({ body, reply }) =>
      body === "" ? whole.resolve() : void (chunks.push(body) && client.publish(reply, "")),
    );
    const { config, state } = await stream.api("STREAM.SNAPSHOT.S", { deliver_subject: "backup" });
    await whole.promise;
    stream.backup = { request: { config, state }, chunks };
  },
  "STREAM.DELETE.*": (stream) => stream.api("STREAM.DELETE.S"),
  "STREAM.RESTORE.*": async (stream) => {
    const client = stream.cluster.client(0);
    const { deliver_subject: to } = await stream.api("STREAM.RESTORE.S", stream.backup.request);
    for (const chunk of [...stream.backup.chunks, ""]) {
      await client.request(String(to), chunk, "", 10_000);
    }
    await stream.settled();
    await stream.checkConsumers();
  },
  "STREAM.MSG.DELETE.*": (stream) => stream.api("STREAM.MSG.DELETE.S", { seq: 2 }),
  "STREAM.PURGE.*": async (stream) => {
    const { size } = stream;
    await expectPurge(stream, { filter: "s.*.*.late" }, 1);
    await expectPurge(stream, { filter: "s.*.*.none" }, 0);
    await expectPurge(stream, { filter: "s.1.hot.paid", keep: 1 }, size / 2 / tenants - 1);
    await expectPurge(stream, { filter: "s.2.>", keep: 5 }, size / tenants - 5);
    await stream.api("STREAM.PURGE.S", { seq: size / 4 });
  },
  "STREAM.UPDATE.*": async (stream) => {
    const limited = { ...stream.config, max_msgs_per_subject: 5 };
    await stream.api("STREAM.UPDATE.S", limited);
    const info = await stream.api("STREAM.UPDATE.S", { ...limited, max_msgs: stream.size / 8 });
    expect(info["state"]).toMatchObject({ messages: stream.size / 8 });
  },
  "ACCOUNT.PURGE.*": (stream) => stream.system("ACCOUNT.PURGE.$G"),
};
