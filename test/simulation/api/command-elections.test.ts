// Runs the client commands while the meta leader steps down, and its successor is elected later
// than the servers queue API requests.

import { expect, test } from "bun:test";
import { utf8Text } from "../../../src/base/bytes.ts";
import { utf8Bytes } from "../../../src/base/text.ts";
import { commandResult } from "../../support/run-command.ts";
import { addressOf, type StreamCluster } from "../streams/support/stream-cluster.ts";
import { copies, fill, loseAll } from "../tier/tier-operator.ts";
import { TierWorld } from "../tier/tier-world.ts";

const operatorAddress = "10.0.9.9";
const electionMillis = 9000;

/** "before" leaves a request without a leader. "after" lets it take effect, and loses its reply. */
type Moment = "before" | "after";

class Operator {
  readonly cluster: StreamCluster;
  readonly world: TierWorld;
  /** The server to which the commands connect. */
  at = 0;
  #healed: Promise<void> | null = null;

  constructor(world: TierWorld) {
    this.cluster = world.cluster;
    this.world = world;
  }

  // biome-ignore lint/suspicious/noExplicitAny: a test reads whichever field it expects.
  async api(subject: string, body: object | string = ""): Promise<any> {
    return JSON.parse(await this.world.api(subject, body));
  }

  /** Returns the exit code and the output. */
  async run(words: string, login = ""): Promise<string> {
    const host = this.cluster.simulation.machine(operatorAddress).begin();
    const args = [...words.split(" "), "-s", `${login}${addressOf(this.at)}`];
    const { text, code } = await commandResult(host, args);
    return `${code} ${text}`;
  }

  define(definitions: object): void {
    const bytes = utf8Bytes(JSON.stringify(definitions));
    const { disk } = this.cluster.simulation.machine(operatorAddress);
    using file = disk.openFile("/streams.json", "create");
    file.write(bytes, 0, bytes.length, 0);
  }

  /** The election begins when the command first sends `request`. */
  async runInElection(words: string, request: string, moment: Moment, login = ""): Promise<string> {
    const { cluster } = this;
    const { network } = cluster.simulation;
    const leaders = [await this.#metaLeader(), await this.#streamLeader()];
    this.at = cluster.alive.find((at) => !leaders.includes(at)) ?? 0;
    // The client that requests the stepdown must be connected before the election.
    await cluster.ask(cluster.administrator(leaders[0] ?? 0), "$JS.API.INFO", "", () => true);
    this.#healed = null;
    network.onBytes = (bytes, _to, from) => {
      if (from.address === operatorAddress && utf8Text(bytes).includes(`$JS.API.${request}`)) {
        this.#healed ??= this.#elect(leaders[0] ?? 0, moment);
      }
    };
    const output = await this.run(words, login);
    expect(this.#healed).not.toBeNull();
    await this.#healed;
    return output;
  }

  async #metaLeader(): Promise<number> {
    return await this.cluster.ask(
      this.cluster.administrator(0),
      "$SYS.REQ.SERVER.PING.JSZ",
      "",
      ({ body }) => {
        const at = this.cluster.at(JSON.parse(body).data.meta_cluster.leader);
        return at < 0 ? null : at;
      },
    );
  }

  async #streamLeader(): Promise<number> {
    const { streams } = await this.api("STREAM.LIST");
    return this.cluster.at(streams?.[0]?.cluster.leader);
  }

  async #elect(leader: number, moment: Moment): Promise<void> {
    const { cluster } = this;
    const { network } = cluster.simulation;
    for (const at of cluster.alive) {
      if (moment === "before") {
        cluster.cutOff(at);
      } else if (at !== this.at) {
        network.link(addressOf(at), addressOf(this.at)).cut();
      }
    }
    await cluster.pause(moment === "before" ? 0 : 500);
    void cluster.administrator(leader).request("$JS.API.META.LEADER.STEPDOWN", "");
    await cluster.pause(electionMillis);
    network.healAll();
  }
}

function play(story: (operator: Operator) => Promise<void>): Promise<void> {
  const world = TierWorld.of(3);
  return world.cluster.play(async () => {
    await world.api("STREAM.NAMES");
    await story(new Operator(world));
  });
}

const stream = { name: "S", subjects: ["s.>"], num_replicas: 3 };

test.each([
  ["STREAM.INFO", "before"],
  ["STREAM.CREATE", "before"],
  ["STREAM.CREATE", "after"],
  ["CONSUMER.CREATE", "after"],
] as const)("apply creates a stream despite an election at %s, %s its effect", (request, moment) =>
  play(async (operator) => {
    operator.define({
      streams: [{ ...stream, retention: "interest", consumers: [{ name: "W" }] }],
    });
    expect(await operator.runInElection("apply /streams.json", request, moment)).toBe(
      "0 create stream S\ncreate consumer S > W\n2 created, 0 updated, 0 unchanged\n",
    );
    expect(await operator.run("apply /streams.json --dry-run")).toStartWith("0 ");
  }),
);

