// Follows the procedure that `backup restore` advises when devices have recreated the streams of
// MQTT on servers that lost their disks.

import { expect, test } from "bun:test";
import { publishPacket as publish, subscribePacket as subscribe } from "../../support/raw-mqtt.ts";
import { commandResult } from "../../support/run-command.ts";
import { ip } from "../cluster/configured-servers.ts";
import { MqttWorld } from "../mqtt/mqtt-world.ts";

const kept = { expiry: 1 };
const streams = ["$MQTT_log", "$MQTT_rmsgs"];

test.each(["one server", "a cluster"] as const)(
  "sessions, their queues and retained messages are restored without the mqtt block, on %s",
  async (shape) => {
    const world = await MqttWorld.start(shape);
    const { servers, fronts } = world;
    const operator = servers.simulation.machine("10.0.9.9");
    const backup = async (action: string, ...names: readonly string[]): Promise<string> => {
      const args = ["backup", action, "/backups", ...names, "-s", ip(0)];
      const { code, text } = await servers.finish(commandResult(operator.begin(), args));
      return `${code} ${text}`;
    };
    const startAll = async (hasMqtt: boolean): Promise<void> => {
      for (const at of fronts) {
        const config = world.config(at, "");
        servers.start(at, hasMqtt ? config : config.replace(/mqtt \{[^}]*\}/, ""));
      }
      await world.run(5000);
    };
    const restartAll = async (hasMqtt: boolean): Promise<void> => {
      for (const at of fronts) {
        await servers.finish(servers.at(at).stop());
        servers.kill(at);
      }
      await startAll(hasMqtt);
    };
    await world.say(await world.connect("printer", kept), subscribe("print", 1), "\xe0\0");
    await world.say(
      await world.connect("lamp"),
      publish("print", "page", { qos: 1 }),
      publish("state", "on", { qos: 1, id: 2, retain: true }),
    );
    expect(await backup("create")).toStartWith("0 ");
    for (const at of fronts) {
      const { disk } = servers.host(at);
      disk.removeDirectory("/data");
      servers.kill(at);
    }
    await startAll(true);
    await world.connect("sensor", kept);
    expect(await backup("restore")).toMatch(
      /^1 .*without their mqtt block, delete \$MQTT_log and \$MQTT_rmsgs, restore both/s,
    );

    await restartAll(false);
    const client = await world.nats();
    for (const name of streams) {
      const reply = await servers.finish(client.request(`$JS.API.STREAM.DELETE.${name}`, ""));
      expect(reply?.body).toContain('"success":true');
    }
    expect(await backup("restore", ...streams)).toStartWith("0 ");
    await restartAll(true);
    const printer = await world.connect("printer", kept);
    expect([printer.connack, ...printer.take()]).toEqual([
      "\x20\x02\x01\0",
      publish("print", "page", { qos: 1, id: 1 }),
    ]);
    expect((await world.say(printer, subscribe("state"))).at(-1)).toBe(
      publish("state", "on", { retain: true }),
    );
  },
  60_000,
);
