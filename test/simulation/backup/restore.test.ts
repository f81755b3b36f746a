// Tests the rules of `backup restore`: the sequence at which a stream continues, the checks before
// the first change, and the wait for the replicas.

import { describe, expect, setDefaultTimeout, test } from "bun:test";
import { restoreGapsKey } from "../../../src/protocol/restore-extension.ts";
import { commandResult } from "../../support/run-command.ts";
import { fill, findings, loseAll, monitorPort, tier } from "../tier/tier-operator.ts";
import { numbers, TierWorld } from "../tier/tier-world.ts";
import { BackupWorld, directory, jsonIn, spare } from "./backup-world.ts";

setDefaultTimeout(60_000);

async function putMany(world: BackupWorld, subject: string, count: number): Promise<void> {
  for (const at of numbers(1, count)) {
    await world.put(subject, `${at}`);
  }
}

async function namesOn(world: BackupWorld, at: number): Promise<readonly string[]> {
  return (await world.api("STREAM.NAMES", "", at)).streams ?? [];
}

async function mirrorFindings(world: BackupWorld): Promise<readonly string[]> {
  const { leader } = (await world.api("STREAM.INFO.M")).cluster ?? {};
  return await findings(
    world,
    world.replicas === 1 ? 0 : world.cluster.at(leader),
    "stream_origin",
  );
}

describe.each([1, 3])("a replaced stream (R%d)", (replicas) => {
  test("reuses no sequence that a point has", () =>
    BackupWorld.play(replicas, 1, async (world) => {
      await world.addStream("S");
      await world.addWorker("S");
      await world.addStream("EMPTY");
      await putMany(world, "s.a", 2);
      const { time } = await world.create();
      for (const first of [3, 7, 11]) {
        await putMany(world, "s.a", 3);
        await putMany(world, "empty.a", 1);
        await world.create();
        await world.api("STREAM.DELETE.S");
        expect(await world.done(`restore S --at ${time}`)).toContain(
          `it continues at sequence ${first + 3}, because another point has used 3 to ${first + 2}`,
        );
        // The application declares its stream again.
        await world.addStream("S");
        expect(await world.put("s.a", "new", `Nats-Expected-Last-Sequence: ${first + 2}`)).toBe(
          first + 3,
        );
        expect((await world.messages("S")).map(({ seq }) => seq)).toEqual([1, 2, first + 3]);
        expect((await world.api("CONSUMER.INFO.S.W")).num_pending).toBe(3);
      }
      await world.api("STREAM.DELETE.EMPTY");
      const { streams } = jsonIn(await world.done(`restore EMPTY --at ${time} --json`));
      expect(streams).toMatchObject([{ gap: { first: 1, last: 3 } }]);
      expect(await world.put("empty.a", "new")).toBe(4);
    }));

  test("gets no undone value from its mirror, and the doctor names the mirror", () =>
    BackupWorld.play(replicas, 1, async (world) => {
      const { cluster } = world;
      const metadata = { "midge.direct_get.allow_stale": "true" };
      const settings = { max_msgs_per_subject: 1, allow_direct: true, metadata };
      // A replica of the origin would be preferred on every server.
      await world.addStream("S", { ...settings, num_replicas: 1 });
      await world.addStream("M", { ...settings, mirror: { name: "S" }, mirror_direct: true });
      /** The streams that respond to gets for S, and their values. */
      const responses = async (): Promise<readonly string[]> => {
        await cluster.pause(8000);
        const found = new Set<string>();
        for (const at of numbers(1, 30)) {
          const reply = await cluster.client(at % replicas).request("$JS.API.DIRECT.GET.S.s.a");
          found.add(`${/Nats-Stream: (\w+)/.exec(reply?.headers ?? "")?.[1]} ${reply?.body}`);
        }
        return [...found].sort();
      };
      const restart = async (): Promise<void> => {
        for (const at of numbers(0, replicas - 1)) {
          await cluster.stop(at);
          cluster.start(at, { http: { host: "0.0.0.0", port: monitorPort } });
          await cluster.pause(4000);
        }
      };
      await restart();
      await world.put("s.b", "kept");
      for (const round of numbers(1, 2)) {
        await world.put("s.a", "good");
        const { time } = await world.create();
        await world.put("s.a", "bad");
        expect(await responses()).toEqual(["M bad", "S bad"]);
        expect(await mirrorFindings(world)).toEqual([]);
        await world.create();
        await world.api("STREAM.DELETE.S");
        await world.done(`restore S --at ${time}`);
        await world.api("STREAM.UPDATE.S", { name: "S", subjects: ["s.*"], ...settings });
        const sequence = await world.put("s.c", "new");
        if (round === 2) {
          await cluster.pause(8000);
          await restart();
        }
        expect(await responses()).toEqual(["S good"]);
        expect((await world.messages("M")).at(-1)?.seq).toBe(sequence);
        expect(await mirrorFindings(world)).toEqual([
          "warning stream_origin: the mirror has 1 message that a restore of its origin stream S has undone, so it serves no direct gets for the origin",
        ]);
      }
      const { config } = await world.api("STREAM.INFO.S");
      expect(config.metadata[restoreGapsKey]).toBe("3-3 6-6");
      const copy = await world.api("STREAM.CREATE.T", { ...config, name: "T", subjects: ["t"] });
      expect(copy.config.metadata).not.toContainKey(restoreGapsKey);
    }));
});

