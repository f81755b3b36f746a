// Runs the examples of MQTT.js and of Mosquitto's command-line clients against the server, in both
// protocol versions.

import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { connect } from "@nats-io/transport-node";
import { connectAsync, type IClientOptions, type IPublishPacket, type MqttClient } from "mqtt";
import { type MqttServer, startMqttServer } from "../support/mqtt-server.ts";

const hasMosquitto = ["pub", "sub", "rr"].every((name) => Bun.which(`mosquitto_${name}`) !== null);
const skipNote = hasMosquitto ? "" : " (skipped: mosquitto-clients is not installed)";

let server: MqttServer;
beforeAll(async () => {
  server = await startMqttServer('websocket { listen: "127.0.0.1:-1", no_tls: true }');
});
afterAll(() => server[Symbol.asyncDispose]());

function nextMessages(client: MqttClient, count: number): Promise<IPublishPacket[]> {
  const packets: IPublishPacket[] = [];
  return new Promise((resolve) =>
    client.on(
      "message",
      (_topic, _payload, packet) => packets.push(packet) === count && resolve(packets),
    ),
  );
}

function open(
  options: IClientOptions,
  url = `mqtt://127.0.0.1:${server.port}`,
): Promise<MqttClient> {
  return connectAsync(url, { reconnectPeriod: 0, ...options });
}

describe.each([4, 5] as const)("MQTT.js with protocol level %d", (protocolVersion) => {
  test.each(["TCP", "a websocket"])(
    "subscribes and publishes with each QoS over %s",
    async (kind) => {
      const client = await open(
        { protocolVersion },
        kind === "TCP" ? undefined : `${server.process.websocketUrl}/mqtt`,
      );
      const received = nextMessages(client, 3);
      expect(await client.subscribeAsync("presence", { qos: 2 })).toMatchObject([{ qos: 2 }]);
      for (const qos of [0, 1, 2] as const) {
        await client.publishAsync("presence", "Hello mqtt", { qos });
      }
      expect((await received).map(({ qos, payload }) => `${qos} ${payload}`)).toEqual(
        [0, 1, 2].map((qos) => `${qos} Hello mqtt`),
      );
      await client.unsubscribeAsync("presence");
      await client.endAsync();
    },
  );

  test("resumes a session, and receives a will that was published meanwhile", async () => {
    const topic = `status/${protocolVersion}`;
    const session = {
      protocolVersion,
      clientId: `js${protocolVersion}`,
      clean: false,
      properties: { sessionExpiryInterval: 60 },
    };
    const client = await open(session);
    await client.subscribeAsync(topic, { qos: 1 });
    await client.endAsync();
    const mortal = await open({ protocolVersion, will: { topic, payload: "offline", qos: 1 } });
    await mortal.endAsync(true);
    const received = nextMessages(client, 1);
    client.reconnect();
    expect(String((await received)[0]?.payload)).toBe("offline");
    await client.endAsync();
  });
});

test("MQTT.js assigns topic aliases, and its properties arrive unchanged", async () => {
  const client = await open({
    protocolVersion: 5,
    autoAssignTopicAlias: true,
    properties: { topicAliasMaximum: 5 },
  });
  const received = nextMessages(client, 2);
  const properties = {
    contentType: "text/plain",
    correlationData: Buffer.of(0, 255),
    userProperties: { unit: ["a", "b"] },
  };
  await client.subscribeAsync("alias/#", { qos: 1, properties: { subscriptionIdentifier: 9 } });
  await client.publishAsync("alias/a", "1", { qos: 1, properties: { ...properties } });
  await client.publishAsync("alias/a", "2", { qos: 1, properties: { ...properties } });
  const expected = { properties: { ...properties, subscriptionIdentifier: 9, topicAlias: 1 } };
  expect(await received).toMatchObject([expected, expected]);
  await client.endAsync();
});

/** Returns the output of a client, or throws if it fails. */
async function mosquitto(name: string, version: string, words: string): Promise<string> {
  const address = ["-h", "127.0.0.1", "-p", String(server.port), "-V", version];
  const child = Bun.spawn([`mosquitto_${name}`, ...address, ...words.split(" ")], {
    stderr: "pipe",
    timeout: 30_000,
  });
  const [output, errors, code] = await Promise.all([
    child.stdout.text(),
    child.stderr.text(),
    child.exited,
  ]);
  if (code !== 0 || errors !== "") {
    throw new Error(`mosquitto_${name} ${words} ended with ${code}: ${errors}`);
  }
  return output;
}

describe.skipIf(!hasMosquitto)(`Mosquitto's clients${skipNote}`, () => {
  test.each(["mqttv311", "mqttv5"])(
    "set, read and remove a retained message with %s",
    async (version) => {
      await mosquitto("pub", version, "-r -q 1 -t switches/kitchen_lights/status -m on");
      expect(await mosquitto("sub", version, "-t switches/+/status -v -C 1")).toBe(
        "switches/kitchen_lights/status on\n",
      );
      await mosquitto("pub", version, "-r -q 1 -t switches/kitchen_lights/status -n");
      await mosquitto("pub", version, "-r -q 2 -t switches/hall/status -m off");
      expect(await mosquitto("sub", version, "-t switches/# -q 2 -C 1")).toBe("off\n");
      await mosquitto("pub", version, "-r -q 1 -t switches/hall/status -n");
    },
  );

  test.each(["mqttv311", "mqttv5"])(
    "queue messages for a persistent session with %s",
    async (version) => {
      const session = `-c -i ${version} -q 2 -t sensors/${version}/+`;
      await mosquitto("sub", version, `${session} -E`);
      await mosquitto("pub", version, `-t sensors/${version}/temperature -m 32 -q 1 --repeat 2`);
      await mosquitto("pub", version, `-t sensors/${version}/humidity -m 60 -q 2`);
      expect(await mosquitto("sub", version, `${session} -C 3 -F %q:%p`)).toBe(
        "1:32\n1:32\n2:60\n",
      );
    },
  );

  test("carry properties, and call a NATS service", async () => {
    await mosquitto(
      "pub",
      "mqttv5",
      "-r -q 1 -t props -m x -D publish user-property unit celsius -D publish content-type text",
    );
    expect(await mosquitto("sub", "mqttv5", "-t props -C 1 -F %P|%C")).toBe("unit:celsius|text\n");
    const nats = await connect({ servers: server.process.url });
    nats.subscribe("clock.now", {
      callback: (_, message) => void message.respond(`noon in ${message.string()}`),
    });
    await nats.flush();
    expect(await mosquitto("rr", "mqttv5", "-t clock/now -e clock/reply -m Oslo")).toBe(
      "noon in Oslo\n",
    );
    await nats.close();
  });
});
