// Tests how a slot hands its input over to a rate limit, and counts its consumer deliveries.

import { expect, test } from "bun:test";
import { outcome } from "../../../src/wasm/fabric.ts";
import { noSlot } from "../../../src/wasm/fabric-handles.ts";
import { describeFabrics } from "./fabric-implementations.ts";
import { bytes, Stage } from "./fabric-stage.ts";

describeFabrics("a metered slot", (implementation) => {
  test("stops once, before the first publish that has not begun", () => {
    const stage = new Stage(implementation.create(1));
    const { fabric } = stage;
    const client = stage.client();
    const { slot } = client;
    client.send("SUB a 1\r\nPUB a 3\r\nx");
    fabric.beginMetering(slot);
    expect(fabric.ingest(slot, bytes("yz\r\nPUB a 4\r\nmo"), 0)).toBe(outcome.beforePublish);
    expect(fabric.takeInput(slot)).toEqual(bytes("PUB a 4\r\nmo"));
    expect(client.received()).toBe("MSG a 1 3\r\nxyz\r\n");
    client.send("PUB a 4\r\nmore\r\n");
    expect(client.received()).toBe("MSG a 1 4\r\nmore\r\n");
  });

  test("counts the messages with a reply subject of JetStream", () => {
    const stage = new Stage(implementation.create(1));
    const { fabric } = stage;
    const client = stage.client();
    client.send("SUB a 1\r\n");
    fabric.beginMetering(client.slot);
    const { account } = fabric.describe(fabric.findSubscription(client.slot, "1"));
    for (const reply of ["", "$JS.ACK.S.C.1.1.1.1.0", "_INBOX.a", "$JS.FC.S.C.x", "$JSX.a"]) {
      fabric.publish({
        account,
        origin: noSlot,
        subject: "a",
        reply,
        headers: bytes(""),
        body: bytes(""),
      });
    }
    expect(fabric.takeConsumerDeliveries(client.slot)).toBe(2);
    expect(fabric.takeConsumerDeliveries(client.slot)).toBe(0);
  });
});
