// Streams with replicas while servers end in every way, one at a time or all at once, and while administrators change where replicas are: what was
// acknowledged is there in the end, once and in its place, and a consumer has had all of it.

import type { Received } from "../host/simulated-client.ts";
import { checkChain, type StoredMessage, writeCompared } from "./compared-writers.ts";
import { untilNothingIsLost, untilReplicasAgree } from "./replica-comparison.ts";
import { StreamCluster } from "./stream-cluster.ts";

const faults = ["kill", "power", "stop", "stepdown", "all", "cut", "damage"] as const;
const orders = ["move", "scale", "evacuate", "remove", "kill", "power", "stepdown"] as const;
const hazards = ["wipe", "full", "clock", "damage", "cut", "kill", "power"] as const;
const crossings = ["migrate", "region", "kill", "power", "stop", "stepdown"] as const;
const names = ["one", "two", "three", "four"] as const;
/** Of two clusters the first has most of the servers. */
const regions = ["east", "east", "east", "west", "west"];
const farMillis = 40;

/** What happens: servers fail, or their disks and clocks; administrators have replicas come and go, also on a fourth server; or there are two clusters, joined by gateways or as hub and leaf node. */
export type Story = "faults" | "hazards" | "orders" | "regions" | "leafnodes";
const ways = { faults, hazards, orders, regions: crossings, leafnodes: crossings } as const;

const stream = { name: "S", subjects: ["s.*"], num_replicas: 3, storage: "file" };
const success = ({ body }: Received): true | null => (body.includes('"error"') ? null : true);

export class ClusterRun {
  readonly #cluster: StreamCluster;
  readonly #acknowledged: Map<number, string> = new Map();
  readonly #consumed: Set<string> = new Set();
  /** Their acknowledgement was confirmed. */
  readonly #settled: Set<string> = new Set();
  #floor = 0;
  readonly history: string[] = [];
  readonly #story: Story;
  #isOver = false;

  constructor(seed: number, story: Story) {
    this.#story = story;
    if (ways[story] === crossings) {
      const joint = story === "regions" ? "gateways" : "leafnodes";
      this.#cluster = new StreamCluster(seed, [...regions.keys()], {}, regions, joint);
      this.#cluster.delay(farMillis);
    } else {
      this.#cluster = new StreamCluster(seed);
    }
  }

  /** Servers that are there from the beginning. */
  get #size(): number {
    return ways[this.#story] === crossings ? regions.length : 3;
  }

