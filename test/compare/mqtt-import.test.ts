// Tests that the MQTT sessions and retained messages that nats-server has stored are there after
// Midge has imported its store.

import { describe, expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { freePort } from "../support/held-ports.ts";
import { Deployment } from "../support/nats-stores/deployment.ts";
import {
  connectPacket,
  packet,
  publishPacket,
  RawMqtt,
  subscribePacket,
  twoBytes,
} from "../support/raw-mqtt.ts";
import { runProgram } from "../support/server-process.ts";
import { waitUntil } from "../support/wait-until.ts";
import { hasReference, referenceCommand, skipNote } from "./both-servers.ts";

const login = { user: "a", password: "a" } as const;
const persistent = { ...login, isPersistent: true } as const;

class MqttDeployment extends Deployment {
  readonly ports: readonly number[] = [freePort(), freePort(), freePort()];

  override configOf(index: number): string {
    return `${super.configOf(index)}\nmqtt { listen: "127.0.0.1:${this.ports[index]}" }`;
  }
}

async function send(client: RawMqtt, bytes: string): Promise<string | null> {
  client.send(bytes);
  return await client.next();
}

async function fill(port: number): Promise<void> {
  const connect = (id: string): Promise<RawMqtt> =>
    waitUntil(id, () => RawMqtt.connect(port, id, persistent).catch(() => null), 60_000);
  using sensor = await connect("sensor");
  using other = await connect("other");
  await send(other, subscribePacket("plant/+", 1));
  other.send(packet(0xe0));
  await send(sensor, publishPacket("plant/early", "before the subscription", { qos: 1 }));
  using meter = await connect("meter");
  for (const [filter, qos] of [
    ["plant/#", 2],
    ["plant/+", 1],
    ["/live/v1.0", 0],
  ] as const) {
    await send(meter, subscribePacket(filter, qos));
  }
  await send(sensor, publishPacket("plant/a/b", "acknowledged", { qos: 1 }));
  const first = (await meter.next()) ?? "";
  await meter.exchange(packet(0x40, first.slice(13, 15)));
  await send(sensor, publishPacket("plant/a/b", "in flight", { qos: 1 }));
  await meter.next();
  meter.send(packet(0xe0));
  await meter.untilClosed();
  await send(sensor, publishPacket("plant/7", "overlapping", { qos: 1 }));
  await send(sensor, publishPacket("plant", "parent", { qos: 2, id: 5 }));
  await send(sensor, packet(0x62, twoBytes(5)));
  await send(sensor, publishPacket("plant/a/c", "unreleased", { qos: 2, id: 6 }));
  await send(sensor, publishPacket("state/v1.0", "kept", { qos: 1, retain: true }));
  await send(sensor, publishPacket("state/old", "replaced", { qos: 1, retain: true }));
  await send(sensor, publishPacket("state/old", "", { qos: 1, retain: true }));
}

describe.skipIf(!hasReference)(`the MQTT state of nats-server${skipNote}`, () => {
  test.each([1, 3] as const)(
    "is imported on %d servers",
    async (servers) => {
      const root = mkdtempSync(join(tmpdir(), "midge-import-"));
      using _ = { [Symbol.dispose]: () => rmSync(root, { recursive: true, force: true }) };
      await using deployment = new MqttDeployment(root, { servers });
      const portOf = (index: number): number => deployment.ports[index % servers] ?? 0;
      await deployment.start(referenceCommand);
      await fill(portOf(0));
      await deployment.stop();
      const check = await runProgram(["import", "--check", deployment.storeOf(0)], root, 60_000);
      expect(check.stdout).toContain("MQTT sessions");

      await deployment.start();
      using meter = await RawMqtt.open(portOf(0));
      using sensor = await RawMqtt.open(portOf(1));
      const replies = await Promise.all([
        send(meter, connectPacket("meter", persistent)),
        send(sensor, connectPacket("sensor", persistent)),
      ]);
      expect(replies).toEqual(["\x20\x02\x01\0", "\x20\x02\x01\0"]);
      await send(sensor, packet(0x62, twoBytes(6)));
      expect(await meter.take(4)).toEqual([
        publishPacket("plant/a/b", "in flight", { qos: 1, id: 1 }),
        publishPacket("plant/7", "overlapping", { qos: 1, id: 2 }),
        publishPacket("plant", "parent", { qos: 2, id: 3 }),
        publishPacket("plant/a/c", "unreleased", { qos: 2, id: 4 }),
      ]);
      using viewer = await RawMqtt.connect(portOf(0), "viewer", login);
      expect(await viewer.exchange(subscribePacket("state/#"))).toEqual([
        packet(0x90, "\0\x01\0"),
        publishPacket("state/v1.0", "kept", { retain: true }),
      ]);
      await viewer.exchange(publishPacket("/live/v1.0", "now"));
      expect(await meter.next()).toBe(publishPacket("/live/v1.0", "now"));
      expect(
        deployment.log().match(/imported 3 sessions of nats-server with 6 queued/g),
      ).toHaveLength(1);

      // A session that has ended does not return at the next start.
      (await RawMqtt.connect(portOf(0), "other", login))[Symbol.dispose]();
      await deployment.stop();
      await deployment.start();
      using other = await RawMqtt.open(portOf(2));
      expect(await send(other, connectPacket("other", persistent))).toBe("\x20\x02\0\0");
    },
    300_000,
  );
});
