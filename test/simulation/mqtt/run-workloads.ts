// Defines the workloads that the MQTT run adds to its devices: shared groups, a queue that reaches
// its limit, retained values, and clients whose wills must be published.

import { extentOf, publishPacket, subscribePacket } from "../../support/raw-mqtt.ts";
import { ack, type Hello, hello, type MqttWorld, Wire } from "./mqtt-world.ts";

/** A client gives up on a connection that has not answered for this long. */
export const silenceMillis = 4000;
const bulkBytes = 40_000;
const finalJobs = 12;

/**
 * Reconnects to any server when its connection fails, and acknowledges the numbered QoS 1 messages
 * of its one filter.
 */
class Member {
  readonly received: number[] = [];
  /** The reason codes of its PUBACKs, by packet identifier. */
  readonly codes: Map<number, number> = new Map();
  isReady = false;
  acknowledges = true;
  /** The packet identifier of its last PUBLISH on this connection, until that is acknowledged. */
  awaitedId: number | null = null;
  readonly #world: MqttWorld;
  readonly #name: string;
  readonly #filter: string;
  readonly #fields: Hello;
  #wire: Wire | null = null;
  #heardMillis = 0;

  constructor(world: MqttWorld, name: string, filter: string, fields: Hello) {
    this.#world = world;
    this.#name = name;
    this.#filter = filter;
    this.#fields = fields;
  }

  step(): void {
    const now = this.#world.outside.clock.monotonicMillis();
    if (this.#wire === null || this.#wire.isClosed || now - this.#heardMillis > silenceMillis) {
      this.connect();
    } else if (this.isReady) {
      this.#wire.send("\xc0\0");
    }
  }

  /** With `isClean`, the connection only ends the session. The next step begins a new one. */
  connect(isClean = false): void {
    const { outside, servers } = this.#world;
    this.drop();
    const wire = new Wire(outside, servers.simulation.random.below(3));
    this.#wire = wire;
    this.#heardMillis = outside.clock.monotonicMillis();
    wire.onPacket = (received) =>
      this.#wire === wire && (isClean ? this.drop() : this.#onPacket(wire, received));
    wire.send(hello(this.#name, isClean ? {} : this.#fields));
  }

  drop(): void {
    this.#wire?.drop();
    this.isReady = false;
    this.awaitedId = null;
  }

  send(packet: string): void {
    this.#wire?.send(packet);
  }

  #onPacket(wire: Wire, received: string): void {
    const type = received.charCodeAt(0) >> 4;
    const body = received.slice(extentOf(received)?.head);
    const twoBytesAt = (at: number): number => body.charCodeAt(at) * 256 + body.charCodeAt(at + 1);
    this.#heardMillis = this.#world.outside.clock.monotonicMillis();
    if (type === 2 && body[1] === "\0") {
      wire.send(subscribePacket(this.#filter, 1, this.#fields.level));
    } else if (type === 3 && this.acknowledges) {
      this.received.push(Number(body.slice(twoBytesAt(0) + 4)));
      wire.send(ack(0x40, twoBytesAt(twoBytesAt(0) + 2)));
    } else if (type === 4) {
      this.codes.set(twoBytesAt(0), body.charCodeAt(2) || 0);
      this.awaitedId = this.awaitedId === twoBytesAt(0) ? null : this.awaitedId;
    }
    this.isReady ||= type === 9;
  }
}

export class Workloads {
  readonly #world: MqttWorld;
  /** Its packet identifiers are the numbers of its messages, whose topics take turns. */
  readonly #producer: Member;
  /**
   * The members of a group of persistent sessions. The second acknowledges nothing, and keeps
   * replacing its session.
   */
  readonly #workers: readonly [Member, Member];
  readonly #mixed: readonly Member[];
  /** Is disconnected during the faults, so that its queue fills. */
  readonly #absent: Member;
  readonly #mortals: Map<string, Member> = new Map();
  readonly #dead: string[] = [];
  #isAway = false;
  #published = 0;

  constructor(world: MqttWorld) {
    const kept = { expiry: 1 };
    this.#world = world;
    this.#producer = new Member(world, "producer", "none", { level: 5 });
    this.#workers = [
      new Member(world, "worker", "$share/p/job", kept),
      new Member(world, "idler", "$share/p/job", kept),
    ];
    this.#workers[1].acknowledges = false;
    this.#mixed = [kept, {}, {}].map(
      (fields, at) => new Member(world, `mixed${at}`, "$share/m/job", fields),
    );
    this.#absent = new Member(world, "absent", "bulk", kept);
  }

  get #members(): readonly Member[] {
    return [
      this.#producer,
      ...this.#workers,
      ...this.#mixed,
      ...(this.#isAway ? [] : [this.#absent]),
    ];
  }

  get isReady(): boolean {
    return this.#members.every(({ isReady }) => isReady);
  }

  /** The servers have answered all that the producer has sent. */
  get isIdle(): boolean {
    return this.#producer.awaitedId === null;
  }

  step(mayPublish: boolean): void {
    if (mayPublish && !this.#isAway) {
      this.#absent.drop();
    }
    this.#isAway = mayPublish;
    for (const member of this.#members) {
      member.step();
    }
    const [worker, idler] = this.#workers;
    if (mayPublish && worker.isReady && this.#world.servers.simulation.random.isOne(30)) {
      idler.connect(true);
    }
    if (mayPublish && this.#producer.isReady) {
      this.#publish();
    }
  }

  #publish(): void {
    for (const topic of ["job", "bulk", `value/${this.#published + 3}`]) {
      const id = ++this.#published;
      const payload = String(id).padStart(topic === "bulk" ? bulkBytes : 0);
      const retain = topic.startsWith("value");
      this.#producer.send(publishPacket(topic, payload, { level: 5, qos: 1, id, retain }));
      this.#producer.awaitedId = id;
    }
  }