test("mirrors, copies and the streams of MQTT are not advanced", () =>
  BackupWorld.play(1, 1, async (world) => {
    await world.addStream("S");
    await world.addStream("M", { mirror: { name: "S" } });
    await world.addStream("$MQTT_log", { subjects: ["log"] });
    const times: string[] = [];
    for (const _ of [1, 2]) {
      await putMany(world, "s.a", 2);
      await putMany(world, "log", 2);
      await world.cluster.pause(1000);
      times.push((await world.create()).time);
    }
    const text = await world.done(`restore --at ${times[0]}`, spare);
    expect(text.match(/\S+(?=: 2 messages, 0 consumers;)/g)).toEqual(["S"]);
    await world.done(`restore S --at ${times[0]} --as COPY`, spare);
    expect((await world.api("STREAM.INFO.COPY", "", spare)).state.last_seq).toBe(2);
    expect(await world.failed("restore $MQTT_log", spare)).toContain(
      "restart the servers without their mqtt block",
    );
  }));

test("a restore of the newest point names the streams that the account had lost before it", () =>
  BackupWorld.play(1, 1, async (world) => {
    await world.addStream("A");
    await world.addStream("B");
    await world.create();
    const whole = await world.create();
    for (const name of ["A", "B"]) {
      await world.api(`STREAM.DELETE.${name}`);
    }
    // The schedule continues, while applications create streams on the empty servers.
    await world.addStream("BRIEF");
    await world.create();
    await world.api("STREAM.DELETE.BRIEF");
    await world.addStream("NEW");
    const { time } = await world.create();
    expect(await world.done("restore", spare)).toContain(
      `lacks 2 streams of an earlier point (A, B): unless they were deleted on purpose, try --at ${whole.time}`,
    );
    for (const words of ["NEW", `--at ${time}`]) {
      await world.api("STREAM.DELETE.NEW", "", spare);
      expect(await world.done(`restore ${words}`, spare)).not.toContain("warning");
    }
  }));

test("a point without its packs restores nothing, and the last whole point is named", () =>
  BackupWorld.play(1, 1, async (world) => {
    await world.addStream("A");
    await world.addStream("B");
    await world.put("a.a", "first");
    await world.put("b.a", "first");
    const whole = await world.create();
    const early = world.files();
    for (const _ of [1, 2]) {
      await world.put("b.a", "later");
      await world.create();
    }
    const manifests = [...world.files()].filter(([path]) => path.startsWith("points/"));
    world.setFiles(new Map([...early, ...manifests]));
    expect(await world.failed("restore", spare)).toContain(
      `incomplete for B: try --at ${whole.time}`,
    );
    expect(await namesOn(world, spare)).toEqual([]);
    await world.done(`restore B --at ${whole.time}`, spare);
    expect(await world.failed("restore", spare)).toMatch(/stream B: it exists.*restored A/s);
  }));

