// Tests the largest and smallest 64-bit numbers in every numeric setting, request field, header and
// JetStream limit. A number is either rejected or reported as it was given, also after a restart,
// and no server is harmed by it.

import { describe, expect, test } from "bun:test";
import {
  emptyAccount,
  type Options,
  unlimitedJetStream,
} from "../../../../src/config/options/options.ts";
import type { SimulatedClient } from "../../host/simulated-client.ts";
import { untilHealthy } from "../support/server-health.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

const maxInt64 = 2n ** 63n - 1n;
const extremes = [
  2n ** 52n + 9n,
  2n ** 53n - 1n,
  2n ** 53n + 1n,
  maxInt64,
  2n ** 64n - 1n,
  -maxInt64 - 1n,
];

/** In these templates, `#` stands for the number. */
const each = (names: string): string[] => names.split(" ").map((name) => `"${name}":#`);

const streamSettings = [
  ...each(
    "max_consumers max_msgs max_bytes max_age max_msgs_per_subject max_msg_size num_replicas duplicate_window first_seq",
  ),
  '"allow_msg_ttl":true,"subject_delete_marker_ttl":#',
  '"consumer_limits":{"inactive_threshold":#,"max_ack_pending":#}',
  '"sources":[{"name":"ORIGIN","opt_start_seq":#}]',
];

const consumerSettings = [
  ...each(
    "ack_wait max_deliver max_waiting max_ack_pending max_batch max_expires max_bytes inactive_threshold num_replicas",
  ),
  '"deliver_policy":"by_start_sequence","opt_start_seq":#',
  '"backoff":[#]',
  '"deliver_subject":"pushed","rate_limit_bps":#',
  '"deliver_subject":"pushed","idle_heartbeat":#',
  '"priority_groups":["g"],"priority_policy":"pinned_client","priority_timeout":#',
];

const requestFields: Readonly<Record<string, readonly string[]>> = {
  "STREAM.LIST": each("offset"),
  "STREAM.NAMES": each("offset"),
  "STREAM.INFO.S": ['"subjects_filter":">","offset":#'],
  "CONSUMER.LIST.S": each("offset"),
  "STREAM.MSG.GET.S": each("seq batch up_to_seq"),
  "DIRECT.GET.S": [
    '"seq":#',
    '"seq":1,"batch":#,"max_bytes":#',
    '"multi_last":[">"],"up_to_seq":#',
  ],
  "CONSUMER.MSG.NEXT.S.C": each(
    "expires batch max_bytes idle_heartbeat min_pending min_ack_pending priority",
  ),
  "STREAM.SNAPSHOT.S": ['"deliver_subject":"nowhere","chunk_size":#,"window_size":#'],
  "CONSUMER.RESET.S.RESET": each("seq"),
  "STREAM.MSG.DELETE.S": each("seq"),
  "STREAM.PURGE.S": each("keep seq"),
};

const headerNames = [
  "Nats-Expected-Last-Sequence",
  "Nats-Expected-Last-Subject-Sequence",
  "Nats-TTL",
  "Nats-Required-Api-Level",
];

function filled(templates: readonly string[]): (readonly [string, bigint])[] {
  return templates.flatMap((template) =>
    extremes.map((value) => [template.replaceAll("#", `${value}`), value] as const),
  );
}

/**
 * Servers and an account whose JetStream limits all have the largest value, as the configuration
 * parser returns it.
 */
class Stage {
  readonly cluster: StreamCluster;
  readonly client: SimulatedClient;
  readonly replicas: number;

  constructor(replicas: number) {
    const max = Number(maxInt64);
    this.replicas = replicas;
    this.cluster = new StreamCluster(3, [], { maxStore: max, maxMemory: max });
    this.client = this.cluster.user(0, "u");
  }