  async play(): Promise<void> {
    const cluster = this.#cluster;
    await cluster.ask(0, "$JS.API.STREAM.CREATE.S", stream, success);
    const config = { ack_policy: "explicit", durable_name: "D", ack_wait: 2_000_000_000 };
    const consumer = { stream_name: "S", config };
    await cluster.ask(0, "$JS.API.CONSUMER.CREATE.S.D", consumer, success);
    if (this.#story === "orders") {
      cluster.start(3);
    }
    const isOver = (): boolean => this.#isOver;
    await Promise.all([
      ...[0, 1].map((at) => writeCompared(cluster, at, isOver, this.#acknowledged)),
      ...[this.#publish(), this.#consume(), this.#fail()],
    ]);
    await this.#check();
    await untilReplicasAgree(cluster, "S");
  }

  async #fail(): Promise<void> {
    const { random, time } = this.#cluster.simulation;
    for (let left = 5; left > 0; left--) {
      await this.#cluster.pause(random.below(2500));
      const at = random.below(this.#size);
      const way = random.pick(ways[this.#story]);
      this.history.push(`${Math.round(time.monotonicMillis())} ${at}: ${way}`);
      if (way === "stepdown") {
        await this.#cluster.client(at).request("$JS.API.STREAM.LEADER.STEPDOWN.S");
      } else if (way === "move" || way === "scale" || way === "evacuate" || way === "remove") {
        await this.#order(way, at);
      } else if (way === "migrate") {
        const cluster = random.pick(regions);
        const config = { ...stream, num_replicas: 2, placement: { cluster } };
        await this.#cluster.client(at).request("$JS.API.STREAM.UPDATE.S", JSON.stringify(config));
      } else if (way === "region") {
        this.#cluster.cutOffRegion("west");
        await this.#cluster.pause(random.below(6000));
        this.#cluster.simulation.network.healAll();
        await this.#cluster.pause(4000);
      } else if (way === "wipe" || way === "full" || way === "clock") {
        await this.#harm(way, at);
      } else if (way === "all") {
        await this.#endAll();
      } else if (way === "damage") {
        await this.#damage(at);
      } else if (way === "cut") {
        this.#cluster.cutOff(at);
        await this.#cluster.pause(random.below(6000));
        this.#cluster.simulation.network.healAll();
        await this.#cluster.pause(4000);
      } else {
        await this.#end(way, at);
      }
    }
    this.#isOver = true;
  }

  /** The others have it; until it has that back, nothing else fails. */
  async #damage(at: number): Promise<void> {
    const cluster = this.#cluster;
    await untilNothingIsLost(cluster, "S");
    this.history.push(cluster.damage(at, (path) => path.endsWith(".log")));
    cluster.start(at);
    await cluster.pause(4000);
    await untilNothingIsLost(cluster, "S");
  }

  async #harm(way: "wipe" | "full" | "clock", at: number): Promise<void> {
    const cluster = this.#cluster;
    const { random } = cluster.simulation;
    const machine = cluster.machine(at);
    if (way === "clock") {
      // Within the window of duplicates, which goes by this clock.
      machine.wallOffsetMillis = random.below(40_000) - 20_000;
      return;
    }
    await untilNothingIsLost(cluster, "S");
    if (way === "wipe") {
      cluster.wipe(at);
    } else {
      const { total, free } = machine.disk.space();
      machine.disk.capacity = total - free + random.below(3000);
      await cluster.pause(random.below(9000));
      // As its administrator would.
      cluster.kill(at);
      machine.disk.capacity = Number.MAX_SAFE_INTEGER;
    }
    cluster.start(at);
    await cluster.pause(12_000);
  }

  /** Whatever only memory had, or a disk that was not synced, is nowhere. */
  async #endAll(): Promise<void> {
    for (const one of this.#cluster.alive) {
      this.#cluster.losePower(one);
    }
    await this.#cluster.pause(this.#cluster.simulation.random.below(1000));
    for (const one of [0, 1, 2]) {
      this.#cluster.start(one);
    }
    await this.#cluster.pause(6000);
  }

  async #end(way: "stop" | "kill" | "power", at: number): Promise<void> {
    if (way === "stop") {
      await this.#cluster.stop(at);
      this.#cluster.kill(at);
    } else if (way === "kill") {
      this.#cluster.kill(at);
    } else {
      this.#cluster.losePower(at);
    }
    await this.#cluster.pause(this.#cluster.simulation.random.below(4000));
    this.#cluster.start(at);
    // The others may be needed next: this one has to be there again.
    await this.#cluster.pause(4000);
  }

  async #order(way: "move" | "scale" | "evacuate" | "remove", at: number): Promise<void> {
    const cluster = this.#cluster;
    const { random } = cluster.simulation;
    const admin = cluster.administrator((at + 1) % 3);
    const peer = names[at];
    if (way === "scale") {
      const replicas = random.pick([1, 2, 3]);
      const config = { ...stream, num_replicas: replicas };
      await cluster.client(at).request("$JS.API.STREAM.UPDATE.S", JSON.stringify(config));
    } else if (way === "move") {
      await admin.request("$JS.API.ACCOUNT.STREAM.MOVE.$G.S", "{}");
    } else if (way === "evacuate") {
      await admin.request("$JS.API.SERVER.EVACUATE", JSON.stringify({ peer }));
    } else {
      cluster.kill(at);
      await cluster.pause(random.below(4000));
      await admin.request("$JS.API.SERVER.REMOVE", JSON.stringify({ peer }));
      await cluster.pause(random.below(4000));
      cluster.start(at);
    }
    await cluster.pause(random.below(5000));
  }

  async #publish(): Promise<void> {
    const { random } = this.#cluster.simulation;
    for (let next = 0; !this.#isOver; next++) {
      const at = random.below(this.#size);
      const id = `Nats-Msg-Id: ${next}\r\n`;
      const answer = await this.#cluster.client(at).request("s.a", `m${next}`, id, 1000);
      const sequence = Number(/"seq":\s*(\d+)/.exec(answer?.body ?? "")?.[1] ?? 0);
      if (sequence === 0) {
        next--;
        await this.#cluster.pause(50);
      } else {
        this.#acknowledged.set(sequence, `m${next}`);
      }
      await this.#cluster.pause(random.below(300));
    }
  }

