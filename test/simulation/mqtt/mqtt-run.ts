// Runs devices with persistent sessions against a cluster whose servers crash, lose power, stall
// and are partitioned. Every message that was acknowledged must reach every subscriber and the
// stream, with QoS 2 exactly once, and no will may outlast a reconnect. The servers have different
// queue limits, and must agree on the sessions.

import { publishPacket, subscribePacket } from "../../support/raw-mqtt.ts";
import { ip } from "../cluster/configured-servers.ts";
import { layLine, lineOfSeed } from "../host/drawn-line.ts";
import { drawPartialFailure, hasLastingFailure } from "../host/partial-failure.ts";
import { failLastingly, witnessed } from "../streams/support/lasting-failure.ts";
import { ack, hello, MqttWorld, Wire } from "./mqtt-world.ts";
import { silenceMillis, Workloads } from "./run-workloads.ts";

const faultsPerRun = 5;
const stepMillis = 150;
const window = 4;

/** The first level of the devices' topics: the three bytes of a character whose low byte is LF. */
const root: string = Buffer.from("上").toString("latin1");

/** Publishes numbered messages on its own topic, and subscribes to those of all devices. */
class RunDevice {
  readonly name: string;
  readonly qos: number;
  readonly problems: string[] = [];
  /** For each publisher, the highest number received. */
  readonly received: Map<string, number> = new Map();
  published = 0;
  isSubscribed = false;
  readonly #world: MqttWorld;
  /** The packets to send again after a reconnect, by packet identifier. */
  readonly #unfinished: Map<number, string> = new Map();
  readonly #unreleased: Set<number> = new Set();
  #wire: Wire | null = null;
  #isAccepted = false;
  #heardMillis = 0;

  constructor(world: MqttWorld, name: string, qos: number) {
    this.#world = world;
    this.name = name;
    this.qos = qos;
  }

  get isIdle(): boolean {
    return this.#isAccepted && this.#unfinished.size === 0;
  }

  step(mayPublish: boolean): void {
    const { random, time } = this.#world.servers.simulation;
    const wire = this.#wire;
    if (
      wire === null ||
      wire.isClosed ||
      time.monotonicMillis() - this.#heardMillis > silenceMillis ||
      (mayPublish && random.isOne(40))
    ) {
      this.#reconnect(random.below(3), random.isOne(2));
    } else if (this.#isAccepted && mayPublish && this.#unfinished.size < window) {
      this.published += 1;
      const sent = publishPacket(`${root}/${this.name}`, String(this.published), {
        qos: this.qos,
        id: this.published,
      });
      this.#unfinished.set(this.published, sent);
      wire.send(sent);
    } else if (this.#isAccepted) {
      wire.send("\xc0\0");
    }
  }

  /** Unless `closes`, the old connection is left for the server to take over. */
  #reconnect(server: number, closes: boolean): void {
    if (closes) {
      this.#wire?.drop();
    }
    const wire = new Wire(this.#world.outside, server);
    this.#wire = wire;
    this.#isAccepted = false;
    this.#heardMillis = this.#world.outside.clock.monotonicMillis();
    wire.onPacket = (received) => this.#wire === wire && this.#onPacket(wire, received);
    wire.send(hello(this.name, { expiry: 1, will: { topic: `state/${this.name}`, flags: 0x20 } }));
  }

