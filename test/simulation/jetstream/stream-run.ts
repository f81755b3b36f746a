// Simulates one seeded run in which clients publish, consume, acknowledge and delete while their
// server restarts, is killed, loses power and has disk faults. All responses are checked against
// the ledger, and the first violation ends the run.

import type { JetStreamOptions } from "../../../src/config/options/jetstream-options.ts";
import { defaultOptions, type Options } from "../../../src/config/options/options.ts";
import { Server } from "../../../src/server/server.ts";
import { isStatus, type SimulatedClient } from "../host/simulated-client.ts";
import { diskBytes, type SimulatedMachine, Simulation } from "../host/simulation.ts";
import { type ConsumerPlan, configOf, plansOf } from "./consumer-plans.ts";
import { StreamConsumer } from "./stream-consumer.ts";
import { BrokenPromise, fail, type Seen } from "./stream-ledger.ts";
import { StreamPlay } from "./stream-play.ts";
import { StreamPublisher } from "./stream-publisher.ts";
import { rulesOfRuns } from "./stream-rules.ts";

const serverAddress = "10.0.0.1";
const clientAddress = "10.0.0.2";
const stormyMillis = 12_000;
const calmMillis = 60_000;
/** Ten times what a run needs. It ends failing runs that loop forever without advancing time. */
const maxEvents = 300_000;
/** Longer than the maximum link latency. */
const onTheWayMillis = 100;
/** How long a memory stream is used after the last restart, which leaves it empty. */
const lastLifeMillis = 2000;

interface StreamConfig {
  readonly max_msgs: number;
  readonly [key: string]: unknown;
}

export class StreamRun {
  readonly simulation: Simulation;
  readonly #seed: number;
  readonly #settings: Partial<JetStreamOptions>;
  readonly #play: StreamPlay;
  readonly #plans: readonly ConsumerPlan[];
  readonly #machine: SimulatedMachine;
  /** The encryption key for stored files, or null for no encryption. */
  readonly #key: string | null;
  readonly #cipher: "chachapoly" | "aes";
  #working = 0;
  #failure: unknown = null;

  constructor(seed: number, settings: Partial<JetStreamOptions> = {}) {
    this.#seed = seed;
    this.#settings = settings;
    this.simulation = new Simulation(seed);
    const { random, network } = this.simulation;
    this.#machine = this.simulation.machine(serverAddress);
    const clients = this.simulation.machine(clientAddress).begin();
    const rules = random.pick(rulesOfRuns);
    this.#play = new StreamPlay(this.simulation, rules, clients, serverAddress);
    this.#plans = plansOf(rules.retention, random);
    for (const [from, to] of [
      [clientAddress, serverAddress],
      [serverAddress, clientAddress],
    ] as const) {
      network.link(from, to).jitterMillis = random.pick([0, 2, 20]);
    }
    this.#key = random.pick([null, null, "a key of this run"]);
    this.#cipher = random.pick(["chachapoly", "aes"]);
  }

  get counts(): StreamPlay["counts"] {
    return this.#play.counts;
  }

  get said(): StreamPlay["said"] {
    return this.#play.said;
  }

  /**
   * Returns null if the run passed. Otherwise describes the violation, its time and the preceding
   * events.
   */
  async broken(): Promise<string | null> {
    this.#go("server", () => this.#serve());
    this.#go("clients", () => this.#begin());
    const { time } = this.simulation;
    const end = time.monotonicMillis() + stormyMillis + calmMillis;
    let events = 0;
    const isOver = (): boolean => {
      events += 1;
      const isLate = time.monotonicMillis() > end || events > maxEvents;
      return this.#working === 0 || this.#failure !== null || isLate;
    };
    try {
      await time.until(isOver);
    } catch (failure) {
      this.#failure ??= failure;
    }
    if (this.#failure === null && this.#working > 0) {
      this.#failure = new BrokenPromise(
        "it does not come to an end, though nothing fails any more",
      );
    }
    if (this.#failure === null) {
      return null;
    }
    const text =
      this.#failure instanceof BrokenPromise ? this.#failure.message : Bun.inspect(this.#failure);
    const about = JSON.stringify([this.#play.rules, ...this.#plans]);
    return `seed ${this.#seed}, ${about}: ${text}\n${this.#play.trace.join("\n")}`;
  }

  // --- the server

  async #serve(): Promise<void> {
    const { time } = this.simulation;
    const calmAt = time.monotonicMillis() + stormyMillis;
    while (time.monotonicMillis() < calmAt) {
      const server = this.#start();
      await this.#play.sleep(this.#play.random.pick([5, 300, 1000, 3000]));
      if (this.#play.random.isOne(4)) {
        await this.#problem();
      }
      const end = this.#play.random.pick(["stop", "kill", "power", "power"] as const);
      this.#play.note(`server: ${end}`);
      if (end === "stop") {
        await server.stop();
      }
      if (end === "power") {
        this.#play.ledger.mayForgetIds();
        this.#machine.losePower();
      } else {
        this.#machine.kill();
      }
      await this.#play.sleep(this.#play.random.pick([0, 50, 400]));
      if (this.#isInMemory) {
        // Wait for the server's last output to arrive.
        await this.#play.sleep(onTheWayMillis);
        this.#play.forget();
      }
    }
    this.#start();
    if (this.#isInMemory) {
      await this.#play.sleep(lastLifeMillis);
    }
    this.#play.isCalm = true;
  }