  async #consume(): Promise<void> {
    const { random } = this.#cluster.simulation;
    const pull = "$JS.API.CONSUMER.MSG.NEXT.S.D";
    for (let quiet = 0; quiet < 50 || !this.#isOver; ) {
      const client = this.#cluster.client(random.below(this.#size));
      const taken: Received[] = [];
      await client.pull(pull, '{"batch":10,"expires":500000000}', (one) => {
        if (one.reply.startsWith("$JS.ACK")) {
          taken.push(one);
        }
        return !one.reply.startsWith("$JS.ACK") || taken.length === 10;
      });
      quiet = taken.length === 0 ? quiet + 1 : 0;
      // Nobody may respond, and at once.
      await this.#cluster.pause(50);
      for (const { reply, body } of taken) {
        if (this.#settled.has(body)) {
          throw new Error(`${body} came again, though its acknowledgement was confirmed`);
        }
        this.#consumed.add(body);
        if (random.isOne(3)) {
          const floor = await this.#floorNow();
          const answer = await client.request(reply, "+ACK");
          if (answer !== null && !answer.headers.startsWith("NATS/1.0 503")) {
            this.#settled.add(body);
            // What was acknowledged before it is confirmed with it.
            this.#floor = Math.max(this.#floor, floor);
          }
        } else {
          client.publish(reply, "+ACK");
        }
      }
    }
  }

  /** Up to where all is acknowledged, as the leader says it: never less than was confirmed. */
  async #floorNow(): Promise<number> {
    const info = await this.#cluster.client(0).request("$JS.API.CONSUMER.INFO.S.D", "", "", 300);
    const floor = /"ack_floor":\s*{[^}]*"stream_seq":\s*(\d+)/.exec(info?.body ?? "")?.[1];
    if (floor !== undefined && Number(floor) < this.#floor) {
      throw new Error(`the floor of acknowledgements fell from ${this.#floor} to ${floor}`);
    }
    return Number(floor ?? 0);
  }

  async #check(): Promise<void> {
    const messages = await this.#stored();
    const bodies = new Set(messages.map(({ body }) => body));
    if (bodies.size < messages.length) {
      const twice = messages.filter(({ body }, at) =>
        messages.some((other, place) => place > at && other.body === body),
      );
      throw new Error(`stored twice: ${JSON.stringify(twice)}`);
    }
    for (const [sequence, body] of this.#acknowledged) {
      const found = messages[sequence - 1]?.body;
      if (found !== body) {
        throw new Error(`${sequence} was acknowledged for ${body}, and is ${found}`);
      }
    }
    checkChain(messages);
    const missed = [...bodies].filter((body) => !this.#consumed.has(body));
    if (bodies.size <= 50 || missed.length > 0) {
      throw new Error(`of ${bodies.size} the consumer never had ${missed.join(" ")}`);
    }
  }

  /** All there are: nothing removes any, so that none may be missing. */
  async #stored(): Promise<readonly StoredMessage[]> {
    const messages: StoredMessage[] = [];
    const info = await this.#ask("$JS.API.STREAM.INFO.S", "");
    const last = Number(/"last_seq":\s*(\d+)/.exec(info)?.[1] ?? 0);
    for (let sequence = 1; sequence <= last; sequence++) {
      const answer = await this.#ask("$JS.API.STREAM.MSG.GET.S", { seq: sequence });
      const { message } = JSON.parse(answer) as { message?: { subject: string; data: string } };
      if (message === undefined) {
        throw new Error(`${sequence} of ${last} is not there: ${answer}`);
      }
      messages.push({ sequence, subject: message.subject, body: atob(message.data) });
    }
    return messages;
  }

  #ask(subject: string, body: object | string): Promise<string> {
    return this.#cluster.ask(0, subject, body, (one) =>
      /"err_code":10008|try again later/.test(one.body) ? null : one.body,
    );
  }

  run(): Promise<void> {
    return this.#cluster.play(() => this.play());
  }
}