  async restart(): Promise<void> {
    const { cluster } = this;
    const max = Number(maxInt64);
    const limits = {
      maxStore: max,
      maxMemory: max,
      maxStreams: max,
      maxConsumers: max,
      storeMaxStreamBytes: max,
    };
    const user = {
      name: "u",
      password: "u",
      nkey: null,
      permissions: null,
      allowedConnectionTypes: [],
    };
    const account = {
      ...emptyAccount("A"),
      jetStream: { ...unlimitedJetStream, ...limits },
      users: [user],
    };
    await Promise.all(cluster.alive.map((at) => cluster.stop(at)));
    const alone: Partial<Options> = this.replicas === 1 ? { cluster: null } : {};
    for (let at = 0; at < this.replicas; at++) {
      cluster.start(at, { accounts: [...cluster.options(at).accounts, account], ...alone });
    }
    await this.expectHealthy();
  }

  async expectHealthy(): Promise<void> {
    await untilHealthy(this.cluster);
    expect(await this.api("INFO")).toContain(`"max_storage":${maxInt64},`);
  }

  /** Returns the response, after checking that a client can parse its numbers. */
  async api(subject: string, fields = ""): Promise<string> {
    const body = fields === "" ? "" : `{${fields}}`;
    const reply = await this.cluster.ask(
      this.client,
      `$JS.API.${subject}`,
      body,
      (one) => one.body || null,
    );
    for (const [, name = "", digits = ""] of reply.matchAll(/"(\w+)":(-?\d[\d.e+]*)/g)) {
      const max = /seq|rate_limit/.test(name) ? 2n ** 64n - 1n : maxInt64;
      const min = /seq|reserved|^num_[paw]/.test(name) ? 0n : -maxInt64 - 1n;
      expect([name, BigInt(digits) >= min && BigInt(digits) <= max]).toEqual([name, true]);
    }
    return reply;
  }

  createStream(name: string, more: string): Promise<string> {
    const fields = `"name":"${name}","subjects":["${name}"],"num_replicas":${this.replicas},${more}`;
    return this.api(`STREAM.CREATE.${name}`, fields);
  }

  createConsumer(stream: string, name: string, more = '"max_deliver":9'): Promise<string> {
    const config = `"durable_name":"${name}","ack_policy":"explicit",${more}`;
    return this.api(
      `CONSUMER.CREATE.${stream}.${name}`,
      `"stream_name":"${stream}","config":{${config}}`,
    );
  }

  /** Fetches one message, if the consumer delivers one, and replies to it. */
  async consume(stream: string, name: string, verb: string): Promise<void> {
    const subject = `$JS.API.CONSUMER.MSG.NEXT.${stream}.${name}`;
    const reply = (await this.client.request(subject, '{"batch":1,"no_wait":true}'))?.reply ?? "";
    if (reply !== "") {
      await this.client.request(reply, verb);
    }
  }
}

function play(replicas: number, story: (stage: Stage) => Promise<void>): Promise<void> {
  const stage = new Stage(replicas);
  return stage.cluster.play(async () => {
    await stage.restart();
    await story(stage);
  });
}

/** The configuration and the positions in an info response. */
function lasting(info: string): string[] {
  return [
    ...(/"config":\{.*?\},"(?:created|delivered)"/.exec(info) ?? []),
    ...(info.match(/"(?:first|last|stream)_seq":\d+/g) ?? []),
  ];
}

async function expectSameAfterRestart(stage: Stage, subjects: readonly string[]): Promise<void> {
  const read = async (): Promise<string[][]> => {
    const infos: string[][] = [];
    for (const subject of subjects) {
      const info = await stage.api(subject);
      expect(info).toContain('"config":{');
      infos.push([subject, ...lasting(info)]);
    }
    return infos;
  };
  await stage.cluster.pause(1500);
  await stage.expectHealthy();
  const before = await read();
  await stage.restart();
  expect(await read()).toEqual(before);
}

/** A negative setting may be replaced by the value that means "no limit". */
function isAccepted(reply: string, setting: string, value: bigint): boolean {
  if (!reply.includes('"config":{')) {
    expect(reply).not.toContain("unexpected error");
    return false;
  }
  if (value > 0n) {
    expect(reply).toContain(setting.replace(/^.*[,{]/, "").replace(/[}\]]+$/, ""));
  }
  return true;
}

