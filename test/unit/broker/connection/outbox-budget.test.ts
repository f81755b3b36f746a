import { describe, expect, test } from "bun:test";
import { type FakeClient, fabrics, openRig, type Rig } from "../broker-rig.ts";

const mebibyte = 2 ** 20;
/** The outboxes get a quarter of it. */
const memoryBudget = 64 * mebibyte;
const body = "x".repeat(32 * 1024);

function subscriber(rig: Rig, subject: string, room: number): FakeClient {
  const client = rig.client();
  client.connect();
  client.say(`SUB ${subject} 1\r\n`);
  client.socket.room = room;
  return client;
}

function outboxBytes({ broker }: Rig): number {
  return broker.memory.status().uses.find(({ use }) => use === "outboxes")?.bytes ?? 0;
}

describe.each(fabrics)("the memory budget over %s", (_name, makeFabric) => {
  test("disconnects the stuck subscribers with the largest backlogs, and no others", () => {
    const rig = openRig(makeFabric, { memoryBudget });
    const publisher = subscriber(rig, "none", Number.POSITIVE_INFINITY);
    const healthy = subscriber(rig, "*", Number.POSITIVE_INFINITY);
    const quiet = subscriber(rig, "rare", 0);
    const stuck = Array.from({ length: 10 }, () => subscriber(rig, "busy", 0));
    let [received, peak] = [0, 0];
    for (let count = 0; count < 600; count++) {
      publisher.say(`PUB ${count < 4 ? "rare" : "busy"} ${body.length}\r\n${body}\r\n`);
      while (publisher.socket.isPaused) {
        rig.time.advance(2);
      }
      received += healthy.socket.take().length;
      peak = Math.max(peak, outboxBytes(rig));
    }
    expect(peak).toBeLessThanOrEqual(memoryBudget / 4);
    expect(received).toBeGreaterThan(600 * body.length);
    expect(rig.broker.status().slowConsumers).toBe(stuck.length);
    expect(rig.log.lines.join("\n")).toContain(
      "Slow Consumer Detected: Memory budget for outboxes exceeded",
    );
    quiet.socket.makeRoom(Number.POSITIVE_INFINITY);
    expect(quiet.hear().length).toBeGreaterThan(4 * body.length);
  });

  test("suspends the publisher earlier when many subscribers are slow, and disconnects none of them", () => {
    const rig = openRig(makeFabric, { memoryBudget });
    const publisher = subscriber(rig, "none", Number.POSITIVE_INFINITY);
    const slow = Array.from({ length: 40 }, () => subscriber(rig, "busy", 0));
    let peak = 0;
    for (let count = 0; count < 24; count++) {
      publisher.say(`PUB busy ${body.length}\r\n${body}\r\n`);
      peak = Math.max(peak, outboxBytes(rig));
      while (publisher.socket.isPaused) {
        for (const { socket } of slow) {
          socket.makeRoom(16 * 1024);
          socket.take();
        }
        rig.time.advance(1);
      }
    }
    expect(peak).toBeLessThanOrEqual(memoryBudget / 4);
    expect(rig.broker.status().slowConsumers).toBe(0);
  });
});
