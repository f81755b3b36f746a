// Publishes QoS 1 messages with non-ASCII topics and properties while the servers of a cluster are
// replaced. Two persistent sessions must receive every acknowledged message: one stays connected to
// some server, and the other returns only at the end.

import { freePorts } from "../support/held-ports.ts";
import {
  byteText,
  field,
  packet,
  publishIn,
  publishPacket,
  RawMqtt,
  subscribePacket,
  twoBytes,
} from "../support/raw-mqtt.ts";
import { mixedWord } from "../support/renaming/words.ts";
import { waitUntil } from "../support/wait-until.ts";

const timeoutMillis = 60_000;
const pauseMillis = 20;
const [present, absent] = ["küchenuhr", `absent${mixedWord}`];
const allTopics: readonly string[] = ["home/hall", `home/${mixedWord}`, "home/küche"];

function propertiesOf(topic: string): string {
  return `\x26${field("room")}${field(byteText(topic))}`;
}

export class MqttLoad implements Disposable {
  readonly ports: readonly number[] = freePorts(3);
  /** The topic of each acknowledged payload. */
  readonly acknowledged: Map<string, string> = new Map();
  /** Each element has a client id, and the payload, topic and properties that it received. */
  readonly #received: Set<string> = new Set();
  #work: readonly Promise<void>[] = [];
  #isOver = false;

  [Symbol.dispose](): void {
    this.#isOver = true;
  }

  async start(): Promise<void> {
    for (const id of [present, absent]) {
      using client = await waitUntil("MQTT", () => this.#connect(id, 0), timeoutMillis);
      await client.exchange(allTopics.map((one) => subscribePacket(byteText(one), 1, 5)).join(""));
    }
    this.#work = [
      this.#repeat(present, 0, (client) => this.#receive(present, client)),
      ...this.ports.map((_, at) => this.#publish(`fühler${at}`, at)),
    ];
  }

  async untilProgress(): Promise<void> {
    const wanted = this.acknowledged.size + this.ports.length * allTopics.length;
    await waitUntil("PUBACKs", () => this.acknowledged.size >= wanted, timeoutMillis);
  }

  /** Ends the load, and returns the faults. */
  async finish(): Promise<string[]> {
    this.#isOver = true;
    await Promise.all(this.#work);
    const faults: string[] = [];
    for (const id of [present, absent]) {
      using client = await waitUntil("MQTT", () => this.#connect(id, 1), timeoutMillis);
      // The server sends its queue, as far as the window allows, before it responds to a ping.
      await waitUntil(
        "an empty queue",
        async () => (await this.#receive(id, client)) === 0,
        timeoutMillis,
      );
      const missing = [...this.acknowledged].filter(
        ([payload, topic]) => !this.#received.has([id, payload, topic, propertiesOf(topic)].join()),
      );
      if (missing.length > 0) {
        faults.push(
          `${id} lacks ${missing.length} MQTT messages: ${missing.slice(0, 5).join(" ")}`,
        );
      }
    }
    return faults;
  }

  #connect(id: string, at: number): Promise<RawMqtt | null> {
    const port = this.ports[at % this.ports.length] ?? 0;
    return RawMqtt.connect(port, byteText(id), { level: 5, isPersistent: true }).catch(() => null);
  }

  /** Repeats a step until the load ends, and moves to the next server after a disconnect. */
  async #repeat(
    id: string,
    first: number,
    step: (client: RawMqtt) => Promise<unknown>,
  ): Promise<void> {
    for (let at = first; !this.#isOver; at++) {
      using client = await this.#connect(id, at);
      do {
        await Promise.all([client && step(client), Bun.sleep(pauseMillis)]);
      } while (client?.isClosed === false && !this.#isOver);
    }
  }

  #publish(id: string, at: number): Promise<void> {
    let count = 0;
    return this.#repeat(id, at, async (client) => {
      const topic = allTopics[++count % allTopics.length] ?? "";
      const payload = `${at}-${count}`;
      client.send(
        publishPacket(byteText(topic), payload, {
          level: 5,
          qos: 1,
          properties: propertiesOf(topic),
        }),
      );
      if ((await client.next(timeoutMillis)) === packet(0x40, twoBytes(1))) {
        this.acknowledged.set(payload, topic);
      }
    });
  }

  /** Acknowledges the messages that have arrived, and returns their number. */
  async #receive(name: string, client: RawMqtt): Promise<number> {
    const packets = (await client.exchange()).filter((one) => one.charCodeAt(0) >> 4 === 3);
    for (const { topic, id, properties, payload } of packets.map(publishIn)) {
      this.#received.add([name, payload, topic, properties].join());
      client.send(packet(0x40, twoBytes(id)));
    }
    return packets.length;
  }
}