  /** Connects a client with a retained will to a random server. */
  addMortal(): void {
    const name = `mortal${this.#mortals.size}`;
    const mortal = new Member(this.#world, name, "none", {
      will: { topic: `state/${name}`, flags: 0x20 },
    });
    this.#mortals.set(name, mortal);
    mortal.connect();
  }

  /** Ends the connections of those clients. */
  dropMortals(): void {
    for (const [name, mortal] of this.#mortals) {
      if (mortal.isReady) {
        this.#dead.push(name);
      }
      mortal.drop();
    }
  }

  /** `retained` returns the retained payload of a subject. */
  async problems(retained: (subject: string) => Promise<string | null>): Promise<string[]> {
    const [worker, idler] = this.#workers;
    idler.connect(true);
    await this.#world.run(1000);
    const codes = [...this.#producer.codes];
    const acknowledged = (turn: number): number[] =>
      codes.filter(([id, code]) => id % 3 === turn && code === 0).map(([id]) => id);
    const lacking = ({ received }: Member, turn: number): number[] =>
      acknowledged(turn).filter((id) => !received.includes(id));
    const problems = [
      ...lacking(worker, 1).map((id) => `no worker has completed job ${id}`),
      ...lacking(this.#absent, 2).map((id) => `the absent client lacks message ${id}`),
      ...codes.flatMap(([id, code]) =>
        code === 0 || id % 3 === 2 ? [] : `${id} got code ${code}`,
      ),
    ];
    if (!codes.some(([, code]) => code !== 0) || acknowledged(1).length === 0) {
      problems.push("no queue was full, or no job was acknowledged");
    }
    for (const id of acknowledged(0)) {
      problems.push(
        ...((await retained(`value.${id}`)) === `${id}` ? [] : [`value ${id} is lost`]),
      );
    }
    for (const name of this.#dead) {
      problems.push(
        ...((await retained(`state.${name}`)) === "gone" ? [] : [`no will of ${name}`]),
      );
    }
    return [...problems, ...(await this.#sharingProblems())];
  }

  /**
   * Clean members lose messages with their server, so the mixed group is checked for equal shares
   * after the faults.
   */
  async #sharingProblems(): Promise<string[]> {
    const before = this.#mixed.map(({ received }) => received.length);
    for (let count = 0; count < finalJobs; count++) {
      this.#producer.send(publishPacket("job", "0", { level: 5, qos: 1, id: ++this.#published }));
    }
    await this.#world.run(1000);
    const shares = this.#mixed.map(({ received }, at) => received.length - (before[at] ?? 0));
    return shares.every((share) => share === finalJobs / shares.length)
      ? []
      : [`the members of the mixed group got ${shares.join(", ")} of ${finalJobs} jobs`];
  }
}
