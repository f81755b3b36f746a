// Uses the server as a program with MQTT.js, in both protocol versions and over every transport,
// beside a NATS client.

import { describe, expect, test } from "bun:test";
import { join } from "node:path";
import { connect, headers } from "@nats-io/transport-node";
import {
  connectAsync,
  connect as connectMqtt,
  type IClientOptions,
  type IPublishPacket,
  type MqttClient,
} from "mqtt";
import { issueCertificate, localNames } from "../support/certificate-authority.ts";
import { certificateFiles } from "../support/certificate-files.ts";
import {
  connectPacket,
  pingRequest,
  pingResponse,
  publishPacket,
  RawMqtt,
} from "../support/raw-mqtt.ts";
import { frame, handshake, opcode, RawWebsocket } from "../support/raw-websocket.ts";
import { ServerProcess } from "../support/server-process.ts";
import { waitUntil } from "../support/wait-until.ts";

const plain = 'mqtt { listen: "127.0.0.1:-1" }';

function start(config: string, store = "js"): Promise<ServerProcess> {
  return ServerProcess.start({
    config: `jetstream { store_dir: "${store}" }\n${config}`,
    files: certificateFiles,
    monitoring: true,
  });
}

async function urlOf(server: ServerProcess, scheme = "mqtt"): Promise<string> {
  const { port } = (await server.page("/varz"))["mqtt"] as { port: number };
  return `${scheme}://127.0.0.1:${port}`;
}

async function open(url: string, options: IClientOptions): Promise<MqttClient & AsyncDisposable> {
  const client = await connectAsync(url, { reconnectPeriod: 0, ...options }, false);
  client.on("error", () => undefined);
  return Object.assign(client, { [Symbol.asyncDispose]: () => client.endAsync(true) });
}

function messages(client: MqttClient, count: number): Promise<IPublishPacket[]> {
  const all: IPublishPacket[] = [];
  return new Promise((resolve) => {
    client.on("message", (_topic, _payload, packet) => all.push(packet) === count && resolve(all));
  });
}

test("a device may publish and close without waiting for CONNACK", async () => {
  await using server = await start(plain);
  const url = await urlOf(server);
  await using watcher = await open(url, {});
  await watcher.subscribeAsync("sleepy/+");
  const received = messages(watcher, 20);
  for (let count = 0; count < 20; count++) {
    using device = await RawMqtt.open(Number(new URL(url).port));
    const fields = { isPersistent: count % 2 === 0, will: { topic: "sleepy/will", payload: "" } };
    device.send(
      `${connectPacket(`device${count}`, fields)}${publishPacket("sleepy/data", "1")}\xe0\0`,
    );
  }
  expect((await received).map(({ topic }) => topic)).toEqual(Array(20).fill("sleepy/data"));
});

test("a websocket carries packets in any binary frames, and is closed by a text frame", async () => {
  await using server = await start(`${plain}\nwebsocket { listen: "127.0.0.1:-1", no_tls: true }`);
  using peer = await RawWebsocket.request(server.websocketPort, handshake({}, "/mqtt"));
  const sent = Buffer.from(connectPacket("device") + pingRequest, "latin1");
  peer.send(frame(opcode.binary, sent.subarray(0, 5)), frame(opcode.binary, sent.subarray(5)));
  await peer.until(pingResponse);
  peer.send(frame(opcode.text, publishPacket("a", "m")));
  expect(await peer.untilClosed()).toBe("1003 only binary messages are accepted");
});