test.each(["before", "after"] as const)(
  "apply scales a stream despite an election %s the update",
  (moment) =>
    play(async (operator) => {
      await operator.api("STREAM.CREATE.S", { ...stream, num_replicas: 1 });
      operator.define({ streams: [stream] });
      expect(await operator.runInElection("apply /streams.json", "STREAM.UPDATE", moment)).toMatch(
        /^0 .*0 created, 1 updated, 0 unchanged\n$/s,
      );
      expect((await operator.api("STREAM.INFO.S")).config.num_replicas).toBe(3);
    }),
);

test.each(["STREAM.NAMES", "CONSUMER.NAMES", "CONSUMER.INFO"])(
  "definitions prints everything despite an election at %s",
  (request) =>
    play(async (operator) => {
      await operator.api("STREAM.CREATE.S", stream);
      await operator.world.api("CONSUMER.CREATE.S.W", {
        stream_name: "S",
        config: { durable_name: "W", ack_policy: "explicit" },
      });
      const expected = await operator.run("definitions");
      expect(expected).toMatch(/^0 .*"W"/s);
      expect(await operator.runInElection("definitions", request, "before")).toBe(expected);
    }),
);

test.each([
  ["STREAM.INFO", "before"],
  ["STREAM.MSG.GET", "before"],
  ["STREAM.MSG.DELETE", "before"],
  ["STREAM.MSG.DELETE", "after"],
] as const)(
  "dead-letters resends each message once despite an election at %s, %s its effect",
  (request, moment) =>
    play(async (operator) => {
      await operator.api("STREAM.CREATE.S", stream);
      const headers = "Nats-Dead-Letter-Reason: terminated\r\nNats-Dead-Letter-Subject: s.job\r\n";
      for (const body of ["a", "b"]) {
        await operator.cluster.client(0).request("s.dead", body, headers);
      }
      expect(await operator.runInElection("dead-letters resend S --all", request, moment)).toBe(
        "0 2 dead letters resent\n",
      );
      const { state } = await operator.api("STREAM.INFO.S", { subjects_filter: ">" });
      expect(state.subjects).toEqual({ "s.job": 2 });
    }),
);

test.each([
  ["PLAN", "before"],
  ["MOVE", "before"],
  ["MOVE", "after"],
] as const)("rebalance moves a replica despite an election at %s, %s its effect", (step, moment) =>
  play(async (operator) => {
    for (const name of ["A", "B", "C", "D"]) {
      await operator.api(`STREAM.CREATE.${name}`, { name });
    }
    operator.cluster.start(3);
    await operator.cluster.pause(10_000);
    const request = `SERVER.REBALANCE.${step}`;
    expect(await operator.runInElection("rebalance --apply", request, moment, "sys:sys@")).toMatch(
      /^0 .*-> four: moved\nNo replica needs to move.\n$/s,
    );
  }),
);

test.each([
  ["list", "LIST", /^0 STREAM .*\nS /],
  ["upload S", "UPLOAD", /^0 uploaded S up to sequence 10\n$/],
  ["restore S --as T --subjects t.>", "", /^0 .*restored T as copy .*, 10 messages/s],
])("tier %s outlasts an election", (words, step, expected) =>
  play(async (operator) => {
    await operator.world.create({ num_replicas: 3 });
    await fill(operator.world, 1, 3);
    const request = step === "" ? "STREAM." : `STREAM.TIER.${step}`;
    expect(await operator.runInElection(`tier ${words}`, request, "before")).toMatch(expected);
  }),
);

test("tier release outlasts an election", () =>
  play(async (operator) => {
    await operator.world.create({ num_replicas: 3 });
    await fill(operator.world, 1, 3);
    const [{ copy } = { copy: "" }] = await copies(operator.world);
    await loseAll(operator.world);
    const words = `tier release S --copy ${copy} --force`;
    expect(await operator.runInElection(words, "STREAM.TIER.RELEASE", "before")).toStartWith(
      "0 the copy is released",
    );
  }));

test("tier restore is not repeated after it may have begun", () =>
  play(async (operator) => {
    await operator.world.create({ num_replicas: 3 });
    await fill(operator.world, 1, 3);
    const words = "tier restore S --as T --subjects t.>";
    expect(await operator.runInElection(words, "STREAM.TIER.RESTORE", "after")).toMatch(
      /^1 error: .*the restore may have begun/,
    );
    await operator.cluster.pause(10_000);
    expect((await copies(operator.world)).map(({ name }) => name).sort()).toEqual(["S", "T"]);
  }));

test.each(["apply /streams.json", "definitions", "dead-letters list S", "rebalance", "tier list"])(
  "%s fails at once in a wrong domain",
  (words) =>
    play(async (operator) => {
      const { time } = operator.cluster.simulation;
      operator.define({ streams: [stream] });
      const startMillis = time.monotonicMillis();
      expect(await operator.run(`${words} --js-domain other`)).toMatch(
        /^1 .*(?:no responders|not available)/,
      );
      expect(time.monotonicMillis() - startMillis).toBeLessThan(100);
    }),
);
