// Injects exceptions into one stream. Only that stream halts, it keeps its data, and a restart or a
// deletion ends the halt.

import { afterEach, describe, expect, mock, spyOn, test } from "bun:test";
import { AssertionError } from "../../../../src/base/assert.ts";
import { haltReason } from "../../../../src/base/input-guard.ts";
import { Fields } from "../../../../src/formats/json-fields.ts";
import { StreamHost } from "../../../../src/jetstream/assets/stream-host.ts";
import { AckHandler } from "../../../../src/jetstream/consumer/ack/ack-handler.ts";
import { Consumer } from "../../../../src/jetstream/consumer/consumer.ts";
import { OwnedCore } from "../../../../src/jetstream/consumer/consumer-core.ts";
import { PullReceiver } from "../../../../src/jetstream/consumer/receive/pull-receiver.ts";
import { ConsumerReplica } from "../../../../src/jetstream/replica/consumer-replica.ts";
import { StreamReplica } from "../../../../src/jetstream/replica/stream-replica.ts";
import { FilterGroups } from "../../../../src/jetstream/stream/filter-groups.ts";
import { Ingest } from "../../../../src/jetstream/stream/publish/ingest.ts";
import { checkHealth } from "../../../../src/monitor/diagnosis/server-checks.ts";
import { noBytes } from "../../../../src/raft/entry.ts";
import { ReplicaGroup } from "../../../../src/replication/replica-group.ts";
import { SegmentedLog } from "../../../../src/storage/log/segmented-log.ts";
import { WalWriter } from "../../../../src/storage/wal/wal-writer.ts";
import { expectAssertions } from "../../host/keeping-log.ts";
import { healthOf, untilHealthy } from "../support/server-health.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

afterEach(() => {
  mock.restore();
});

/** Makes a method throw whenever `isMeant` accepts the object and the arguments. */
function inject<Target extends object, Arguments extends unknown[]>(
  prototype: Target,
  method: keyof Target,
  isMeant: (target: Target, ...all: Arguments) => boolean,
): void {
  const original = prototype[method] as (...all: unknown[]) => unknown;
  const spy = spyOn(prototype as Record<string, typeof original>, method as string);
  spy.mockImplementation(function (this: Target, ...all: unknown[]) {
    if (isMeant(this, ...(all as Arguments))) {
      throw new AssertionError("injected failure");
    }
    return original.apply(this, all);
  });
}

function failToStore(): void {
  inject(
    FilterGroups.prototype,
    "stored",
    (_, { text }: { text: string }) => text === "BAD.poison",
  );
}

class Stage {
  readonly cluster = new StreamCluster(5, []);
  readonly servers: number;
  /** The text that the log must show for the halt. */
  cause = "injected failure";
  readonly #config: object;

  constructor(servers: number, config: object) {
    this.servers = servers;
    this.#config = config;
  }

  async restart(): Promise<void> {
    const { cluster } = this;
    await Promise.all(cluster.alive.map((at) => cluster.stop(at)));
    for (let at = 0; at < this.servers; at++) {
      cluster.start(at, this.servers === 1 ? { cluster: null } : {});
      cluster.administrator(at);
    }
    await cluster.pause(5000);
  }

  /** Retries until the response contains the text. */
  expectReply(subject: string, body: object | string, text: string): Promise<string> {
    return this.cluster.ask(0, subject, body, (one) => (one.body.includes(text) ? one.body : null));
  }

