// Links Midge as a leaf node to a nats-server that serves MQTT too, and whose JetStream stores the
// sessions of both.

import { expect, test } from "bun:test";
import { freePort } from "../support/held-ports.ts";
import { startMqttServer } from "../support/mqtt-server.ts";
import { publishPacket, RawMqtt, subscribePacket } from "../support/raw-mqtt.ts";
import { ServerProcess } from "../support/server-process.ts";
import { waitUntil } from "../support/wait-until.ts";
import { hasReference, referenceCommand, skipNote } from "./both-servers.ts";

test.skipIf(!hasReference)(
  `sessions on a leaf node and on a nats-server hub get each other's QoS 1 messages${skipNote}`,
  async () => {
    const [leafnodePort, port] = [freePort(), freePort()];
    const shared = 'default_js_domain { "$G": "" }';
    await using hub = await startMqttServer(
      `leafnodes { listen: "127.0.0.1:${leafnodePort}" }\n${shared}`,
      referenceCommand,
    );
    using onHub = await RawMqtt.connect(hub.port, "hub", { isPersistent: true });
    await onHub.exchange(subscribePacket("to/hub", 1));
    const remotes = `leafnodes { remotes: [{ url: "nats://127.0.0.1:${leafnodePort}" }] }`;
    await using leaf = await ServerProcess.start({
      config: `mqtt { listen: "127.0.0.1:${port}" }\n${remotes}\n${shared}`,
      monitoring: true,
    });
    await waitUntil("the link", async () => (await leaf.page("/leafz"))["leafnodes"] === 1, 30_000);
    using onLeaf = await RawMqtt.connect(port, "leaf", { isPersistent: true });
    await onLeaf.exchange(subscribePacket("to/leaf", 1));
    const [up, down] = ["to/hub", "to/leaf"].map((topic) => publishPacket(topic, "m", { qos: 1 }));
    await onLeaf.exchange(up);
    expect(await onHub.next()).toBe(up ?? "");
    onHub.send(down ?? "");
    expect(await onLeaf.next()).toBe(down ?? "");
  },
);
