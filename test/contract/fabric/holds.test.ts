// Tests the holding of a stream's messages: what a gate takes, how frames mark it, who gets a
// released message, and the traffic log.

import { beforeEach, expect, test } from "bun:test";
import { required } from "../../../src/base/assert.ts";
import {
  type HoldRole,
  holdRole,
  leafHoldKey,
  maxLoggedPayloadBytes,
  maxTrafficLogBytes,
  maxTrafficLogMillis,
  moveHoldKey,
  observed,
} from "../../../src/base/holds.ts";
import { type InternalSource, interestSource } from "../../../src/wasm/fabric.ts";
import { noSlot } from "../../../src/wasm/fabric-handles.ts";
import { type LinkKind, linkKind } from "../../../src/wasm/fabric-links.ts";
import { describeFabrics } from "./fabric-implementations.ts";
import { bytes, type Client, Stage } from "./fabric-stage.ts";

const { route, gateway, leaf, hub } = linkKind;
const [stream, gate, observer, otherStream] = [1, 2, 3, 4];

describeFabrics("holds", ({ create }) => {
  let here: Stage;

  beforeEach(() => {
    here = new Stage(create(1));
    here.fabric.links.nameAccount(here.account, "A");
  });

  function link(
    kind: LinkKind,
    subject = "s",
    queue = "",
    takesHolds = false,
    takesMoves = false,
  ): Client {
    const { fabric, account } = here;
    const client = here.client({ echo: false, noResponders: false });
    const namesAccount = kind === route || kind === gateway;
    fabric.links.open(client.slot, {
      kind,
      cluster: namesAccount ? "" : `c${kind}`,
      namesAccount,
      takesOrigin: false,
      takesHolds,
      takesMoves,
    });
    fabric.links.subscribe({ link: client.slot, account, subject, queue, weight: 1, cluster: "" });
    return client;
  }

  function listen(
    receiver: number,
    role: HoldRole,
    key: number,
    source: InternalSource = interestSource.local,
  ): void {
    const { fabric, account } = here;
    fabric.holds.assign(fabric.subscribeInternal(account, "s", "", receiver, source), role, key);
  }

  function receivers(): readonly number[] {
    here.routeRows();
    return here.rows.splice(0).map(({ receiver }) => receiver);
  }

  function release(isLocal: boolean, key = 7): number {
    const message = {
      account: here.account,
      origin: noSlot,
      subject: "s",
      reply: "r",
      headers: bytes(""),
      body: bytes("x"),
    };
    return here.fabric.holds.release(message, key, isLocal);
  }

  test("a gate takes a message from its stream only, and tells routes and gateways", () => {
    listen(stream, holdRole.stream, 7);
    listen(otherStream, holdRole.stream, 8);
    listen(gate, holdRole.gate, 7, interestSource.route);
    const links = [link(route), link(gateway), link(leaf)];
    const client = here.client();
    client.send("SUB s 1\r\nPUB s r 1\r\nx\r\n");
    expect(receivers()).toEqual([gate, otherStream]);
    expect(client.received()).toBe("MSG s 1 r 1\r\nx\r\n");
    const marked = "RMSG A s + r $HELD.7 1\r\nx\r\n";
    expect(links.map((one) => one.received())).toEqual([marked, marked, "LMSG s r 1\r\nx\r\n"]);
  });

  test("a gate at the entry takes the messages of leaf nodes, and none from other links", () => {
    listen(stream, holdRole.stream, 7);
    listen(gate, holdRole.gate, 7, interestSource.route);
    link(leaf, "t").send("LMSG s 1\r\nx\r\n");
    link(hub, "t").send("LMSG s 1\r\nx\r\n");
    link(route, "t").send("RMSG A s 1\r\nx\r\n");
    link(gateway, "t").send("RMSG A s 1\r\nx\r\n");
    expect(receivers()).toEqual([gate, stream, stream, stream]);
  });

  test("a held message from another server skips the stream, and a released one reaches nothing else", () => {
    listen(stream, holdRole.stream, 7);
    const [from, onward, edge, client] = [
      link(gateway, "t"),
      link(route),
      link(leaf),
      here.client(),
    ];
    client.send("SUB s 1\r\nSUB s q 2\r\n");
    from.send("RMSG A s | $HELD.7 q 1\r\nx\r\n");
    expect(receivers()).toEqual([]);
    expect(client.received()).toBe("MSG s 1 1\r\nx\r\nMSG s 2 1\r\nx\r\n");
    expect([onward.received(), edge.received()]).toEqual([
      "RMSG A s | $HELD.7 1\r\nx\r\n",
      "LMSG s 1\r\nx\r\n",
    ]);
    from.send("RMSG A s | $HELD.0 $HELD.7 1\r\nx\r\nRMSG A s 1\r\ny\r\n");
    expect(receivers()).toEqual([stream, stream]);
    expect(client.received()).toBe("MSG s 1 1\r\ny\r\n");
    expect(onward.received()).toBe("RMSG A s | $HELD.0 $HELD.7 1\r\nx\r\nRMSG A s 1\r\ny\r\n");
  });

  test.each([leaf, hub])(
    "the key of a moving stream crosses only shared links of kind %d",
    (kind) => {
      const key = moveHoldKey(7);
      listen(stream, holdRole.stream, 7);
      listen(gate, holdRole.gate, key, interestSource.route);
      const [shared, apart] = [link(kind, "s", "", true, true), link(kind, "s", "", true)];
      here.client().send("PUB s 1\r\nx\r\n");
      release(false, key);
      expect(receivers()).toEqual([gate, stream]);
      const frames = `LMSG s | $HELD.${key} 1\r\nx\r\nLMSG s + r $HELD.0 $HELD.${key} 1\r\nx\r\n`;
      expect([shared.received(), apart.received()]).toEqual([frames, "LMSG s 1\r\nx\r\n"]);
      shared.send(`${frames}LMSG s 1\r\ny\r\n`);
      expect(receivers()).toEqual([stream, stream]);
    },
  );

  test("the gate of a moving stream comes first, and releases into the stream's other gate", () => {
    const moveGate = 5;
    listen(gate, holdRole.gate, 7, interestSource.route);
    listen(moveGate, holdRole.gate, moveHoldKey(7), interestSource.route);
    here.client().send("PUB s 1\r\nx\r\n");
    const other = link(route);
    release(false, moveHoldKey(7));
    expect([receivers(), other.received()]).toEqual([[moveGate, gate], ""]);
  });

  test("a release passes the gate, and goes to other servers unless it is local", () => {
    listen(stream, holdRole.stream, 7);
    listen(gate, holdRole.gate, 7);
    expect([release(true), receivers()]).toEqual([1, [stream]]);
    const [other, edge] = [link(route), link(leaf)];
    expect([release(true), release(false), receivers()]).toEqual([1, 2, [stream, stream]]);
    expect([other.received(), edge.received()]).toEqual([
      "RMSG A s + r $HELD.0 $HELD.7 1\r\nx\r\n",
      "",
    ]);
  });

  test("a gate for all servers takes what another server releases, and not what that server still holds", () => {
    listen(stream, holdRole.stream, 7);
    listen(gate, holdRole.gate, 7);
    link(route, "t").send(
      "RMSG A s | $HELD.7 1\r\nx\r\nRMSG A s | $HELD.0 $HELD.7 1\r\nx\r\nRMSG A s 1\r\ny\r\n",
    );
    expect(receivers()).toEqual([gate, gate]);
  });

  test("neither a leaf node nor the name of a queue group can keep a message from a stream", () => {
    listen(stream, holdRole.stream, 7);
    const other = link(route, "s", "$HELD.7");
    link(leaf, "t").send("LMSG s | $HELD.7 1\r\nx\r\n");
    here.client().send("PUB s 1\r\nx\r\n");
    expect([receivers(), other.received()]).toEqual([[stream, stream], ""]);
  });

  test("a leaf node that takes holds is told only the keys of leaf clusters, in its own form", () => {
    const key = leafHoldKey(7, `c${leaf}`);
    listen(otherStream, holdRole.stream, 7);
    listen(gate, holdRole.gate, key, interestSource.route);
    listen(gate, holdRole.gate, 8, interestSource.route);
    const [current, older] = [link(leaf, "s", "", true), link(leaf)];
    here.client().send("PUB s 1\r\nx\r\n");
    expect(receivers()).toEqual([gate, gate, otherStream]);
    expect([release(false, 8), release(false, key)]).toEqual([0, 1]);
    link(route, "t").send(`RMSG A s | $HELD.0 $HELD.${key} 1\r\ny\r\n`);
    expect([current.received(), older.received(), receivers()]).toEqual([
      "LMSG s | $HELD.7 1\r\nx\r\nLMSG s + r $HELD.0 $HELD.7 1\r\nx\r\nLMSG s | $HELD.0 $HELD.7 1\r\ny\r\n",
      "LMSG s 1\r\nx\r\n",
      [],
    ]);
  });

  test("on a leaf node link, only the keys from a hub that takes holds count", () => {
    listen(stream, holdRole.stream, 7);
    const reached = [link(hub, "t", "", true), link(hub, "t"), link(leaf, "t", "", true)].map(
      (from) => {
        from.send("LMSG s | $HELD.7 1\r\nx\r\n");
        return receivers();
      },
    );
    expect(reached).toEqual([[], [stream], [stream]]);
  });

  test("the log has the end of a PubAck, and no part of a rejection", () => {
    const { holds } = here.fabric;
    const other = link(route, ">");
    holds.setLogsTraffic(here.account, true);
    here.client().send("SUB r 1\r\n");
    for (const body of ['{"stream":"S","seq":123456789}', '{"error":{},"seq":0}', '{"stream"']) {
      other.send(`RMSG A r ${body.length}\r\n${body}\r\n`);
    }
    const bodies = [...holds.readLog(here.account, 0)].map(({ body }) => body);
    expect(bodies).toEqual(['"seq":123456789}', "", ""]);
  });

  test("the log has the start of the body of a direct get, and tells a status from other responses", () => {
    const { holds } = here.fabric;
    const [other, client] = [link(route, ">"), here.client()];
    holds.setLogsTraffic(here.account, true);
    client.send("SUB _r 1\r\n");
    for (const body of ["{}", "x".repeat(257)]) {
      client.send(`PUB $JS.API.DIRECT.GET.S _r ${body.length}\r\n${body}\r\n`);
    }
    other.send("HMSG A _r 12 13\r\nNATS/1.0\r\n\r\nx\r\n");
    other.send("HMSG A _r 16 16\r\nNATS/1.0 204\r\n\r\n\r\n");
    expect([...holds.readLog(here.account, 0)]).toMatchObject([
      { body: "{}" },
      { body: "x".repeat(256) },
      { isResponse: true, isStatus: false },
      { isResponse: true, isStatus: true },
    ]);
  });

  test.each([leaf, hub])(
    "a direct get on a leaf node link of kind %d is logged with the responses to its inbox",
    (kind) => {
      const { holds } = here.fabric;
      const [other, client] = [link(kind, ">"), here.client()];
      client.send("SUB * 1\r\nPUB s r 0\r\n\r\nPUB $JS.a.b.API.DIRECT.GET.S r 0\r\n\r\n");
      client.send("PUB $JS.d.API.DIRECT.GET.S r 2\r\n{}\r\n");
      for (const subject of ["x", "r"]) {
        other.send(`HMSG ${subject} 16 16\r\nNATS/1.0 204\r\n\r\n\r\n`);
      }
      expect([...holds.readLog(here.account, 0)]).toMatchObject([
        { isResponse: false, link: other.slot, body: "{}" },
        { isStatus: true, link: 0, subject: "r" },
      ]);
    },
  );

  test("a muting tally drops the rejections for its reply subject", () => {
    const [other, client] = [link(route), here.client()];
    client.send("SUB * 1\r\n");
    const tally = here.fabric.holds.openTally(here.account, "r", true);
    const rejection = 'RMSG A r 8\r\n{"error"\r\n';
    other.send(`${rejection}${rejection}HMSG A r 16 16\r\nNATS/1.0 503\r\n\r\n\r\n`);
    other.send('RMSG A r 8\r\n{"stream\r\nRMSG A q 8\r\n{"error"\r\n');
    tally?.close();
    other.send(rejection);
    expect(client.received()).toBe(
      'MSG r 1 8\r\n{"stream\r\nMSG q 1 8\r\n{"error"\r\nMSG r 1 8\r\n{"error"\r\n',
    );
  });

  test("a tally counts the deliveries and final statuses of its reply subject", () => {
    const { holds } = here.fabric;
    holds.setLogsTraffic(here.account, true);
    here.client().send("SUB * 1\r\n");
    const other = link(route);
    const tallies = Array.from({ length: 300 }, (_, at) =>
      required(holds.openTally(here.account, `r${at}`), "a tally"),
    );
    const tally = Object.assign(required(tallies[7], "a tally"), { messages: 30, bytes: 1000 });
    const owedAfter = (frame: string): readonly number[] => {
      other.send(frame);
      return [tally.messages, tally.bytes];
    };
    const status = (lines: string): string => {
      const header = `NATS/1.0 ${lines}\r\n\r\n`;
      return `HMSG A r7 ${header.length} ${header.length}\r\n${header}\r\n`;
    };
    const ack = `$JS.ACK.S.${"c".repeat(80)}.1.5.4.9.0`;
    expect(owedAfter(`RMSG A r8 ${ack} 1\r\nx\r\nRMSG A r7 other 1\r\nx\r\n`)).toEqual([30, 1000]);
    expect(owedAfter(`RMSG A r7 ${ack}@shown 1\r\nx\r\n`)).toEqual([29, 894]);
    expect(tally.lastAck).toBe(ack.slice(-80));
    expect(owedAfter(status("100 Idle Heartbeat\r\nNats-Last-Consumer: 4"))).toEqual([29, 894]);
    expect(
      owedAfter(
        status("408 Request Timeout\r\nNats-Pending-Messages: 19\r\nNats-Pending-Bytes: 94"),
      ),
    ).toEqual([10, 800]);
    for (const closed of tallies.filter((one) => one !== tally)) {
      closed.close();
    }
    expect(owedAfter(status("404 No Messages"))).toEqual([0, 0]);
  });

  test("an observer sees only forwarded messages, and is no responder", () => {
    listen(observer, holdRole.observer, 0, interestSource.unshared);
    here.fabric.holds.setLogsTraffic(here.account, true);
    const client = here.client();
    client.send("SUB r 1\r\nPUB s r 0\r\n\r\n");
    expect([receivers(), client.received().includes("503")]).toEqual([[], true]);
    link(route);
    client.send("PUB s r 0\r\n\r\n");
    expect(receivers()).toEqual([observer]);
  });

  test("an observer is no listener", () => {
    listen(observer, holdRole.observer, observed.samples, interestSource.unshared);
    expect(here.fabric.hasListener(here.account, "s", "")).toBeFalse();
    link(route);
    expect(here.fabric.hasListener(here.account, "s", "")).toBeTrue();
  });

  test("an observer of samples logs one message that expects no response, and receives nothing", () => {
    const { holds } = here.fabric;
    listen(observer, holdRole.observer, observed.samples, interestSource.unshared);
    holds.setLogsTraffic(here.account, true);
    link(route, ">");
    here.client().send("PUB t 0\r\n\r\nPUB s r 0\r\n\r\nPUB s $JS.ACK.a 0\r\n\r\nPUB s 0\r\n\r\n");
    expect(
      Array.from(holds.readLog(here.account, 0), ({ subject, reply }) => [subject, reply]),
    ).toEqual([
      ["s", "r"],
      ["s", ""],
    ]);
    expect([receivers(), holds.logStartMillis]).toEqual([[], Number.NEGATIVE_INFINITY]);
  });

  test("an observer of crossings sees each leaf node link that leads to a responder, and a route only after a hub", () => {
    const { fabric, account } = here;
    const subject = "$JS.x";
    const ref = fabric.subscribeInternal(account, subject, "", observer, interestSource.unshared);
    fabric.holds.assign(ref, holdRole.observer, observed.crossings);
    const responders = [link(leaf, subject), link(leaf, "$JS.>", "_midge_domain_")].map(
      ({ slot }) => slot,
    );
    const [peer, above] = [link(route, subject), link(hub, ">")];
    link(leaf, "$JS.>", "workers");
    const crossed = (origin: Client["slot"]) => {
      fabric.publish({ account, origin, subject, reply: "r", headers: bytes(""), body: bytes("") });
      here.routeRows();
      return new Set(here.rows.splice(0).map((row) => row.origin));
    };
    expect(crossed(noSlot)).toEqual(new Set(responders));
    expect(crossed(above.slot)).toEqual(new Set([...responders, peer.slot]));
  });

  test("the log has forwarded requests and acknowledgements, and the responses that may be a stream's", () => {
    const { holds } = here.fabric;
    const [other, client] = [link(route, ">"), here.client()];
    client.send("SUB _r 1\r\nPUB s before 0\r\n\r\n");
    holds.setLogsTraffic(here.account, true);
    client.send("PUB s 1\r\nx\r\nPUB s _r 1\r\nx\r\nPUB $JS.ACK.a 4\r\n+ACK\r\n");
    const position = holds.logPosition;
    other.send('RMSG A _r 2\r\nhi\r\nRMSG A _r 9\r\n{"stream"\r\n');
    const logged = [...holds.readLog(here.account, 0)];
    expect(
      logged.map(({ isResponse, subject, reply, body }) => [isResponse, subject, reply, body]),
    ).toEqual([
      [false, "s", "_r", ""],
      [false, "$JS.ACK.a", "", "+ACK"],
      [true, "_r", "", ""],
    ]);
    expect([...holds.readLog(here.account, position)]).toEqual(logged.slice(2));
    expect([...holds.readLog(here.account, 0, 1e15)]).toEqual([]);
  });

  test("the log keeps the latest payloads of requests", () => {
    const { holds } = here.fabric;
    const [other, client] = [link(route, ">"), here.client()];
    const payloads = () =>
      Array.from(holds.readLog(here.account, 0), (request) => {
        const payload = holds.payloadOf(request);
        return (
          payload && [payload.headers, payload.body].map((part) => new TextDecoder().decode(part))
        );
      });
    holds.setLogsTraffic(here.account, true);
    client.send(
      "HPUB s r 12 13\r\nNATS/1.0\r\n\r\nx\r\nPUB s r 0\r\n\r\nPUB $JS.API.INFO r 1\r\nx\r\n",
    );
    expect(payloads()).toEqual([["NATS/1.0\r\n\r\n", "x"], ["", ""], null]);
    const size = 60_000;
    const bodies = Array.from({ length: 300 }, (_, at) => `${at}`.padEnd(size, `.${at}`));
    for (const body of bodies) {
      client.send(`PUB s r ${size}\r\n${body}\r\n`);
      other.discard();
    }
    const kept = payloads().flatMap((payload) => payload?.[1] ?? []);
    expect(kept).toEqual(bodies.slice(-Math.floor(maxLoggedPayloadBytes / size)));
  });

  test("with light traffic, the log keeps the recent requests and reuses its memory", () => {
    const { holds } = here.fabric;
    const client = here.client();
    link(route);
    holds.setLogsTraffic(here.account, true);
    const perHalf = 10;
    const offsets = new Set<number>();
    for (let count = 1; count <= 10 * perHalf; count++) {
      here.now += maxTrafficLogMillis / perHalf + 1;
      client.send(`PUB s ${100 + count} 3\r\n${100 + count}\r\n`);
      const logged = [...holds.readLog(here.account, 0)];
      expect(logged.length).toBeWithin(Math.min(count, perHalf + 1), 2 * perHalf + 1);
      expect(logged[0]?.position).toBe(holds.logStartPosition);
      expect(holds.logStartMillis).toBeLessThan(here.now - maxTrafficLogMillis);
      for (const request of logged.slice(-perHalf - 1)) {
        expect(new TextDecoder().decode(holds.payloadOf(request)?.body)).toBe(request.reply);
        offsets.add(required(request.payload, "no payload").position % maxLoggedPayloadBytes);
      }
    }
    expect(offsets.size).toBe(2 * perHalf);
  });

  test("a search finds the first entry of a link in either half of the log", () => {
    const { holds } = here.fabric;
    const get = "$JS.API.DIRECT.GET.S";
    const [{ slot }, client] = [link(leaf, get), here.client()];
    client.send(`PUB ${get} r 0\r\n\r\n`);
    const second = holds.logPosition;
    here.now += maxTrafficLogMillis + 1;
    client.send(`PUB ${get} r 0\r\n\r\n`);
    expect(holds.findInLog(here.account, 0, (used) => used === slot)).toBe(0);
    expect(holds.findInLog(here.account, 1, (used) => used === slot)).toBe(second);
    expect(holds.findInLog(here.account, 0, (_, millis) => millis === here.now)).toBe(second);
    expect(holds.findInLog(here.account, 0, (used) => used !== slot)).toBeNull();
  });

  test("a full log drops its older half", () => {
    const { holds } = here.fabric;
    const [other, client] = [link(route), here.client()];
    holds.setLogsTraffic(here.account, true);
    const entries = maxTrafficLogBytes / 1024;
    for (let count = 0; count < 2 * entries + 1; count++) {
      client.send(`PUB s ${`${count}`.padStart(983, "0")} 0\r\n\r\n`);
      other.discard();
    }
    const numbers = [...holds.readLog(here.account, 0)].map(({ reply }) => Number(reply));
    expect(numbers).toEqual(Array.from({ length: entries + 1 }, (_, at) => entries + at));
    expect([...holds.readLog(here.account, 0)][0]?.millis).toBe(holds.logStartMillis);
  });
});