  async create(name: string): Promise<void> {
    const metadata = { "midge.protected": "true" };
    const config = { name, subjects: [`${name}.*`], metadata, ...this.#config };
    await this.expectReply(`$JS.API.STREAM.CREATE.${name}`, config, '"config"');
    const consumer = { stream_name: name, config: { durable_name: name, ack_policy: "explicit" } };
    await this.expectReply(`$JS.API.CONSUMER.CREATE.${name}.${name}`, consumer, '"config"');
    await this.expectReply(`${name}.kept`, "x", '"seq":1}');
  }

  /** Also checks that the other stream works, and that streams can be created. */
  async expectHalted(other: string, health: string = haltReason): Promise<void> {
    const { cluster } = this;
    await cluster.pause(3000);
    const all = await Promise.all(cluster.alive.map((at) => healthOf(cluster, at)));
    expect(all.join()).toContain(health);
    expect(cluster.alive.flatMap((at) => cluster.complaintsOf(at)).join()).toContain(this.cause);
    expect((await cluster.client(0).request("BAD.later", "x"))?.body ?? "").not.toMatch(
      /"seq":[1-9]/,
    );
    expect((await cluster.client(0).request("GOOD.later", "x"))?.body).toMatch(/"seq":[1-9]/);
    await this.create(other);
  }

  async expectRecovery(): Promise<void> {
    mock.restore();
    await this.restart();
    await untilHealthy(this.cluster);
    await this.expectReply("$JS.API.STREAM.MSG.GET.BAD", { seq: 1 }, '"subject":"BAD.kept"');
    await this.expectReply("$JS.API.CONSUMER.INFO.BAD.BAD", "", '"config"');
    expect(await this.expectReply("BAD.later", "x", '"seq"')).not.toContain("error");
  }

  async expectDeletion(): Promise<void> {
    await this.expectReply("$JS.API.STREAM.DELETE.BAD", "", "midge.protected");
    const update = JSON.stringify({ name: "BAD", metadata: { "midge.protected": "" } });
    const reply = await this.cluster
      .client(0)
      .request("$JS.API.STREAM.UPDATE.BAD", update, "", 5000);
    expect(reply?.body).toContain('"midge.protected":""');
    await this.expectReply("$JS.API.STREAM.DELETE.BAD", "", '"success":true');
    await untilHealthy(this.cluster);
    mock.restore();
    await this.create("BAD");
    await untilHealthy(this.cluster);
  }
}

function play(
  servers: number,
  config: object,
  story: (stage: Stage) => Promise<void>,
): Promise<void> {
  const stage = new Stage(servers, config);
  return stage.cluster.play(async () => {
    await stage.restart();
    await stage.create("BAD");
    await stage.create("GOOD");
    await story(stage);
  });
}

describe.each(["expectRecovery", "expectDeletion"] as const)("ending with %s", (end) => {
  test.each([1, 3])(
    "a publish that cannot be applied is rejected, on %d servers without replicas",
    (servers) =>
      play(servers, {}, async (stage) => {
        failToStore();
        expect((await stage.cluster.client(0).request("BAD.poison", "x"))?.body).toContain(
          haltReason,
        );
        await stage.expectHalted("OTHER");
        await stage[end]();
      }),
  );

  test("an entry that cannot be applied halts all replicas of its stream, also after a restart", () =>
    play(3, { num_replicas: 3 }, async (stage) => {
      failToStore();
      stage.cluster.client(0).publish("BAD.poison", "x");
      await stage.expectHalted("OTHER");
      await stage.restart();
      await stage.expectHalted("ANOTHER");
      const replies: string[] = [];
      const client = stage.cluster.client(0);
      client.subscribe("replies", ({ body }) => replies.push(JSON.parse(body).error.description));
      for (const request of ["STREAM.INFO.BAD", "STREAM.PURGE.BAD", "CONSUMER.INFO.BAD.BAD"]) {
        client.publish(`$JS.API.${request}`, "", "replies");
      }
      await stage.cluster.pause(4900);
      expect(replies).toEqual(Array(3).fill(`stream is offline: ${haltReason}`));
      await stage[end]();
    }));

  test("a consumer's entry that cannot be applied halts its stream", () =>
    play(3, { num_replicas: 3 }, async (stage) => {
      inject(ConsumerReplica.prototype, "apply", ({ config }) => config?.durable === "BAD");
      await stage.cluster.client(0).request("$JS.API.CONSUMER.MSG.NEXT.BAD.BAD", "1");
      await stage.expectHalted("OTHER");
      await stage[end]();
    }));

  test("a replica whose consumers cannot be restored halts at startup", () =>
    play(3, { num_replicas: 3 }, async (stage) => {
      // The replicas save their progress once their log is long enough and idle.
      await stage.expectReply("BAD.large", "x".repeat(20_000), '"seq":2}');
      await stage.cluster.pause(15_000);
      inject(StreamReplica.prototype, "take", ({ stream }) => stream.name === "BAD");
      await stage.restart();
      await stage.expectHalted("OTHER");
      await stage[end]();
    }));

  test.each([1, 3])("a stream with %d replicas that cannot be opened is not served", (servers) =>
    play(servers, { num_replicas: servers }, async (stage) => {
      inject(
        StreamHost.prototype,
        "openPrepared",
        (_, { config }: { config: { name: string } }) => config.name === "BAD",
      );
      await stage.restart();
      await stage.expectHalted("OTHER", "'$G > BAD'");
      await stage[end]();
    }),
  );

  test.each([1, 3])("a stream with %d replicas that cannot be started halts", (servers) =>
    play(servers, { num_replicas: servers }, async (stage) => {
      inject(
        Ingest.prototype,
        "listenTo",
        (_, _client: unknown, subjects: string[] | null) => subjects?.includes("BAD.*") === true,
      );
      await stage.restart();
      await stage.expectHalted("OTHER");
      await stage[end]();
    }),
  );
});

test.each<[string, number, object, string]>([
  ["a pull request", 1, PullReceiver.prototype, "take"],
  ["an acknowledgement", 1, AckHandler.prototype, "acknowledge"],
  ["a consumer's end of turn", 1, AckHandler.prototype, "settle"],
  ["the ack wait timer", 1, OwnedCore.prototype, "redeliver"],
  ["the ack wait timer", 3, OwnedCore.prototype, "redeliver"],
])("an exception in %s halts the stream, with %d replicas", (_, servers, prototype, method) =>
  play(servers, { num_replicas: servers }, async (stage) => {
    const client = stage.cluster.client(0);
    let calls = 0;
    inject(prototype, method as never, () => ++calls === 1);
    await client.request("$JS.API.CONSUMER.MSG.NEXT.BAD.BAD", "1");
    client.publish("$JS.ACK.BAD.BAD.1.9.9.1.0", "+ACK", "inbox");
    await stage.cluster.pause(31_000);
    const { cluster } = stage;
    const all = await Promise.all(cluster.alive.map((at) => healthOf(cluster, at)));
    expect(all.join()).toContain(haltReason);
    // The other replicas elect a leader and continue.
    await stage.expectReply("BAD.later", "x", servers === 1 ? haltReason : '"seq":2}');
    await stage.expectReply("GOOD.later", "x", '"seq":2}');
    await stage.expectRecovery();
  }),
);

describe("a broken invariant", () => {
  test.each([1, 3])("of a log halts its stream at the next write, with %d replicas", (servers) =>
    play(servers, { num_replicas: servers }, async (stage) => {
      using _ = expectAssertions();
      stage.cause = "a batch does not follow the previous one";
      inject(SegmentedLog.prototype, "append", (log) => {
        log.active.end -= log.directory.includes("/BAD/") ? 1 : 0;
        return false;
      });
      const reply = await stage.cluster.client(0).request("BAD.poison", "x");
      // A replicated stream acknowledges what its journals have.
      expect(reply?.body).toContain(servers === 1 ? haltReason : '"seq":2}');
      await stage.expectHalted("OTHER");
      await stage.expectRecovery();
    }),
  );

  test.each<[string, (group: ReplicaGroup) => unknown]>([
    ["index is beyond the log", ({ log, committed }) => log.cut(committed)],
    [
      "entries do not continue the stored log",
      ({ log, term }) => log.append({ index: log.lastIndex + 1, term, kind: 1, bytes: noBytes }),
    ],
  ])("of Raft halts that replica alone: %s", (cause, harm) =>
    play(3, { num_replicas: 3 }, async (stage) => {
      using _ = expectAssertions();
      const { cluster } = stage;
      const appending = spyOn(ReplicaGroup.prototype, "append");
      await stage.expectReply("BAD.next", "x", '"seq":2}');
      const leader = appending.mock.contexts[0] as ReplicaGroup;
      harm(leader);
      leader.wantFlush();
      await cluster.pause(10);
      await stage.expectReply("BAD.next", "x", '{"stream":"BAD","seq":');
      const halted = cluster.alive.filter((at) => cluster.complaintsOf(at).join().includes(cause));
      expect([halted.length, leader.error]).toEqual([1, haltReason]);
      await stage.expectReply("GOOD.next", "x", '"seq":2}');
      await stage.expectRecovery();
    }),
  );

  test("of the shared journal stops the replicas until the journal is open again", () =>
    play(3, { num_replicas: 3 }, async (stage) => {
      using _ = expectAssertions();
      const { cluster } = stage;
      const { append } = WalWriter.prototype;
      spyOn(WalWriter.prototype, "append").mockImplementationOnce(function (
        this: WalWriter,
        file,
        parts,
      ) {
        file.end = 0;
        append.call(this, file, parts);
      });
      cluster.client(0).publish("BAD.next", "x");
      await cluster.pause(100);
      expect(cluster.alive.flatMap((at) => cluster.complaintsOf(at)).join()).toContain(
        "the journal was halted by an internal error: AssertionError: a batch would overwrite",
      );
      await untilHealthy(cluster);
      await stage.expectReply("BAD.next", "x", '{"stream":"BAD","seq":');
      await stage.expectReply("GOOD.next", "x", '"seq":2}');
    }));
});

test("a replica that works reports why the others are halted", () =>
  play(3, { num_replicas: 3 }, async (stage) => {
    const { cluster } = stage;
    await cluster.stop(0);
    failToStore();
    await cluster.pause(1000);
    cluster.client(1).publish("BAD.poison", "x");
    await cluster.pause(3000);
    cluster.start(0);
    await cluster.pause(3000);
    for (const api of ["STREAM.INFO.BAD", "STREAM.PURGE.BAD"]) {
      const reply = await cluster.client(0).request(`$JS.API.${api}`, "", "", 4900);
      expect(reply?.body).toContain(`stream is offline: ${haltReason}`);
    }
  }));

test("a halted stream's error arrives in time while one of its servers is down", () =>
  play(3, { num_replicas: 3 }, async ({ cluster }) => {
    await cluster.stop(0);
    failToStore();
    await cluster.pause(1000);
    cluster.client(1).publish("BAD.poison", "x");
    await cluster.pause(3000);
    const reply = await cluster.client(1).request("$JS.API.STREAM.PURGE.BAD", "", "", 4900);
    expect(reply?.body).toContain(`stream is offline: ${haltReason}`);
  }));

test("a memory stream halts like a file stream", () =>
  play(1, { storage: "memory" }, async (stage) => {
    failToStore();
    expect((await stage.cluster.client(0).request("BAD.poison", "x"))?.body).toContain(haltReason);
    await stage.expectHalted("OTHER");
    await stage.expectDeletion();
  }));

test("a consumer that fails on a new message can be deleted while its unreplicated stream is halted", () =>
  play(1, {}, async (stage) => {
    const client = stage.cluster.client(0);
    inject(Consumer.prototype, "onStored", ({ name }) => name === "BAD");
    client.subscribe("inbox", () => undefined);
    client.publish("$JS.API.CONSUMER.MSG.NEXT.BAD.BAD", "5", "inbox");
    await stage.cluster.pause(100);
    client.publish("BAD.more", "x");
    await stage.expectHalted("OTHER");
    await stage.expectReply("$JS.API.CONSUMER.DELETE.BAD.BAD", "", '"success":true');
    await stage.restart();
    await untilHealthy(stage.cluster);
    await stage.expectReply("BAD.later", "x", '"seq":3}');
  }));

test("doctor tells the operator what to do about a halted stream", () => {
  const error = `JetStream stream 'A > S' write error: ${haltReason}`;
  const [finding] = checkHealth(new Fields({ error }));
  expect(finding?.advice).toContain("delete the stream");
});
