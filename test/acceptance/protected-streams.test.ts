// Uses protected buckets and streams through nats.js, the HTTP gateway and MQTT.

import { expect, test } from "bun:test";
import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { Kvm } from "@nats-io/kv";
import { Objm } from "@nats-io/obj";
import { freePort } from "../support/held-ports.ts";
import { TestGateway } from "../support/http-gateway.ts";
import { field, publishPacket, RawMqtt } from "../support/raw-mqtt.ts";

const metadata = { "midge.protected": "true" };

test("keys and objects are replaced and deleted as usual, but their buckets are not", async () => {
  await using gateway = await TestGateway.startDirect();
  const client = await gateway.client();
  const values = await new Kvm(client).create("b", { history: 3, metadata });
  const objects = await new Objm(client).create("o", { metadata });
  await values.put("a", "1");
  await values.delete("a");
  await values.purge("a");
  for (const bytes of [300_000, 200_000]) {
    await objects.putBlob({ name: "f" }, new Uint8Array(bytes));
  }
  await objects.delete("f");
  expect((await objects.status()).size).toBeLessThan(1000);
  for (const request of [() => values.destroy(), () => objects.destroy()]) {
    await expect(request()).rejects.toThrow("midge.protected");
  }
  const remove = (path: string) => fetch(`${gateway.url}/v1/${path}`, { method: "DELETE" });
  expect((await remove("kvm/buckets/b/purge")).status).toBe(200);
  expect((await values.status()).values).toBe(0);
  for (const path of ["kvm/buckets/b", "objm/buckets/o"]) {
    const response = await remove(path);
    expect(`${response.status} ${await response.text()}`).toMatch(/^400 .*midge\.protected/);
  }
});

test("a rollup of all messages is refused over HTTP and MQTT", async () => {
  const port = freePort();
  await using gateway = await TestGateway.startDirect(
    `server_name: one\nmqtt { listen: "127.0.0.1:${port}" }`,
  );
  const client = await gateway.client();
  const { streams } = await jetstreamManager(client);
  await streams.add({ name: "S", allow_rollup_hdrs: true, metadata });
  await jetstream(client).publish("S");
  const init = { method: "POST", headers: { "NatsH-Nats-Rollup": "all" } };
  const response = await fetch(`${gateway.url}/v1/streams/S/messages/S`, init);
  expect(await response.text()).toContain("midge.protected");
  using device = await RawMqtt.connect(port, "device", { level: 5 });
  const properties = `\x26${field("Nats-Rollup")}${field("all")}`;
  device.send(publishPacket("S", "x", { level: 5, qos: 1, properties }));
  // The PUBACK has the reason code for an unspecified error.
  expect((await device.next())?.charCodeAt(4)).toBe(0x80);
  expect((await streams.info("S")).state).toMatchObject({ messages: 1, last_seq: 1 });
});
