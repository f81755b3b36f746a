// Tests the 503 status for a request without responders: its receiver, its subscription, and its
// exclusion from statistics.

import { expect, test } from "bun:test";
import { noSlot } from "../../../src/wasm/fabric-handles.ts";
import { describeFabrics } from "./fabric-implementations.ts";
import { bytes, Stage } from "./fabric-stage.ts";

describeFabrics("no responders", (implementation) => {
  const stage = (): Stage => new Stage(implementation.create(1));
  const request = "PUB help inbox.1 0\r\n\r\n";
  const frame = (sid: string): string =>
    `HMSG inbox.1 ${sid} 36 36\r\nNATS/1.0 503\r\nNats-Subject: help\r\n\r\n\r\n`;

  test("a request without subscribers is answered with a 503 on the reply subject", () => {
    const client = stage().client();
    client.send(`SUB inbox.* 7\r\n${request}`);
    expect(client.received()).toBe(frame("7"));
  });

  test("one client or internal subscriber prevents the 503", () => {
    const here = stage();
    const client = here.client();
    client.send("SUB inbox.* 1\r\n");
    const responder = here.client();
    responder.send("SUB help q 1\r\n");
    client.send(request);
    expect(client.received()).toBe("");
    responder.close();
    here.fabric.subscribeInternal(here.account, "help", "", 1);
    client.send(request);
    expect(client.received()).toBe("");
  });

  test("the 503 is sent only to clients that enabled it and support headers", () => {
    const here = stage();
    for (const options of [{ noResponders: false }, { headers: false }]) {
      const client = here.client(options);
      client.send(`SUB inbox.* 1\r\n${request}`);
      expect(client.received()).toBe("");
    }
  });

  test("there is no 503 without a reply subject", () => {
    const client = stage().client();
    client.send("SUB > 1\r\nUNSUB 1\r\nSUB inbox.1 2\r\nPUB help 0\r\n\r\n");
    expect(client.received()).toBe("");
  });

  test("the 503 needs a plain subscription of the same client on the reply subject", () => {
    const here = stage();
    const [client, other] = [here.client(), here.client()];
    client.send("SUB inbox.* q 1\r\nSUB elsewhere 2\r\n");
    other.send("SUB inbox.> 3\r\n");
    client.send(request);
    expect(client.received()).toBe("");
    expect(other.received()).toBe("");
  });

  test("the 503 goes to the oldest of several matching subscriptions", () => {
    const client = stage().client();
    client.send(`SUB inbox.* q 1\r\nSUB inbox.> 2\r\nSUB inbox.1 3\r\n${request}`);
    expect(client.received()).toBe(frame("2"));
  });

  test("the 503 counts towards the limit of UNSUB, but not in the statistics", () => {
    const here = stage();
    const client = here.client();
    client.send(
      `SUB inbox.* 1\r\nUNSUB 1 3\r\n${request}${request}PUB inbox.1 1\r\nx\r\n${request}`,
    );
    expect(client.received()).toBe(`${frame("1").repeat(2)}MSG inbox.1 1 1\r\nx\r\n`);
    expect(here.fabric.slotCounters(client.slot)).toMatchObject({ outMessages: 1, outBytes: 1 });
    expect(here.fabric.totals()).toMatchObject({ outMessages: 1, outBytes: 1 });
  });

  test("a 503 that reaches the limit ends the subscription", () => {
    const here = stage();
    const client = here.client();
    client.send(`SUB inbox.1 1\r\nUNSUB 1 1\r\n${request}${request}PUB inbox.1 1\r\nx\r\n`);
    expect(client.received()).toBe(frame("1"));
    expect(here.fabric.subscriptionsOf(client.slot)).toEqual([]);
  });

  test("a publisher without echo that is the only subscriber has no responders", () => {
    const client = stage().client({ echo: false });
    client.send(`SUB inbox.* 1\r\nSUB help 2\r\n${request}`);
    expect(client.received()).toBe(frame("1"));
  });

  test("a subject that matches nothing has no responders", () => {
    const client = stage().client();
    client.send("SUB > 1\r\nPUB he..lp inbox.1 0\r\n\r\n");
    expect(client.received()).toBe(
      "HMSG inbox.1 1 38 38\r\nNATS/1.0 503\r\nNats-Subject: he..lp\r\n\r\n\r\n",
    );
  });

  test("a publish on behalf of a slot gets the 503, and one without a slot does not", () => {
    const here = stage();
    const client = here.client();
    client.send("SUB inbox.* 1\r\n");
    const { account } = here;
    const message = {
      account,
      subject: "help",
      reply: "inbox.1",
      headers: bytes(""),
      body: bytes(""),
    };
    here.fabric.publish({ ...message, origin: noSlot });
    expect(client.received()).toBe("");
    here.fabric.publish({ ...message, origin: client.slot });
    expect(client.received()).toBe(frame("1"));
  });

  test("the server can send the 503 itself, under the same conditions", () => {
    const here = stage();
    const [client, deaf, old] = [here.client(), here.client(), here.client({ headers: false })];
    client.send("SUB inbox.* 1\r\n");
    old.send("SUB inbox.* 1\r\n");
    for (const { slot } of [client, deaf, old]) {
      here.fabric.sendNoResponders(slot, "inbox.1", "help");
    }
    expect(client.received()).toBe(frame("1"));
    expect(deaf.received()).toBe("");
    expect(old.received()).toBe("");
  });
});