describe.each([4, 5] as const)("MQTT.js with protocol level %d", (protocolVersion) => {
  test("connects over TLS and over a websocket, and exchanges messages with a NATS client", async () => {
    await using server = await start(`
      mqtt { host: "127.0.0.1", port: -1, tls { cert_file: server.pem, key_file: server.key } }
      websocket { listen: "127.0.0.1:-1", no_tls: true }`);
    await using secured = await open(await urlOf(server, "mqtts"), {
      protocolVersion,
      ca: certificateFiles["ca.pem"] ?? "",
      servername: "localhost",
    });
    await using browser = await open(`${server.websocketUrl}/mqtt`, {
      protocolVersion,
      forceNativeWebSocket: true,
    });
    const nats = await connect({ servers: server.url });
    await secured.publishAsync("plant/7/living room", "21", { qos: 2, retain: true });
    const received = messages(browser, 2);
    await browser.subscribeAsync("plant/#", { qos: 2 });
    const qos = headers();
    qos.set("Nmqtt-Pub", "1");
    nats.publish("plant.7.valve", "open", { headers: qos });
    // MQTT.js reports a QoS 2 message only at PUBREL.
    expect((await received).toSorted((one, other) => other.qos - one.qos)).toMatchObject([
      { topic: "plant/7/living room", qos: 2, retain: true },
      { topic: "plant/7/valve", qos: 1, retain: false },
    ]);
    await nats.close();
  });

  test("logs in with a client certificate, and moves its session from TLS to a secure websocket", async () => {
    const authority = issueCertificate({ subject: "authority", isCa: true });
    const own = issueCertificate({ issuer: authority, subject: "server", names: localNames });
    const tls =
      "tls { cert_file: own.pem, key_file: own.key, ca_file: ca.pem, verify_and_map: true }";
    await using server = await ServerProcess.start({
      config: `jetstream { store_dir: js }
        mqtt { listen: "127.0.0.1:-1", ${tls} }
        websocket { listen: "127.0.0.1:-1", ${tls} }
        authorization { users: [{ user: "CN=sensor", permissions { publish: "none" } }, { user: "CN=control" }] }`,
      files: { "ca.pem": authority.certificate, "own.pem": own.certificate, "own.key": own.key },
      monitoring: true,
    });
    const as = (subject: string, issuer = authority): IClientOptions => {
      const { certificate: cert, key } = issueCertificate({ issuer, subject });
      const properties = { sessionExpiryInterval: 600 };
      const tlsOptions = { cert, key, ca: authority.certificate };
      return { protocolVersion, clientId: subject, clean: false, properties, ...tlsOptions };
    };
    const url = await urlOf(server, "mqtts");
    const stranger = issueCertificate({ subject: "authority", isCa: true });
    await expect(open(url, as("sensor", stranger))).rejects.toThrow();
    await expect(open(url, as("unknown"))).rejects.toThrow("Not authorized");
    const sensor = await open(url, as("sensor"));
    await sensor.subscribeAsync("orders/+", { qos: 1 });
    // Only version 5 reports the denial.
    await sensor.publishAsync("orders/own", "denied", { qos: 1 }).catch(() => undefined);
    await sensor.endAsync();
    await using control = await open(url, as("control"));
    await control.publishAsync("orders/new", "open", { qos: 1 });

    const { cert = "", key = "" } = as("sensor");
    const socket = new WebSocket(`wss://localhost:${server.websocketPort}/mqtt`, {
      protocols: ["mqtt"],
      tls: { cert, key, ca: authority.certificate },
    });
    const fields = { level: protocolVersion, isPersistent: true };
    socket.onopen = () => socket.send(Buffer.from(connectPacket("sensor", fields), "latin1"));
    let input = "";
    socket.onmessage = ({ data }) => {
      input += Buffer.from(data).toString("latin1");
    };
    const queued = publishPacket("orders/new", "open", { level: protocolVersion, qos: 1 });
    await waitUntil("the queued message", () => input.endsWith(queued), 30_000);
    socket.close();
    expect(input.slice(2, 4)).toBe("\x01\0");
  });

  test("gets every acknowledged message in its session after kill -9", async () => {
    const session = {
      protocolVersion,
      clientId: "device",
      clean: false,
      properties: { sessionExpiryInterval: 600 },
    };
    await using first = await start(plain);
    const device = await open(await urlOf(first), session);
    await device.subscribeAsync("orders/+", { qos: 2 });
    await device.endAsync();
    await using from = await open(await urlOf(first), { protocolVersion });
    const payloads = Array.from({ length: 200 }, (_, at) => String(at));
    await Promise.all(
      payloads.map((payload) => from.publishAsync("orders/new", payload, { qos: 2 })),
    );
    first.signal("SIGKILL");
    await first.exited();
    await using second = await start(plain, join(first.directory, "js"));
    const again = connectMqtt(await urlOf(second), session);
    expect((await messages(again, 200)).map(({ payload }) => String(payload))).toEqual(payloads);
    await again.endAsync(true);
  });
});