  get #isInMemory(): boolean {
    return this.#play.rules.storage === "memory";
  }

  /** Injects a fault that the server must endure until it is restarted. */
  async #problem(): Promise<void> {
    const { disk } = this.#machine;
    const kind = this.#play.random.pick(["sync", "write", "full", "connections"] as const);
    this.#play.note(`trouble: ${kind}`);
    this.#play.ledger.mayForgetIds();
    if (kind === "connections") {
      this.simulation.network.breakConnections(clientAddress, serverAddress);
    } else if (kind === "full") {
      const { free, total } = disk.space();
      disk.capacity = total - free + this.#play.random.below(20_000);
    } else {
      // The fault occurs either once or permanently.
      let left = this.#play.random.pick([1, Number.POSITIVE_INFINITY]);
      disk.fault = (action) => {
        left -= action === kind ? 1 : 0;
        return action === kind && left >= 0 ? "EIO" : null;
      };
    }
    await this.#play.sleep(this.#play.random.pick([100, 1000]));
    disk.fault = () => null;
    disk.capacity = diskBytes;
  }

  #start(): Server {
    this.#play.counts.lives += 1;
    this.#play.ledger.life = this.#play.counts.lives;
    const options: Options = {
      ...defaultOptions,
      client: { host: "0.0.0.0", port: 4222 },
      jetStream: {
        ...defaultOptions.jetStream,
        isEnabled: true,
        storeDir: "/data",
        key: this.#key,
        cipher: this.#cipher,
        ...this.#settings,
      },
    };
    const host = this.#machine.begin();
    const server = new Server(options, host);
    server.start().then(
      () => this.#play.note(`server: serves ${host.log.complaints.join("; ")}`),
      (error: unknown) => this.#play.note(`server: did not start: ${error}`),
    );
    return server;
  }

  // --- the clients

  async #begin(): Promise<void> {
    const client = this.#play.connect("ADMIN");
    const stream = this.#streamConfig();
    for (const plan of this.#plans) {
      this.#go(plan.name, () => new StreamConsumer(plan, this.#play).run());
    }
    await this.#make(client, stream);
    for (const name of ["P", "Q"]) {
      this.#go(name, () => new StreamPublisher(name, this.#play).run());
    }
    this.#go("R", () => this.#read());
    if (this.#isInMemory) {
      this.#go("M", () => this.#makeAgain(client, stream));
    } else {
      this.#go("U", () => this.#change(stream));
    }
    if (this.#play.random.isOne(2)) {
      await this.#remove(client);
    }
  }

  #streamConfig(): StreamConfig {
    const { rules, random } = this.#play;
    const { storage, retention, discard, maxMessages, maxPerSubject, maxBytes } = rules;
    const { maxAgeMillis } = rules;
    return {
      name: "S",
      subjects: ["s.>"],
      retention,
      storage,
      discard,
      num_replicas: 1,
      max_consumers: -1,
      max_msgs: maxMessages,
      max_msgs_per_subject: maxPerSubject,
      max_bytes: maxBytes,
      max_age: Math.max(0, maxAgeMillis) * 1e6,
      max_msg_size: -1,
      // The duplicate window must not exceed the maximum message age.
      duplicate_window: (maxAgeMillis > 0 ? maxAgeMillis : 120_000) * 1e6,
      compression: storage === "file" ? random.pick(["none", "s2"]) : "none",
      allow_direct: true,
      allow_atomic: true,
    };
  }

  /**
   * Publishers wait until the consumers exist, because some streams only keep messages that a
   * consumer is interested in.
   */
  async #make(client: SimulatedClient, stream: StreamConfig): Promise<void> {
    const play = this.#play;
    const { lives } = play.counts;
    // A memory stream and its consumers are lost if the server restarts meanwhile.
    const isVain = (): boolean => this.#isInMemory && lives !== play.counts.lives;
    await play.insist(client, "$JS.API.STREAM.CREATE.S", JSON.stringify(stream), isVain);
    for (const plan of this.#plans) {
      const asked = JSON.stringify({ stream_name: "S", config: configOf(plan) });
      await play.insist(client, `$JS.API.CONSUMER.DURABLE.CREATE.S.${plan.name}`, asked, isVain);
    }
    play.isReady = !isVain();
  }

  async #makeAgain(client: SimulatedClient, stream: StreamConfig): Promise<void> {
    while (!(this.#play.isCalm && this.#play.isReady)) {
      if (!this.#play.isReady) {
        await this.#make(client, stream);
      }
      await this.#play.sleep(20);
    }
  }

  /** Raises and lowers the message limit at random, and finally restores the original limit. */
  async #change(stream: StreamConfig): Promise<void> {
    const client = this.#play.connect("U");
    const wider = stream.max_msgs > 0 ? stream.max_msgs * 2 : -1;
    while (!this.#play.isCalm) {
      await this.#play.sleep(this.#play.random.below(3000));
      const changed = { ...stream, max_msgs: this.#play.random.pick([stream.max_msgs, wider]) };
      const answer = await client.request("$JS.API.STREAM.UPDATE.S", JSON.stringify(changed));
      this.#play.note(`${changed.max_msgs} messages may be kept: ${answer !== null}`);
    }
    await this.#play.insist(client, "$JS.API.STREAM.UPDATE.S", JSON.stringify(stream));
  }

  // --- readers and deleters

  async #read(): Promise<void> {
    const client = this.#play.connect("R");
    while (!this.#play.isCalm) {
      await this.#look(client);
      await this.#play.sleep(this.#play.random.below(1500));
    }
    // Continue until the other clients have finished.
    while (this.#working > 1) {
      await this.#play.sleep(100);
    }
    for (let contents = await this.#look(client); ; contents = await this.#look(client)) {
      if (contents !== null) {
        this.#play.ledger.checkLimits(contents);
        if (this.#play.rules.retention !== "limits" && contents.length > 0) {
          fail(`all was acknowledged, and ${contents.length} messages are left`);
        }
        return;
      }
      await this.#play.sleep(100);
    }
  }

  async #look(client: SimulatedClient): Promise<readonly Seen[] | null> {
    const { expected, gone, goneBelow } = this.#play.ledger;
    const asked = JSON.stringify({ seq: 1, batch: 100_000 });
    const answers = await client.requestMany("$JS.API.DIRECT.GET.S", asked, isStatus);
    const last = answers?.at(-1)?.headers ?? "";
    if (answers === null || !/^NATS\/1\.0 (?:204|404)/.test(last)) {
      return null;
    }
    const contents = answers.slice(0, -1).map(({ headers, body }) => ({
      sequence: Number(/Nats-Sequence: (\d+)/.exec(headers)?.[1]),
      subject: /Nats-Subject: (.+)/.exec(headers)?.[1] ?? "",
      body,
    }));
    this.#play.note(`the stream has ${contents.length} messages`);
    this.#play.ledger.check(contents, { expected, gone, goneBelow });
    this.#play.counts.reads += 1;
    return contents;
  }

  async #remove(client: SimulatedClient): Promise<void> {
    while (!this.#play.isCalm) {
      await this.#play.sleep(this.#play.random.below(2000));
      const { last } = this.#play.ledger;
      if (last === 0) {
        continue;
      }
      const sequence = 1 + this.#play.random.below(last);
      if (this.#play.random.isOne(5)) {
        this.#play.ledger.purging(sequence);
        this.#play.ledger.mayForgetIds();
        if (await this.#asked(client, "PURGE.S", { seq: sequence })) {
          this.#play.ledger.purged(sequence);
          this.#play.note(`purged below ${sequence}`);
        }
      } else {
        this.#play.ledger.removing(sequence);
        if (
          await this.#asked(client, "MSG.DELETE.S", {
            seq: sequence,
            no_erase: this.#play.random.isOne(2),
          })
        ) {
          this.#play.ledger.removed(sequence);
          this.#play.note(`deleted ${sequence}`);
        }
      }
    }
  }

  async #asked(client: SimulatedClient, what: string, body: object): Promise<boolean> {
    const answer = await client.request(`$JS.API.STREAM.${what}`, JSON.stringify(body));
    return /"success":\s*true/.test(answer?.body ?? "");
  }

  #go(name: string, work: () => Promise<void>): void {
    this.#working += 1;
    work().then(
      () => {
        this.#working -= 1;
        this.#play.note(`${name} is done`);
      },
      (failure: unknown) => {
        this.#failure ??= failure;
      },
    );
  }
}
