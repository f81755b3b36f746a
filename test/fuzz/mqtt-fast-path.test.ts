// Compares the MQTT fast path of the WASM fabric with its twin, on random runs of common, unusual
// and damaged packets.

import { expect, test } from "bun:test";
import { type Fabric, outcome } from "../../src/wasm/fabric.ts";
import type { PermissionsRef } from "../../src/wasm/fabric-handles.ts";
import { opKind } from "../../src/wasm/fabric-ops.ts";
import {
  plainImplementation,
  wasmImplementationsFound,
} from "../contract/fabric/fabric-implementations.ts";
import { bytes, type Client, opText, Stage } from "../contract/fabric/fabric-stage.ts";
import { type Level, publishPacket } from "../support/raw-mqtt.ts";
import { scaled, seedOr } from "../support/seeds.ts";
import { Dice } from "./delivery-dice.ts";

const seed = seedOr(1);
/** Never reduced, because the test asserts that its rounds reach every kind of outcome. */
const rounds = scaled(150, 150);

const oddLevels = ["", "", "a.b", ".", "a b", "20", "2A", "*", ">", "+", "#", "$x"] as const;
const rareLevels = ["\xc3\xa9", "\0", "\t", "\x7f", "~", "spBv1.0", "x".repeat(255)] as const;
const oddTokens = ["/", "//", "a//b", "/20", "/2A", "/3E", "/2", "a/", "///", "+", "$x"] as const;
const plainHeader = "NATS/1.0\r\nNmqtt-Pub:0\r\n\r\n";

function topicOf(dice: Dice): string {
  const level = (): string => {
    const odd = dice.onceIn(4) ? dice.pick(rareLevels) : dice.pick(oddLevels);
    return dice.onceIn(6) ? odd : dice.pick(["a", "a", "b", "denied", "mapped"]);
  };
  return dice.many(1, 3, level).join("/");
}

/** The sizes are around those at which the remaining length or an outbox block grows. */
function payloadOf(dice: Dice): string {
  const around = dice.onceIn(30) ? dice.pick([1970, 16_370, 20_000]) : dice.pick([0, 0, 115]);
  return "p\r\n\0\xff".repeat(4100).slice(0, around + dice.below(16));
}

function packetOf(dice: Dice, level: Level): string {
  const whole = publishPacket(topicOf(dice), payloadOf(dice), {
    level,
    qos: dice.onceIn(30) ? 1 : 0,
    retain: dice.onceIn(30),
    properties: dice.onceIn(30) ? "\x01\x01" : "",
  });
  const at = dice.below(Math.min(whole.length, 8));
  const byte = String.fromCharCode(dice.pick([0, 1, 0x80, 0x81, 0xff, dice.below(256)]));
  return dice.onceIn(25) ? whole.slice(0, at) + byte + whole.slice(at + dice.below(2)) : whole;
}

function sendPackets(stage: Stage, client: Client, dice: Dice, said: string[]): void {
  const { fabric } = stage;
  const level = dice.pick<Level>([4, 5]);
  const packets = dice.many(1, 8, () => packetOf(dice, level)).join("");
  const sent = dice.onceIn(4) ? packets.slice(0, dice.below(packets.length)) : packets;
  let result = fabric.mqtt.ingest(client.slot, level, bytes(sent), stage.now);
  said.push(`took ${fabric.mqtt.taken === sent.length ? "all" : fabric.mqtt.taken}`);

  while (result !== outcome.done) {
    stage.routeRows();
    if (result === outcome.op) {
      said.push(opText(fabric.op));
      if (fabric.op.kind === opKind.mapped) {
        fabric.publishMapped(client.slot, "a.b");
      }
    }
    stage.routeRows();
    result = fabric.resume(client.slot);
  }
}

function publishFromNats(stage: Stage, dice: Dice): number {
  const token = (): string => (dice.onceIn(3) ? dice.pick(oddTokens) : dice.pick(["a", "b"]));
  const subject = dice.onceIn(20)
    ? `a.${"\xe9x".repeat(dice.pick([1, 256]))}`
    : dice.many(1, 3, token).join(".");
  return stage.publish(subject, payloadOf(dice), {
    reply: dice.onceIn(8) ? "reply" : "",
    headers: dice.pick(["", "", plainHeader, plainHeader, plainHeader.replace(":0", ":1")]),
  });
}

function subscriberOf(stage: Stage, dice: Dice, denying: PermissionsRef, receiver: number): Client {
  const filtersDenied = dice.onceIn(4);
  const client = stage.client({ maxPayload: 20_030 });
  if (filtersDenied) {
    client.set({ permissions: denying });
  }
  stage.fabric.mqtt.deliverAs(client.slot, dice.pick([4, 4, 5, 5, 0]));
  for (let sid = dice.between(1, 3); sid > 0; sid--) {
    // A queue group has one member, so that the random choice plays no part.
    const queue = dice.onceIn(5) ? `q${receiver}.${sid}` : "";
    const pattern = dice.pick([">", "a.>", "*", "*.b", "a"]);
    client.subscribe(pattern, String(sid), { receiver, queue, filtersDenied });
  }
  return client;
}

function transcript(stage: Stage, round: number): string[] {
  const { fabric } = stage;
  const dice = new Dice(seed * 1_000_003 + round);
  const denying = stage.permissions({ publishDeny: ["denied.>"], subscribeDeny: ["a.b"] });
  const clients = [1, 2, 3].map((receiver) => subscriberOf(stage, dice, denying, receiver));
  const nats = stage.client();
  nats.subscribe(">", "1");
  const said: string[] = [];
  stage.onRow = ({ receiver, subject, headers, body }) =>
    void said.push(`row ${receiver} ${subject} ${headers}${body}`);
  for (let step = 0; step < 8; step++) {
    if (dice.onceIn(3)) {
      said.push(`reached ${dice.many(1, 3, () => publishFromNats(stage, dice))}`);
    } else {
      sendPackets(stage, clients[dice.below(3)] ?? nats, dice, said);
    }
    stage.routeRows();
  }
  for (const client of [...clients, nats]) {
    said.push(JSON.stringify(fabric.slotCounters(client.slot), Object.keys(fabric.totals())));
    said.push(`got ${client.received()}`);
    client.close();
  }
  fabric.closePermissions(denying);
  stage.rows.length = 0;
  return said;
}

function stageOf(fabric: Fabric): Stage {
  const stage = new Stage(fabric);
  fabric.setMappedSubjects(stage.account, ["mapped.>"]);
  return stage;
}

test("the MQTT fast path gives the same bytes, rows and operations as its twin", () => {
  const twin = stageOf(plainImplementation.create(1));
  const others = wasmImplementationsFound.map(({ create }) => stageOf(create(1)));
  const missing = new Set([
    /^took all/,
    /^took 0/,
    /^took [1-9]/,
    /^publishDenied/,
    /^mapped/,
    /^row/,
    /^got 0/,
    /^got HMSG/,
  ]);
  for (let round = 0; round < rounds; round++) {
    const expected = transcript(twin, round);
    for (const other of others) {
      expect({ round, said: transcript(other, round) }).toEqual({ round, said: expected });
    }
    for (const event of missing) {
      if (expected.some((line) => event.test(line))) {
        missing.delete(event);
      }
    }
  }
  expect([...missing]).toEqual([]);
});
