// Stores MQTT readings on a leaf node. The hub mirrors them, and catches up after an outage.

import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout } from "node:timers/promises";
import { jetstreamManager } from "@nats-io/jetstream";
import { connect } from "@nats-io/transport-node";
import { startServer } from "midge/node";
import mqtt from "mqtt";

const hub = await startServer({
  jetStream: { domain: "hub" },
  httpPort: 0,
  config: 'leafnodes { listen: "127.0.0.1:-1" }',
});
const monitor = async (endpoint) => (await fetch(`${hub.monitorUrl}/${endpoint}`)).json();
const hubUrl = `nats://127.0.0.1:${(await monitor("varz")).leaf.port}`;

// With its own JetStream domain, the edge stores messages without the hub.
const storeDir = mkdtempSync(join(tmpdir(), "midge-edge-"));
const configFile = join(storeDir, "edge.conf");
const edgeConfig = (isOnline) => `
  mqtt { listen: "127.0.0.1:-1" }
  leafnodes { remotes: [{ url: "${hubUrl}", disabled: ${!isOnline} }] }`;
writeFileSync(configFile, edgeConfig(true));
const edge = await startServer({
  name: "edge",
  configFile,
  jetStream: { domain: "edge", storeDir },
  definitions: { streams: [{ name: "READINGS", subjects: ["plant.>"] }] },
});

// Disabling the remote simulates a network outage.
async function setOnline(isOnline) {
  writeFileSync(configFile, edgeConfig(isOnline));
  await edge.reload();
  while ((await monitor("leafz")).leafnodes !== Number(isOnline)) {
    await setTimeout(50);
  }
}
await setOnline(true);

const hubClient = await connect({ servers: hub.url });
const atHub = await jetstreamManager(hubClient);
await atHub.streams.add({
  name: "PLANT",
  mirror: { name: "READINGS", external: { api: "$JS.edge.API" } },
});
const readings = await atHub.jetstream().consumers.get("PLANT");

// The MQTT topic plant/7/temp is the NATS subject plant.7.temp.
const sensor = await mqtt.connectAsync(edge.mqttUrl);
const report = (value) => sensor.publishAsync("plant/7/temp", value, { qos: 1 });
await report("21.5");

for await (const reading of await readings.consume()) {
  console.log(`hub received ${reading.subject} ${reading.string()}`);
  if (reading.seq === 1) {
    await setOnline(false);
    await report("22.0");
    await report("22.5");
    const { state } = await atHub.streams.info("PLANT");
    console.log(`outage: the hub has ${state.messages} of 3 readings`);
    await setOnline(true);
  } else if (reading.seq === 3) {
    break;
  }
}

await Promise.all([sensor.endAsync(), hubClient.close()]);
await Promise.all([edge.stop(), hub.stop()]);
rmSync(storeDir, { recursive: true });
