// Tests that no field that the server composes can change the structure of a protocol line.

import { beforeEach, describe, expect, test } from "bun:test";
import { OutgoingMessage } from "../../../src/base/outgoing-message.ts";
import { noSlot } from "../../../src/wasm/fabric-handles.ts";
import { linkKind } from "../../../src/wasm/fabric-links.ts";
import { describeFabrics } from "./fabric-implementations.ts";
import { bytes, type Client, Stage } from "./fabric-stage.ts";

const none: Uint8Array = bytes("");

describeFabrics("field guard", ({ create }) => {
  let here: Stage;
  let route: Client;
  let rejected: string[];

  beforeEach(() => {
    here = new Stage(create(1));
    rejected = [];
    const { fabric, account } = here;
    fabric.guard.onRejected = (field) => rejected.push(field);
    fabric.links.nameAccount(account, "A");
    route = here.client({ connected: false, echo: false, noResponders: false });
    const link = route.slot;
    fabric.links.open(link, {
      kind: linkKind.route,
      cluster: "",
      namesAccount: true,
      takesOrigin: true,
    });
    fabric.links.subscribe({ link, account, subject: ">", queue: "", weight: 1, cluster: "" });
  });

  describe.each(["a b", "a\tb", "a\rb", "longer.than.one.vector\nb"])("%j", (bad) => {
    test("fails only the message that has it as its subject or reply", () => {
      const { fabric, account } = here;
      fabric.subscribeInternal(account, "in", "", 1);
      here.onRow = (_, row) => fabric.forward(row, account, noSlot, bad, "");
      fabric.setMappedSubjects(account, ["mapped"]);
      const client = here.client();
      client.send("PUB mapped 0\r\n\r\n", () => fabric.publishMapped(client.slot, bad));
      const counts = [
        here.publish(bad, ""),
        here.publish("ok", "", { reply: bad }),
        fabric.deliver(account, OutgoingMessage.of(bytes(bad), none, none)),
        fabric.deliver(account, OutgoingMessage.of(bytes("ok"), none, none, none, bytes(bad))),
      ];
      here.publish("in", "");
      here.routeRows();
      expect(counts).toEqual([0, 0, 0, 0]);
      expect(route.received()).toBe("RMSG A in 0\r\n\r\n");
      expect(rejected).toEqual(new Array(6).fill(bad));
    });

    test("creates no subscription", () => {
      const { fabric, account } = here;
      const client = here.client();
      const primary = client.subscribe("ok", "1");
      const created: number[] = [
        fabric.subscribeInternal(account, bad, "", 1),
        fabric.subscribeInternal(account, "ok", bad, 1),
        client.subscribe(bad, "2"),
        fabric.addShadow(primary, account, bad, null),
        fabric.addShadow(primary, account, "other", bad),
      ];
      expect(created).toEqual([0, 0, 0, 0, 0]);
      expect(rejected).toEqual(new Array(5).fill(bad));
    });

    test("is delivered as one field if it is the subject of a stored message", () => {
      const client = here.client();
      client.subscribe("to", "1");
      here.fabric.deliver(here.account, OutgoingMessage.of(bytes("to"), none, none, bytes(bad)));
      expect(client.received()).toBe(`MSG ${bad.replace(/\s/, "_")} 1 0\r\n\r\n`);
    });
  });
});
