// Tests that replies across gateways reach the requester, even before its interest has propagated
// to the other cluster.

import { beforeEach, expect, test } from "bun:test";
import { noSlot } from "../../../src/wasm/fabric-handles.ts";
import { type LinkKind, linkKind } from "../../../src/wasm/fabric-links.ts";
import { describeFabrics } from "./fabric-implementations.ts";
import { bytes, type Client, Stage } from "./fabric-stage.ts";

const { route, gateway, leaf } = linkKind;

describeFabrics("responses across gateways", ({ create }) => {
  let here: Stage;
  let far: Client;
  let near: Client;

  beforeEach(() => {
    here = new Stage(create(1));
    here.fabric.links.nameAccount(here.account, "A");
    here.fabric.links.nameGateway("clustr", "server", "C");
    far = link(gateway, "farclu");
    near = link(route, "nearby");
  });

  function link(kind: LinkKind, peer = ""): Client {
    const client = here.client({ echo: false, noResponders: false });
    const options = { kind, cluster: kind === leaf ? "l" : "", takesOrigin: kind === route, peer };
    here.fabric.links.open(client.slot, { ...options, namesAccount: kind !== leaf });
    return client;
  }

  test("a reply subject is wrapped for routing if its subscription is recent", () => {
    far.send("RS+ A q\r\n");
    near.send("RS+ A q\r\n");
    const client = here.client();
    client.send("SUB in.* 1\r\nPUB q in.1 2\r\nhi\r\nPUB q other 1\r\nx\r\n");
    expect(far.received()).toBe(
      "RMSG A q _GR_.clustr.server.in.1 2\r\nhi\r\nRMSG A q other 1\r\nx\r\n",
    );
    expect(near.received()).toBe("RMSG A q in.1 2\r\nhi\r\nRMSG A q other 1\r\nx\r\n");
    for (let turns = 0; turns < 2; turns++) {
      here.now += 2500;
      client.send("PUB q in.1 1\r\nx\r\n");
    }
    expect(far.received()).toEndWith("RMSG A q in.1 1\r\nx\r\n");
  });

  test("the responder sees the unwrapped reply subject, and the response goes only to the gateway", () => {
    const client = here.client();
    client.send("SUB q 1\r\nSUB in.1 2\r\n");
    near.send("RMSG A q _GR_.farclu.farsrv.in.1 2\r\nhi\r\n");
    expect(client.received()).toBe("MSG q 1 in.1 2\r\nhi\r\n");
    client.send("PUB in.1 3\r\nyes\r\n");
    expect([client.received(), far.received()]).toEqual([
      "",
      "RMSG A _GR_.farclu.farsrv.in.1 3\r\nyes\r\n",
    ]);
    here.now += 2500;
    client.send("PUB in.1 3\r\nyes\r\n");
    expect([client.received(), far.received()]).toEqual(["MSG in.1 2 3\r\nyes\r\n", ""]);
  });

  test("a response is awaited for as long as its way back is remembered", () => {
    const client = here.client();
    const awaited = (): readonly boolean[] =>
      ["in.1", "in.2"].map((subject) => here.fabric.awaitsResponse(here.account, subject));
    client.send("SUB q 1\r\n");
    near.send("RMSG A q _GR_.farclu.farsrv.in.1 2\r\nhi\r\n");
    expect(awaited()).toEqual([true, false]);
    here.now += 2500;
    client.send("PING\r\n");
    expect(awaited()).toEqual([false, false]);
  });

  test("an acknowledgement is wrapped only until the gateway has interest in it", () => {
    here.client().send("SUB q 1\r\n");
    near.send("RMSG A q _GR_.farclu.farsrv.$JS.ACK.1 2\r\nhi\r\n");
    here.publish("$JS.ACK.1", "");
    expect(far.received()).toStartWith("RMSG A _GR_.farclu.farsrv.$JS.ACK.1 ");
    far.send("RS+ A $JS.ACK.*\r\n");
    here.publish("$JS.ACK.1", "");
    expect(far.received()).toStartWith("RMSG A $JS.ACK.1 ");
  });

  test("a traced response gets a hop number as on any link", () => {
    here.client().send("SUB q 1\r\n");
    near.send("RMSG A q _GR_.farclu.farsrv.in.1 2\r\nhi\r\n");
    const trace = { headers: bytes("NATS/1.0\r\nHop: "), hops: 1, isOnly: false };
    const answer = (): number => here.publish("in.1", "yes", { headers: "NATS/1.0\r\n\r\n" });
    const { passedTo, chosen } = here.fabric.links.follow(trace, answer);
    expect([passedTo, chosen]).toEqual([far.slot, []]);
    const block = "NATS/1.0\r\nHop: 2\r\n\r\n";
    expect(far.received()).toBe(`HMSG A _GR_.farclu.farsrv.in.1 20 23\r\n${block}yes\r\n`);
    const plain = (): number => here.publish("other", "x");
    expect(here.fabric.links.follow(trace, plain).passedTo).toBe(noSlot);
  });

  test("further links get the reply subject unchanged", () => {
    const leafnode = link(leaf);
    leafnode.send("LS+ q\r\n");
    far.send("RMSG A q _GR_.farclu.farsrv.in.1 1\r\nx\r\n");
    expect(leafnode.received()).toBe("LMSG q _GR_.farclu.farsrv.in.1 1\r\nx\r\n");
    leafnode.send("LMSG _GR_.farclu.farsrv.in.1 1\r\ny\r\n");
    expect(far.received()).toBe("RMSG A _GR_.farclu.farsrv.in.1 1\r\ny\r\n");
  });

  test("a returning response is published on the original reply subject", () => {
    const client = here.client();
    client.send("SUB in.1 1\r\n");
    near.send("RS+ A in.1\r\n");
    far.send("RMSG A _GR_.clustr.server.in.1 1\r\na\r\n");
    expect([client.received(), near.received()]).toEqual([
      "MSG in.1 1 1\r\na\r\n",
      "RMSG A in.1 1\r\na\r\n",
    ]);
    far.send("RMSG A _GR_.clustr.nearby.in.1 1\r\nb\r\n");
    expect([client.received(), near.received()]).toEqual([
      "",
      "RMSG A _GR_.clustr.nearby.in.1 1\r\nb\r\n",
    ]);
    near.send("RMSG A _GR_.clustr.server.in.1 1\r\nc\r\n");
    far.send("RMSG A _GR_.others.server.in.1 1\r\nd\r\n");
    expect(client.received()).toBe("MSG in.1 1 1\r\nc\r\n");
  });

  test("a returning response is not sent back to a cluster that has used the same reply subject", () => {
    const client = here.client();
    client.send("SUB q 1\r\nSUB in.1 2\r\n");
    far.send("RMSG A q _GR_.farclu.farsrv.in.1 0\r\n\r\n");
    client.received();
    for (const from of [link(gateway), near]) {
      from.send("RMSG A _GR_.clustr.server.in.1 1\r\na\r\n");
      expect([client.received(), far.received()]).toEqual(["MSG in.1 2 1\r\na\r\n", ""]);
    }
  });

  test("the response to a request that was passed on to a third cluster follows the requester's interest", () => {
    const [client, third] = [here.client(), link(gateway, "thirdc")];
    client.send("SUB q 1\r\n");
    third.send("RS+ A w\r\n");
    far.send("RS+ A in.1\r\nRMSG A q _GR_.farclu.farsrv.in.1 0\r\n\r\n");
    client.send("PUB w in.1 0\r\n\r\n");
    expect(third.received()).toBe("RMSG A w _GR_.clustr.server.in.1 0\r\n\r\n");
    third.send("RMSG A _GR_.clustr.server.in.1 1\r\na\r\n");
    expect(far.received()).toBe("RMSG A in.1 1\r\na\r\n");
  });

  test("a response follows its requester to the server that has passed it on", () => {
    near.send("RS+ A in.1\r\nRMSG A _GR_.clustr.server.in.1 1\r\na\r\n");
    expect(near.received()).toBe("RMSG A in.1 1\r\na\r\n");
  });

  test("a JetStream delivery shows its stream subject, and its acknowledgement is routed back", () => {
    const client = here.client();
    client.send("SUB in.x 7\r\n");
    const ack = "$JS.ACK.S.C.1.2.2.1797775364974893699.0";
    far.send(`RMSG A in.x _GR_.farclu.farsrv.${ack}@s.two 2\r\nhi\r\n`);
    expect(client.received()).toBe(`MSG s.two 7 ${ack} 2\r\nhi\r\n`);
    client.send(`PUB ${ack} 0\r\n\r\n`);
    expect(far.received()).toBe(`RMSG A _GR_.farclu.farsrv.${ack} 0\r\n\r\n`);
  });

  test("a response that is a JetStream delivery shows its stream subject", () => {
    const client = here.client();
    client.send("SUB in.1 1\r\n");
    const ack = "$JS.ACK.S.C.1.2.2.1797775364974893699.0";
    far.send(`RMSG A _GR_.clustr.server.in.1 _GR_.farclu.farsrv.${ack}@s.two 2\r\nhi\r\n`);
    expect(client.received()).toBe(`MSG s.two 1 ${ack} 2\r\nhi\r\n`);
    client.send(`PUB ${ack} 0\r\n\r\n`);
    expect(far.received()).toBe(`RMSG A _GR_.farclu.farsrv.${ack} 0\r\n\r\n`);
  });

  test("the reply subject is also wrapped for a requester behind a leaf node", () => {
    far.send("RS+ A q\r\n");
    const leafnode = link(leaf);
    leafnode.send("LS+ in.*\r\nLMSG q in.1 1\r\nx\r\nLMSG q other 1\r\ny\r\n");
    expect(far.received()).toBe(
      "RMSG A q _GR_.clustr.server.in.1 1\r\nx\r\nRMSG A q other 1\r\ny\r\n",
    );
  });

  test("a diverted account's messages and responses use the other link until that is undone", () => {
    const second = link(gateway);
    far.send("RS+ A w\r\n");
    here.fabric.links.divert(far.slot, here.account, second.slot);
    const client = here.client();
    client.send("SUB q 1\r\n");
    link(gateway).send("RMSG A q _GR_.farclu.farsrv.in 0\r\n\r\n");
    client.send("PUB w 1\r\nx\r\nPUB in 1\r\ny\r\n");
    expect([far.received(), second.received()]).toEqual([
      "",
      "RMSG A w 1\r\nx\r\nRMSG A _GR_.farclu.farsrv.in 1\r\ny\r\n",
    ]);
    here.fabric.links.divert(far.slot, here.account, noSlot);
    here.publish("w", "z");
    expect([far.received(), second.received()]).toEqual(["RMSG A w 1\r\nz\r\n", ""]);
  });

  test("a silenced gateway and its successor write each message once to the link that both are diverted to", () => {
    const [backlog, next, client] = [link(gateway), link(gateway, "farclu"), here.client()];
    const frames = "RMSG A w 1\r\nx\r\nRMSG A _GR_.farclu.farsrv.in 1\r\ny\r\n";
    const publish = (): readonly string[] => {
      client.send("PUB w 1\r\nx\r\nPUB in 1\r\ny\r\n");
      return [backlog.received(), next.received()];
    };
    far.send("RS+ A w\r\n");
    next.send("RS+ A w\r\n");
    client.send("SUB q 1\r\n");
    link(gateway).send("RMSG A q _GR_.farclu.farsrv.in 0\r\n\r\n");
    here.fabric.links.divert(far.slot, null, backlog.slot);
    here.fabric.silenceSlot(far.slot);
    here.fabric.links.divert(next.slot, null, backlog.slot);
    expect(publish()).toEqual([frames, ""]);
    far.close();
    here.fabric.links.divert(next.slot, null, noSlot);
    expect(publish()).toEqual(["", frames]);
  });

  test("a kept inbox gets the messages of a gateway until its client has subscribed again", () => {
    const [inbound, next] = [link(gateway), link(route, "nextto")];
    const send = (): readonly string[] => {
      inbound.send("RMSG A in 0\r\n\r\nRMSG A _GR_.clustr.nearby.in 0\r\n\r\n");
      return [near.received(), next.received()];
    };
    near.send("RS+ A in _midge_standby 1\r\n");
    expect(send()).toEqual(["RMSG A in | _midge_standby 0\r\n\r\n".repeat(2), ""]);
    next.send("RS+ A in\r\n");
    expect(send()).toEqual(["", "RMSG A in 0\r\n\r\n".repeat(2)]);
    next.send("RMSG A _GR_.clustr.server.in 0\r\n\r\n");
    expect(next.received()).toBe("RMSG A in 0\r\n\r\n");
  });

  test("a queue message goes to the nearest of several clusters", () => {
    const nearer = link(gateway, "nearer");
    far.send("RS+ A w crew 1\r\n");
    nearer.send("RS+ A w crew 1\r\nRS+ A w other 1\r\n");
    here.fabric.links.setDistance(far.slot, 9000);
    here.fabric.links.setDistance(nearer.slot, 5000);
    here.publish("w", "x");
    expect([far.received(), nearer.received()]).toEqual(["", "RMSG A w | crew other 1\r\nx\r\n"]);
    here.fabric.links.setDistance(nearer.slot, 20_000);
    here.publish("w", "x");
    expect([far.received(), nearer.received()]).toEqual([
      "RMSG A w | crew 1\r\nx\r\n",
      "RMSG A w | other 1\r\nx\r\n",
    ]);
  });

  test("a leaf node shows the unwrapped reply subject, and sends the response to its hub wrapped", () => {
    const edge = new Stage(create(1));
    const hub = edge.client({ echo: false, noResponders: false });
    const options = { kind: linkKind.hub, cluster: "h", namesAccount: false, takesOrigin: false };
    edge.fabric.links.open(hub.slot, options);
    const responder = edge.client();
    responder.send("SUB q 1\r\n");
    hub.send("LS+ _GR_.>\r\nLMSG q _GR_.farclu.farsrv.in.1 2\r\nhi\r\n");
    expect(responder.received()).toBe("MSG q 1 in.1 2\r\nhi\r\n");
    responder.send("PUB in.1 3\r\nyes\r\n");
    expect(hub.received()).toBe("LMSG _GR_.farclu.farsrv.in.1 3\r\nyes\r\n");
  });

  test("without gateways, _GR_ subjects are ordinary subjects", () => {
    const alone = new Stage(create(1));
    const client = alone.client();
    client.send("SUB > 1\r\n");
    expect(alone.publish("_GR_.clustr.server.in.1", "x")).toBe(1);
    expect(client.received()).toBe("MSG _GR_.clustr.server.in.1 1 1\r\nx\r\n");
  });
});