  #onPacket(wire: Wire, received: string): void {
    const id = received.charCodeAt(2) * 256 + received.charCodeAt(3);
    const type = received.charCodeAt(0) >> 4;
    this.#heardMillis = this.#world.outside.clock.monotonicMillis();
    if (type === 2 && received[3] === "\0") {
      this.#isAccepted = true;
      if (this.isSubscribed && received[2] === "\0") {
        this.problems.push(`${this.name} lost its session`);
      }
      wire.send(publishPacket(`state/${this.name}`, "here", { retain: true }));
      wire.send(
        [
          ...this.#unfinished.values(),
          this.isSubscribed ? "" : subscribePacket(`${root}/+`, 2),
        ].join(""),
      );
    } else if (type === 3) {
      this.#onMessage(wire, received);
    } else if (type === 4 || type === 7) {
      this.#unfinished.delete(id);
    } else if (type === 5) {
      this.#unfinished.set(id, ack(0x62, id));
      wire.send(ack(0x62, id));
    } else if (type === 6) {
      this.#unreleased.delete(id);
      wire.send(ack(0x70, id));
    }
    this.isSubscribed ||= type === 9;
  }

  #onMessage(wire: Wire, received: string): void {
    const qos = (received.charCodeAt(0) >> 1) & 3;
    const [from, number] = [received.slice(8, 9), Number(received.slice(11))];
    const id = received.charCodeAt(9) * 256 + received.charCodeAt(10);
    const last = this.received.get(from) ?? 0;
    wire.send(ack(qos === 1 ? 0x40 : 0x50, id));
    if (qos === 2 && this.#unreleased.has(id)) {
      return;
    }
    if (qos === 2) {
      this.#unreleased.add(id);
    }
    if (number > last + 1 || (qos === 2 && number <= last)) {
      this.problems.push(`${this.name} received ${number} from ${from} after ${last}`);
    }
    this.received.set(from, Math.max(last, number));
  }
}

export class MqttRun {
  readonly history: string[] = [];
  readonly #seed: number;

  constructor(seed: number) {
    this.#seed = seed;
  }

