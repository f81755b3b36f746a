// Tests large messages to several receivers whose outboxes may share one copy. Each receiver must
// get every byte, even if it reads slowly or others disconnect, and all memory must be released.

import { expect, test } from "bun:test";
import { OutgoingMessage } from "../../../src/base/outgoing-message.ts";
import type { Fabric } from "../../../src/wasm/fabric.ts";
import { noSlot } from "../../../src/wasm/fabric-handles.ts";
import { linkKind } from "../../../src/wasm/fabric-links.ts";
import { WasmFabric } from "../../../src/wasm/wasm-fabric.ts";
import { Dice } from "../../fuzz/delivery-dice.ts";
import { describeFabrics } from "./fabric-implementations.ts";
import { bytes, type Client, Stage } from "./fabric-stage.ts";

const chunkLength = 90_000;

interface Message {
  readonly headers: string;
  readonly body: string;
}

function messageOf(dice: Dice, number: number): Message {
  const length = dice.pick([10, 3000, 120_000, 140_000, 300_000]) + dice.below(9);
  const headers = dice.below(2) === 0 ? "" : "NATS/1.0\r\nA: b\r\n\r\n";
  return { headers, body: `${number}`.repeat(length) };
}

function frameOf(verb: string, middle: string, { headers, body }: Message): string {
  const sizes = headers === "" ? "" : `${headers.length} `;
  const prefix = headers === "" ? "" : "H";
  const length = headers.length + body.length;
  return `${prefix}${verb} a ${middle}${sizes}${length}\r\n${headers}${body}\r\n`;
}

/**
 * Sends the message in chunks, as a socket does. A message assembled from several chunks can be
 * shared.
 */
function publish(publisher: Client, message: Message): void {
  const frame = `${frameOf("PUB", "", message)}PING\r\n`;
  for (let start = 0; start < frame.length; start += chunkLength) {
    publisher.send(frame.slice(start, start + chunkLength));
  }
}

function bytesInUse(fabric: Fabric): number {
  return fabric instanceof WasmFabric ? fabric.bytesInUse() : 0;
}

class Receiver {
  readonly client: Client;
  readonly #sid: string;
  readonly #hasHeaders: boolean;
  expected = "";
  seen = "";

