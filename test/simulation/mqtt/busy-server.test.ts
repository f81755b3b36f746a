// Tests MQTT clients on a server so busy that it puts their input off to later turns.

import { expect, test } from "bun:test";
import { TimeSlice } from "../../../src/base/scheduler.ts";
import { packet, subscribePacket } from "../../support/raw-mqtt.ts";
import { hello, MqttWorld, Wire } from "./mqtt-world.ts";

/** Simulated time stands still within a turn, so no budget would ever run out. */
function spendEveryBudget(): Disposable {
  const { prototype } = TimeSlice;
  const original = Object.getOwnPropertyDescriptor(prototype, "isSpent") ?? {};
  Object.defineProperty(prototype, "isSpent", { get: () => true });
  return { [Symbol.dispose]: () => Object.defineProperty(prototype, "isSpent", original) };
}

test("CONNACK comes first for clients that subscribe without waiting for it", async () => {
  const world = await MqttWorld.start("one server");
  await world.connect("first");
  using _ = spendEveryBudget();
  const wires = Array.from({ length: 10 }, () => new Wire(world.outside, 0));
  for (const [at, wire] of wires.entries()) {
    wire.send(hello(`device${at}`) + subscribePacket("a"));
  }
  await world.run();
  const replies = [packet(0x20, "\0\0"), packet(0x90, "\0\x01\0")];
  expect(wires.map((wire) => wire.take())).toEqual(wires.map(() => replies));
});