  async play(): Promise<void> {
    const world = await MqttWorld.start("a cluster", "", "", this.#seed);
    await this.#playFaults(world);
    if (hasLastingFailure(this.#seed)) {
      await this.#failLastingly(world);
    }
  }

  async #playFaults(world: MqttWorld): Promise<void> {
    const stream = { name: "S", subjects: [`${root}.a`, `${root}.b`], num_replicas: 3 };
    const admin = await world.nats();
    await world.request(admin, "$JS.API.STREAM.CREATE.S", stream);
    admin.close();
    const { network } = world.servers.simulation;
    this.history.push(layLine(network, [0, 1, 2].map(ip), lineOfSeed(this.#seed, 3)));
    for (const at of world.fronts) {
      world.servers.reload(at, world.config(at, `max_session_queue: ${600 + at * 100}K`));
    }
    const workloads = new Workloads(world);
    const devices = ["a", "b", "c", "d"].map(
      (name, at) => new RunDevice(world, name, 1 + (at % 2)),
    );
    const advance = async (
      millis: number,
      mayPublish: boolean,
      isDone = (): boolean => false,
    ): Promise<void> => {
      for (let left = millis; left > 0 && !isDone(); left -= stepMillis) {
        for (const device of devices) {
          device.step(mayPublish);
        }
        workloads.step(mayPublish);
        await world.run(stepMillis);
      }
    };
    await advance(
      20_000,
      false,
      () => workloads.isReady && devices.every(({ isSubscribed }) => isSubscribed),
    );
    for (let count = 0; count < faultsPerRun; count++) {
      const { random } = world.servers.simulation;
      workloads.addMortal();
      workloads.addMortal();
      await advance(500 + random.below(2000), true);
      workloads.dropMortals();
      await world.run(random.below(8));
      const repair = this.#fault(world);
      await advance(random.below(random.isOne(4) ? 16_000 : 3000), true);
      repair();
    }
    const missing = (): string[] =>
      devices.flatMap((to) =>
        devices
          .filter((from) => (to.received.get(from.name) ?? 0) !== from.published || !from.isIdle)
          .map(
            (from) =>
              `${to.name} has ${to.received.get(from.name)} of ${from.published} from ${from.name}`,
          ),
      );
    // The workload exceeds the thinnest line, so a distant server may still be writing or reading
    // the log.
    await advance(
      60_000,
      false,
      () => workloads.isIdle && missing().length + disagreements(world).length === 0,
    );
    // Long enough for the sessions of failed servers to be abandoned.
    await advance(15_000, false);
    const nats = await world.nats();
    const retained = async (subject: string): Promise<string | null> => {
      const { message } = await world.request(nats, "$JS.API.STREAM.MSG.GET.$MQTT_rmsgs", {
        last_by_subj: `$MQTT.rmsgs.${subject}`,
      });
      return message === undefined ? null : atob((message as { data: string }).data);
    };
    const problems = [
      ...devices.flatMap((device) => device.problems),
      ...missing(),
      ...(await storedProblems(world, devices, retained)),
      ...(await workloads.problems(retained)),
    ];
    // The acknowledgements of the last jobs may still be on their way to a distant server.
    await advance(5000, false, () => disagreements(world).length === 0);
    problems.push(...disagreements(world));
    if (problems.length > 0 || devices.some(({ published }) => published === 0)) {
      throw new Error(problems.join("\n") || "a device published nothing");
    }
  }

  /** The healthy majority must also accept a new persistent session through every server. */
  async #failLastingly(world: MqttWorld): Promise<void> {
    const { servers, fronts } = world;
    await servers.finish(
      failLastingly(witnessed(servers), {
        servers: fronts,
        victim: servers.simulation.random.pick(fronts),
        onFailure: ({ description }) => this.history.push(`lasting: ${description}`),
      }),
    );
    for (const at of fronts) {
      const { connack } = await world.connect(`late-${at}`, { expiry: 1 }, at);
      if (connack !== "\x20\x02\0\0") {
        throw new Error(`the healthy majority does not serve a device of ${at}`);
      }
    }
  }

  /** Causes a fault, and returns the action that ends it. */
  #fault({ servers }: MqttWorld): () => void {
    const { random, network, time } = servers.simulation;
    const at = random.below(3);
    const kind = random.pick([
      "kill",
      "losePower",
      "blackout",
      "partition",
      "stall",
      "partial",
    ] as const);
    const others = [0, 1, 2].filter((other) => other !== at);
    const stopped = kind === "blackout" ? [at, ...others] : [at];
    this.history.push(`${Math.round(time.monotonicMillis())} ${kind} ${at}`);
    const each = (list: readonly number[], action: (one: number) => unknown): void => {
      for (const one of list) {
        action(one);
      }
    };
    if (kind === "partial") {
      const failure = drawPartialFailure(servers.simulation, ip(at), ip(random.pick(others)));
      this.history.push(failure.description);
      return failure.repair;
    }
    if (kind === "stall") {
      const machine = servers.simulation.machine(ip(at));
      machine.freeze();
      return () => machine.thaw();
    }
    if (kind === "partition") {
      each(others, (other) => network.cut(ip(at), ip(other)));
      return () => each(others, (other) => network.heal(ip(at), ip(other)));
    }
    each(stopped, (one) => (kind === "kill" ? servers.kill(one) : servers.losePower(one)));
    return () => each(stopped, (one) => servers.start(one));
  }
}

function disagreements({ servers, fronts }: MqttWorld): string[] {
  const states = fronts.map((at) => {
    const state = servers.at(at).mqtt.broker?.mqttAccounts.next().value?.store?.state;
    const sessions = Array.from(state?.sessions.values() ?? [], ({ client, queue, dropped }) =>
      [client, queue.first, queue.end, queue.bytes, dropped].join(),
    );
    return `${sessions.sort().join(" ")}; ${state?.pendingWills.size} pending wills`;
  });
  return new Set(states).size === 1 ? [] : states.map((state, at) => `server ${at} has ${state}`);
}

/**
 * The stream must have each message of the first two devices, with QoS 2 once, and no connected
 * device may be retained as gone.
 */
async function storedProblems(
  world: MqttWorld,
  devices: readonly RunDevice[],
  retained: (subject: string) => Promise<string | null>,
): Promise<string[]> {
  const nats = await world.nats();
  const { state } = await world.request(nats, "$JS.API.STREAM.INFO.S", { subjects_filter: ">" });
  const { subjects } = state as { subjects: Record<string, number> };
  const problems: string[] = [];
  for (const { name, qos, published } of devices.slice(0, 2)) {
    const stored = subjects[`${root}.${name}`] ?? 0;
    if (stored < published || (qos === 2 && stored > published)) {
      problems.push(`the stream has ${stored} of ${published} from ${name}`);
    }
  }
  for (const { name } of devices) {
    if ((await retained(`state.${name}`)) !== "here") {
      problems.push(`${name} is retained as gone`);
    }
  }
  return problems;
}