describe.each([1, 3])("with %d servers", (replicas) => {
  test("an extreme stream setting is rejected, or kept exactly", () =>
    play(replicas, async (stage) => {
      const infos: string[] = [];
      for (const [at, [setting, value]] of filled(streamSettings).entries()) {
        const name = `S${at}`;
        if (isAccepted(await stage.createStream(name, setting), setting, value)) {
          const hasConsumer = (await stage.createConsumer(name, "C")).includes('"config":{');
          for (const verb of ["+ACK", `-NAK {"delay":${value}}`]) {
            await stage.client.request(name, "x");
            await stage.consume(name, "C", verb);
          }
          infos.push(`STREAM.INFO.${name}`, ...(hasConsumer ? [`CONSUMER.INFO.${name}.C`] : []));
        }
      }
      expect(infos.length).toBeGreaterThan(60);
      await expectSameAfterRestart(stage, infos);
    }));

  test("an extreme consumer setting is rejected, or kept exactly", () =>
    play(replicas, async (stage) => {
      const infos: string[] = [];
      await stage.createStream("S", '"max_msgs":9');
      await stage.client.request("S", "x");
      for (const [at, [setting, value]] of filled(consumerSettings).entries()) {
        if (isAccepted(await stage.createConsumer("S", `C${at}`, setting), setting, value)) {
          await stage.consume("S", `C${at}`, "+WPI");
          infos.push(`CONSUMER.INFO.S.C${at}`);
        }
      }
      expect(infos.length).toBeGreaterThan(40);
      await expectSameAfterRestart(stage, infos);
    }));

  test("the remainder of a pause for centuries is the longest duration", () =>
    play(replicas, async (stage) => {
      await stage.createStream("S", '"max_msgs":9');
      await stage.createConsumer("S", "C");
      const longest = `"pause_remaining":${maxInt64}`;
      const until = '"pause_until":"9000-01-01T00:00:00Z"';
      expect(await stage.api("CONSUMER.PAUSE.S.C", until)).toContain(longest);
      await stage.restart();
      expect(await stage.api("CONSUMER.INFO.S.C")).toContain(longest);
      expect(await stage.api("CONSUMER.LIST.S")).toContain(longest);
    }));

  test("an extreme number in a request or a header leaves the stream working", () =>
    play(replicas, async (stage) => {
      const { client, cluster } = stage;
      await stage.createStream("S", '"allow_direct":true,"allow_msg_ttl":true');
      await stage.createConsumer("S", "C");
      await stage.createConsumer("S", "RESET");
      for (const [header] of filled(headerNames.map((name) => `${name}: #\r\n`))) {
        expect((await client.request("S", "x", header))?.body).toContain('"stream":"S"');
      }
      for (const [subject, templates] of Object.entries(requestFields)) {
        for (const [fields] of filled(templates)) {
          client.publish(`$JS.API.${subject}`, `{${fields}}`, "unread");
          await cluster.pause(20);
          expect([subject, fields, (await client.request("S", "x"))?.body]).toEqual([
            subject,
            fields,
            expect.stringMatching(/^\{"stream":"S", ?"seq":\d+\}/),
          ]);
          await stage.consume("S", "C", "+ACK");
        }
      }
      expect(cluster.alive.flatMap((at) => cluster.complaintsOf(at)).join()).not.toContain(
        "unexpected error",
      );
      await expectSameAfterRestart(stage, ["STREAM.INFO.S", "CONSUMER.INFO.S.C"]);
    }));
});

test("a replicated consumer that was reset beyond the end of its stream stays there after a restart", () =>
  play(3, async (stage) => {
    await stage.createStream("S", '"max_msgs":9');
    await stage.createConsumer("S", "C");
    expect(await stage.api("CONSUMER.RESET.S.C", '"seq":500')).toContain('"stream_seq":499');
    await expectSameAfterRestart(stage, ["CONSUMER.INFO.S.C"]);
  }));
