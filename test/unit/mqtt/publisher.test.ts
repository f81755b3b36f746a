import { expect, test } from "bun:test";
import { maxAccountQueueBytes, QueueTotals } from "../../../src/mqtt/message/delivery-queue.ts";
import { noProperties } from "../../../src/mqtt/packet/properties.ts";
import type { Device } from "../../../src/mqtt/session/device.ts";
import { Publisher } from "../../../src/mqtt/session/publisher.ts";

test("QoS 2 messages that await PUBREL count towards the memory limit of the account", () => {
  const totals = new QueueTotals();
  const session = {
    version: 4,
    deps: { clock: { wallMillis: () => 0 }, options: () => ({}) },
    admission: { slotLimitsIn: () => ({ maxPayload: 2 ** 30 }) },
    connection: { write: () => undefined },
  };
  const publisher = new Publisher({
    session,
    home: { totals, store: null },
    stored: null,
  } as unknown as Device);
  const payload = new Uint8Array(1024 * 1024);
  const hold = (packetId: number): unknown =>
    publisher.onPublish({
      topic: "a",
      qos: 2,
      retain: false,
      properties: noProperties,
      payload,
      packetId,
    });
  const ofOthers = maxAccountQueueBytes - 20 * payload.length;
  totals.bytes = ofOthers;
  for (let packetId = 1; packetId <= 20; packetId++) {
    hold(packetId);
  }
  expect(() => hold(21)).toThrow("too many QoS 2 messages await PUBREL");
  publisher.close();
  expect(totals.bytes).toBe(ofOthers);
});