  constructor(here: Stage, number: number) {
    this.#sid = `${number}`;
    this.#hasHeaders = number !== 2;
    this.client = here.client({ headers: this.#hasHeaders });
    this.client.send(`SUB a ${number}\r\n`);
  }

  expect(message: Message): void {
    const shown = this.#hasHeaders ? message : { headers: "", body: message.body };
    this.expected += frameOf("MSG", `${this.#sid} `, shown);
  }

  take(limit: number): void {
    this.seen += this.client.take(limit);
  }
}

function run(here: Stage, dice: Dice): void {
  const receivers = [1, 2, 3, 4].map((number) => new Receiver(here, number));
  const publisher = here.client();
  const [leaver] = receivers;
  for (let number = 0; number < 6; number++) {
    const message = messageOf(dice, number);
    publish(publisher, message);
    for (const receiver of receivers) {
      receiver.expect(message);
      receiver.take(dice.below(400_000));
    }
  }
  leaver?.client.close();
  for (const receiver of receivers.slice(1)) {
    while (here.fabric.pendingBytes(receiver.client.slot) > 0) {
      receiver.take(1 + dice.below(200_000));
    }
    expect(receiver.seen === receiver.expected).toBe(true);
    receiver.client.close();
  }
  expect(leaver?.expected.startsWith(leaver.seen)).toBe(true);
  publisher.close();
}

function routeTo(here: Stage, subject: string): Client {
  const { account, fabric } = here;
  const link = here.client({ echo: false, noResponders: false });
  fabric.links.open(link.slot, {
    kind: linkKind.route,
    cluster: "",
    namesAccount: false,
    takesOrigin: true,
  });
  fabric.links.subscribe({ link: link.slot, account, subject, queue: "", weight: 1, cluster: "" });
  return link;
}

/** Publishes the body in parts, as a replication frame is. Returns what a route should receive. */
function publishParts(here: Stage, body: string): string {
  const bodyParts = [bytes(body.slice(0, 7)), bytes(body.slice(7))];
  const empty = { reply: "", headers: bytes(""), body: bytes("") };
  here.fabric.publish({ account: here.account, origin: noSlot, subject: "a", ...empty, bodyParts });
  return `RMSG a ${body.length}\r\n${body}\r\n`;
}

/** Delivers the message as a consumer does. */
function deliver(here: Stage, { headers, body }: Message): void {
  const outgoing = new OutgoingMessage();
  outgoing.toBytes = bytes("a");
  outgoing.toLength = 1;
  outgoing.headerBytes = bytes(headers);
  outgoing.headerLength = headers.length;
  outgoing.bodyBytes = bytes(body);
  outgoing.bodyLength = body.length;
  here.fabric.deliver(here.account, outgoing);
}

describeFabrics("large messages", (implementation) => {
  test("from a stream are not copied into an outbox, which needs one block for all control lines", () => {
    const here = new Stage(implementation.create(1));
    const receiver = new Receiver(here, 1);
    for (let number = 0; number < 8; number++) {
      const message = { headers: "", body: `${number}`.repeat(128 * 1024) };
      deliver(here, message);
      receiver.expect(message);
    }
    if (here.fabric instanceof WasmFabric) {
      expect(here.fabric.memoryStatistics().outboxBytes).toBe(2048);
    }
    expect(receiver.client.received() === receiver.expected).toBe(true);
  });

  test("from a stream arrive intact between small ones at several slow receivers, and leak no memory", () => {
    const here = new Stage(implementation.create(1));
    const inUse: number[] = [];
    for (let seed = 1; seed <= 10; seed++) {
      const dice = new Dice(seed);
      const receivers = [1, 2, 3].map((number) => new Receiver(here, number));
      const leaver = new Receiver(here, 4);
      for (let number = 0; number < 10; number++) {
        const message = messageOf(dice, number);
        deliver(here, message);
        for (const receiver of receivers) {
          receiver.expect(message);
          receiver.seen += receiver.client.take(dice.below(200_000));
        }
      }
      leaver.client.close();
      for (const { client, seen, expected } of receivers) {
        expect(seen + client.received() === expected).toBe(true);
        client.close();
      }
      inUse.push(bytesInUse(here.fabric));
    }
    expect(new Set(inUse).size).toBe(1);
  });

  test("in parts are not copied into a link's outbox, and count as pending", () => {
    const here = new Stage(implementation.create(1));
    const link = routeTo(here, "a");
    const frame = publishParts(here, "x".repeat(1_000_000));
    expect(here.fabric.pendingBytes(link.slot)).toBe(frame.length);
    if (here.fabric instanceof WasmFabric) {
      expect(here.fabric.memoryStatistics().outboxBytes).toBeLessThan(10_000);
    }
    expect(link.received() === frame).toBe(true);
  });

  test("in parts arrive intact at slow links and internal subscribers, and leak no memory", () => {
    const here = new Stage(implementation.create(1));
    here.fabric.subscribeInternal(here.account, "a", "", 9);
    const inUse: number[] = [];
    for (let seed = 1; seed <= 10; seed++) {
      const dice = new Dice(seed);
      const [slow, leaver] = [routeTo(here, "a"), routeTo(here, "a")];
      const bodies = [0, 1, 2, 3, 4, 5].map((number) => messageOf(dice, number).body);
      let [expected, seen] = ["", ""];
      for (const body of bodies) {
        expected += publishParts(here, body);
        seen += slow.take(dice.below(200_000));
        if (dice.below(2) === 0) {
          here.routeRows();
        }
      }
      leaver.close();
      here.routeRows();
      expect(seen + slow.received() === expected).toBe(true);
      expect(
        Bun.deepEquals(
          here.rows.splice(0).map(({ body }) => body),
          bodies,
        ),
      ).toBe(true);
      slow.close();
      inUse.push(bytesInUse(here.fabric));
    }
    expect(new Set(inUse).size).toBe(1);
  });

  test("arrive intact at each of several receivers, and leak no memory", () => {
    const here = new Stage(implementation.create(1));
    const inUse: number[] = [];
    for (let seed = 1; seed <= 20; seed++) {
      run(here, new Dice(seed));
      inUse.push(bytesInUse(here.fabric));
    }
    expect(new Set(inUse).size).toBe(1);
  });

  test("are not copied per receiver, however large they are", () => {
    const here = new Stage(implementation.create(1));
    const receivers = [1, 2, 3, 4].map((number) => new Receiver(here, number));
    const body = "x".repeat(40_000_000);
    const publisher = here.client({ maxPayload: body.length });
    publish(publisher, { headers: "", body });
    publish(publisher, { headers: "", body });
    for (const { client } of receivers) {
      expect(here.fabric.pendingBytes(client.slot)).toBeGreaterThan(2 * body.length);
    }
    if (here.fabric instanceof WasmFabric) {
      expect(here.fabric.memoryStatistics().outboxBytes).toBeLessThan(body.length);
    }
    for (const { client } of [...receivers, { client: publisher }]) {
      client.close();
    }
  });

  test("can be read by internal subscribers while outboxes still refer to them", () => {
    const here = new Stage(implementation.create(1));
    here.fabric.subscribeInternal(here.account, "a", "", 9);
    const [one, other] = [new Receiver(here, 1), new Receiver(here, 3)];
    const message = { headers: "", body: "inside ".repeat(50_000) };
    publish(here.client(), message);
    publish(here.client(), message);
    expect(here.rows.map(({ body }) => body === message.body)).toEqual([true, true]);
    for (const receiver of [one, other]) {
      receiver.expect(message);
      receiver.expect(message);
      receiver.take(Number.POSITIVE_INFINITY);
      expect(receiver.seen === receiver.expected).toBe(true);
    }
  });

  // nats-server compresses up to 1 MiB into one chunk. A PING interrupts a part before its end.
  test.each(["", "PING\r\n"])(
    "an internal subscriber gets every message of a chunk that exceeds the input window (%j)",
    (between) => {
      const here = new Stage(implementation.create(1));
      here.fabric.subscribeInternal(here.account, "a", "", 1);
      const bodies = Array.from({ length: 200 }, (_, number) => `${number},`.repeat(2500));
      const frames = bodies.map(
        (body, at) => frameOf("PUB", "", { headers: "", body }) + (at % 20 === 0 ? between : ""),
      );
      here.client().send(frames.join(""));
      expect(here.rows.map(({ body }, at) => body === bodies[at])).toEqual(bodies.map(() => true));
    },
  );
});