test("a stream that is damaged in every point does not stop the others", () =>
  BackupWorld.play(1, 1, async (world) => {
    await world.addStream("A");
    await world.put("a.a", "lost");
    await world.create();
    const early = world.files();
    await world.addStream("B");
    await world.put("b.a", "kept");
    await world.create();
    const kept = [...world.files()].filter(([path]) => !path.endsWith(".pack") || !early.has(path));
    world.setFiles(new Map(kept));
    expect(await world.failed("restore", spare)).toMatch(/stream A: .* is missing.*restored B/s);
  }));

test("a restore ends when every replica has the messages", () =>
  BackupWorld.play(3, 1, async (world) => {
    await world.addStream("S");
    for (const _ of numbers(1, 20)) {
      await world.put("s.a", world.noise(20_000));
    }
    await world.create();
    await world.api("STREAM.DELETE.S");
    world.cluster.delayAll(100);
    await world.done("restore");
    const stored = [0, 1, 2].map((at) =>
      [...world.cluster.machine(at).disk.files()].reduce((sum, [, { length }]) => sum + length, 0),
    );
    expect(Math.min(...stored)).toBeGreaterThan(400_000);
    const { cluster } = await world.api("STREAM.INFO.S");
    expect(cluster.replicas).toMatchObject([{ current: true }, { current: true }]);
  }));

test("a restore names a replica whose server is lost meanwhile", () =>
  BackupWorld.play(3, 1, async (world) => {
    const { cluster } = world;
    await world.addStream("S");
    await world.put("s.a", "saved");
    await world.create();
    await world.api("STREAM.DELETE.S");
    await cluster.pause(2000);
    cluster.delayAll(50);
    const restoring = world.failed("restore");
    const { promise, resolve } = Promise.withResolvers<unknown>();
    using _end = cluster.client(0).subscribe("$JS.EVENT.ADVISORY.STREAM.UPDATED.S", resolve);
    await promise;
    const leader = cluster.at((await world.api("STREAM.INFO.S")).cluster.leader);
    cluster.kill(leader === 1 ? 2 : 1);
    expect(await restoring).toMatch(/has only [12] of its 3 replicas so far: it waits for t/);
  }));

test.each(["kill", "cutOff"] as const)("a restore notices the loss of its server (%s)", (loss) =>
  BackupWorld.play(3, 1, async (world) => {
    const { cluster } = world;
    await cluster.stop(1);
    cluster.start(1, { serverTags: ["receiver"] });
    await world.addStream("S", { num_replicas: 1, placement: { tags: ["receiver"] } });
    await world.put("s.a", "saved");
    await world.create();
    await world.api("STREAM.DELETE.S");
    await cluster.pause(2000);
    cluster.delayAll(20);
    let lostMillis = 0;
    using _chunks = cluster.client(0).subscribe("$JS.SNAPSHOT.RESTORE.>", ({ body }) => {
      if (body === "" && lostMillis === 0) {
        lostMillis = cluster.simulation.time.wallMillis();
        cluster[loss](1);
      }
    });
    expect(await world.failed("restore")).toContain("has stopped responding");
    expect(cluster.simulation.time.wallMillis() - lostMillis).toBeLessThan(25_000);
  }),
);

test("a tiered stream whose bucket has newer messages is left to the tier command", async () => {
  const world = TierWorld.of(1);
  const { cluster } = world;
  const run = async (...words: readonly string[]): Promise<string> => {
    const [action = "", ...rest] = words;
    const args = ["backup", action, directory, ...rest, "-s", cluster.machine(0).address];
    const { code, text } = await commandResult(
      cluster.simulation.machine("10.0.9.9").begin(),
      args,
    );
    return `${code} ${text}`;
  };
  await cluster.play(async () => {
    await world.create();
    await fill(world, 1);
    await run("create");
    await loseAll(world);
    expect(await run("restore")).toMatch(/^0 [^\n]*\nrestored S: 10 messages/);
    await fill(world, 1);
    await loseAll(world);
    for (const words of [[], ["S"], ["--at", "0s"]]) {
      expect(await run("restore", ...words)).toMatch(
        /^1 .*up to sequence 20, and the point only up to 10: run midge tier restore S/s,
      );
    }
    expect(await tier(world, "restore S --latest")).toStartWith("0 ");
    await world.expectMessages(numbers(1, 20));
    await world.api("STREAM.DELETE.S");
    expect(await run("restore", "S", "--at", "0s")).toMatch(/^0 .*up to sequence 20.*restored S/s);
  });
});
