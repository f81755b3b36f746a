// Tests messages to and from other servers: which links receive a message from each source, and how
// the lines are written.

import { beforeEach, expect, test } from "bun:test";
import { standbyGroupOfLeaf } from "../../../src/broker/leaving/kept-inboxes.ts";
import { standbyGroup } from "../../../src/subjects/reserved.ts";
import { interestSource } from "../../../src/wasm/fabric.ts";
import { noSlot, type SubscriptionDetail } from "../../../src/wasm/fabric-handles.ts";
import {
  type LinkKind,
  type LinkOptions,
  linkKind,
  maxWeight,
} from "../../../src/wasm/fabric-links.ts";
import { describeFabrics } from "./fabric-implementations.ts";
import { bytes, type Client, Stage } from "./fabric-stage.ts";

const { route, gateway, leaf, hub } = linkKind;

describeFabrics("links", ({ create }) => {
  let here: Stage;

  beforeEach(() => {
    here = new Stage(create(1));
    here.fabric.links.nameAccount(here.account, "A");
  });

  function link(kind: LinkKind, more: Partial<LinkOptions> = {}): Client {
    const client = here.client({ connected: false, echo: false, noResponders: false });
    const isRouted = kind === route || kind === gateway;
    const plain = { kind, cluster: "", namesAccount: isRouted, takesOrigin: kind === route };
    here.fabric.links.open(client.slot, { ...plain, ...more });
    return client;
  }

  function want(from: Client, subject: string, queue = "", weight = 1, cluster = ""): void {
    const { account, fabric } = here;
    fabric.links.subscribe({ link: from.slot, account, subject, queue, weight, cluster });
  }

  interface Parts {
    readonly reply?: string;
    readonly queues?: readonly string[];
    readonly cluster?: string;
    readonly headers?: string;
  }

  function arrive(from: Client, subject: string, body: string, more: Parts = {}): number {
    const { reply = "", queues = [], cluster = "", headers = "" } = more;
    const { account, fabric } = here;
    const parts = { headers: bytes(headers), body: bytes(body) };
    const told = { link: from.slot, account, subject, reply, queues, cluster };
    return fabric.links.publish({ ...told, ...parts });
  }

  test("a route is sent each matching message once, with its account", () => {
    const other = link(route);
    want(other, "a");
    want(other, "*");
    const client = here.client();
    client.send("PUB a 2\r\nhi\r\nPUB a back 2\r\nhi\r\nPUB b.c 1\r\nx\r\n");
    expect(other.received()).toBe("RMSG A a 2\r\nhi\r\nRMSG A a back 2\r\nhi\r\n");
  });

  test("a link's interest is listed in pages, although earlier entries are removed meanwhile", () => {
    const { account, fabric } = here;
    const other = link(route);
    const subjects = Array.from({ length: 10 }, (_, at) => `é.${at}`);
    for (const [at, subject] of subjects.entries()) {
      want(other, subject, at % 2 === 0 ? "" : "q");
    }
    const listed: SubscriptionDetail[] = [];
    const next = (): readonly SubscriptionDetail[] =>
      fabric.subscriptionsOf(other.slot, {
        after: listed.at(-1) ?? null,
        listed: listed.length,
        max: 3,
      });
    listed.push(...next());
    listed.push(...next());
    for (const subject of ["é.0", "é.2"]) {
      fabric.links.unsubscribe({ link: other.slot, account, subject, queue: "", cluster: "" });
    }
    listed.push(...next());
    listed.push(...next());
    expect([listed.map(({ subject }) => subject), next()]).toEqual([subjects, []]);
  });

  test("the subjects of a link's interest are listed in full pages and a shorter last one", () => {
    const other = link(route);
    for (const subject of ["é", "a.*", "b.>", "c", "d"]) {
      want(other, subject);
    }
    const first = here.fabric.subjectsOf(other.slot, { after: null, listed: 0, max: 3 });
    expect(first.runs.map(({ subjects }) => subjects).join(" ")).toBe("é a.* b.>");
    const second = here.fabric.subjectsOf(other.slot, { after: first.last, listed: 3, max: 3 });
    expect(second.runs.map(({ subjects }) => subjects).join(" ")).toBe("c d");
    expect(second.last).toBeNull();
  });

  test("each run of subjects has one account and its own counts, however long they are", () => {
    const other = link(route);
    const { fabric } = here;
    const accounts = [here.account, fabric.openAccount()] as const;
    const wanted = Array.from({ length: 40 }, (_, at) => ({
      account: accounts[at % 13 < 11 ? 0 : 1],
      subject: `s${at}.${"x".repeat(at === 30 ? 20_000 : 1000)}`,
      queue: at % 3 === 0 ? "q" : "",
    }));
    for (const one of wanted) {
      fabric.links.subscribe({ ...one, link: other.slot, weight: 1, cluster: "" });
    }
    const { runs } = fabric.subjectsOf(other.slot, { after: null, listed: 0, max: 100 });
    for (const { account, subjects, count, queueCount } of runs) {
      const members = wanted.splice(0, count);
      expect(members.map((one) => one.account)).toEqual(members.map(() => account));
      expect(subjects).toBe(members.map(({ subject }) => subject).join(" "));
      expect(queueCount).toBe(members.filter(({ queue }) => queue !== "").length);
    }
    expect(wanted).toEqual([]);
  });

  test("an account's traffic is also counted by the kind of link", () => {
    const [other, edge] = [link(route), link(leaf)];
    want(edge, "a");
    arrive(other, "a", "abc");
    const none = { inMessages: 0, inBytes: 0, outMessages: 0, outBytes: 0 };
    expect(
      [route, gateway, leaf].map((kind) => here.fabric.linkCounters(here.account, kind)),
    ).toEqual([
      { ...none, inMessages: 1, inBytes: 3 },
      none,
      { ...none, outMessages: 1, outBytes: 3 },
    ]);
  });

  test("a connected link has its own limit on pending bytes", () => {
    here.fabric.setMaxPending(20, 60);
    const other = link(route);
    other.set({ connected: true });
    want(other, "a");
    const client = here.client();
    client.send("PUB a 2\r\nhi\r\n".repeat(3));
    expect(here.fabric.takeOverflowed()).toBe(noSlot);
    client.send("PUB a 2\r\nhi\r\n");
    expect(here.fabric.takeOverflowed()).toBe(other.slot);
  });

  test("a link above max_pending is reported if another link fills it", () => {
    here.fabric.setMaxPending(20, 1000);
    const [from, to] = [link(leaf), link(route)];
    to.set({ connected: true });
    want(to, "a");
    arrive(from, "a", "hi");
    here.client().send("PUB a 2\r\nhi\r\n");
    expect(here.fabric.takeFullLink()).toBe(noSlot);
    arrive(from, "a", "hi");
    expect([here.fabric.takeFullLink(), here.fabric.takeFullLink()]).toEqual([to.slot, noSlot]);
  });

  test("a size is sent as a plain number, however the client wrote it", () => {
    const other = link(route);
    want(other, "a");
    here.client().send("PUB a 002\r\nhi\r\nPUB a 00\r\n\r\nPUB a 0\r\n\r\n");
    expect(other.received()).toBe("RMSG A a 2\r\nhi\r\nRMSG A a 0\r\n\r\nRMSG A a 0\r\n\r\n");
  });

  test("the line names the queue groups for which the link was chosen", () => {
    const other = link(route);
    want(other, "a", "q1");
    want(other, "a", "q2");
    const client = here.client();
    client.send("PUB a 2\r\nhi\r\nPUB a back 2\r\nhi\r\n");
    expect(other.received()).toBe("RMSG A a | q1 q2 2\r\nhi\r\nRMSG A a + back q1 q2 2\r\nhi\r\n");
  });

  test("the local member of the direct get queue group comes before a route", () => {
    const other = link(route);
    want(other, "a", "_sys_", 100);
    const local = here.fabric.subscribeInternal(here.account, "a", "_sys_", 1);
    const client = here.client();
    client.send("PUB a 2\r\nhi\r\n".repeat(10));
    expect(other.received()).toBe("");
    here.fabric.unsubscribe(local);
    client.send("PUB a 2\r\nhi\r\n");
    expect(other.received()).toBe("RMSG A a | _sys_ 2\r\nhi\r\n");
  });

  test("headers are forwarded, and stripped for links without header support", () => {
    const [other, old] = [link(route), link(route)];
    old.set({ headers: false });
    want(other, "a");
    want(old, "a");
    const block = "NATS/1.0\r\nK: v\r\n\r\n";
    here.client().send(`HPUB a back ${block.length} ${block.length + 2}\r\n${block}hi\r\n`);
    expect(other.received()).toBe(`HMSG A a back 18 20\r\n${block}hi\r\n`);
    expect(old.received()).toBe("RMSG A a back 2\r\nhi\r\n");
  });

  test("a leaf node is sent lines without an account", () => {
    const other = link(leaf);
    want(other, "a");
    want(other, "a", "q");
    here.client().send("PUB a r 2\r\nhi\r\n");
    expect(other.received()).toBe("LMSG a + r q 2\r\nhi\r\n");
  });

  test("a route that supports it is sent the origin cluster of a leaf node's message", () => {
    const from = link(leaf, { cluster: "lc" });
    const [other, old] = [link(route), link(route, { takesOrigin: false })];
    want(other, "a");
    want(old, "a");
    arrive(from, "a", "x", { reply: "r" });
    expect(other.received()).toBe("LMSG lc A a r 0 1\r\nx\r\n");
    expect(old.received()).toBe("RMSG A a r 1\r\nx\r\n");
  });

  test("forwarding depends on the kinds of the source and destination links", () => {
    const kinds = { route, gateway, leaf, hub };
    const found = Object.entries(kinds).map(([name, kind]) => {
      const stage = here;
      const from = link(kind);
      const others = Object.entries(kinds).map(([to, other]) => [to, link(other)] as const);
      const client = stage.client();
      client.send("SUB a 1\r\n");
      for (const [, other] of others) {
        want(other, "a");
      }
      want(from, "a");
      arrive(from, "a", "x");
      const heard = others.filter(([, other]) => other.received() !== "").map(([to]) => to);
      expect(client.received()).toBe("MSG a 1 1\r\nx\r\n");
      expect(from.received()).toBe("");
      for (const one of [from, client, ...others.map(([, other]) => other)]) {
        one.close();
      }
      return `${name}: ${heard.join(" ")}`;
    });
    expect(found).toEqual([
      "route: leaf",
      "gateway: route leaf hub",
      "leaf: route gateway leaf hub",
      "hub: gateway leaf hub",
    ]);
  });

  test("a response from a route does not go to the hub, to which its own server has sent it", () => {
    const [from, other] = [link(route), link(hub)];
    want(other, "_R_.>");
    arrive(from, "_R_.x.y", "x");
    expect(other.received()).toBe("");
  });

  test("nothing goes back to the cluster of the leaf node it came from", () => {
    const [from, other] = [link(route), link(leaf, { cluster: "lc" })];
    want(other, "a");
    arrive(from, "a", "x", { cluster: "lc" });
    expect(other.received()).toBe("");
    arrive(from, "a", "x", { cluster: "other" });
    expect(other.received()).toBe("LMSG a 1\r\nx\r\n");
  });

  test("a message from a link reaches no queue group that it does not name", () => {
    const from = link(route);
    const client = here.client();
    client.send("SUB a q 1\r\nSUB a r 2\r\nSUB a 3\r\n");
    expect(arrive(from, "a", "x")).toBe(1);
    expect(client.received()).toBe("MSG a 3 1\r\nx\r\n");
    expect(arrive(from, "a", "x", { queues: ["r", "unknown"] })).toBe(2);
    expect(client.received()).toBe("MSG a 3 1\r\nx\r\nMSG a 2 1\r\nx\r\n");
  });

  test("a local queue member is preferred to a leaf node, and a leaf node to a gateway", () => {
    const [far, near] = [link(gateway), link(leaf)];
    want(far, "a", "q", 50);
    want(near, "a", "q", 50);
    const client = here.client();
    client.send("SUB a q 1\r\n");
    for (let count = 0; count < 20; count++) {
      here.publish("a", "x");
    }
    expect(client.received()).toBe("MSG a 1 1\r\nx\r\n".repeat(20));
    client.send("UNSUB 1\r\n");
    here.publish("a", "x");
    expect([near.received(), far.received()]).toEqual(["LMSG a | q 1\r\nx\r\n", ""]);
    near.close();
    here.publish("a", "x");
    expect(far.received()).toBe("RMSG A a | q 1\r\nx\r\n");
  });

  test("queue members on other servers of the cluster share messages by weight", () => {
    const other = link(route);
    want(other, "a", "q", 3);
    const client = here.client();
    client.send("SUB a q 1\r\n");
    for (let count = 0; count < 400; count++) {
      here.publish("a", "x");
    }
    const share = client.received().split("MSG").length - 1;
    expect(share).toBeGreaterThan(70);
    expect(share).toBeLessThan(130);
    expect(other.received().split("RMSG").length - 1).toBe(400 - share);
  });

  test("a message that is republished on behalf of a route may go back over that route", () => {
    const from = link(route);
    want(from, "a");
    const parts = { subject: "a", reply: "", headers: bytes(""), body: bytes("x") };
    here.fabric.publish({ account: here.account, origin: from.slot, ...parts });
    expect(from.received()).toBe("RMSG A a 1\r\nx\r\n");
  });

  test("the server's own queue groups prefer this server's internal subscriber", () => {
    const other = link(route);
    want(other, "a", "_midge_q", 100);
    here.fabric.subscribeInternal(here.account, "a", "_midge_q", 7);
    here.client().send("PUB a 1\r\nx\r\n".repeat(20));
    expect(other.received()).toBe("");
  });

  test("they also prefer it for a message from a link, if no link has interest", () => {
    const client = here.client();
    client.send("SUB a _midge_q 1\r\n");
    here.fabric.subscribeInternal(here.account, "a", "_midge_q", 7);
    const from = link(route);
    for (let count = 0; count < 20; count++) {
      expect(arrive(from, "a", "x", { queues: ["_midge_q"] })).toBe(1);
    }
    expect(here.fabric.slotCounters(client.slot).subscriptions).toBe(1);
    expect(client.received()).toBe("");
  });

  test("a queue message from a route goes to a local member, or otherwise back to a route", () => {
    const [from, other] = [link(route), link(route)];
    want(other, "a", "q", 100);
    const client = here.client();
    client.send("SUB a q 1\r\n");
    arrive(from, "a", "x", { queues: ["q"] });
    expect([client.received(), other.received()]).toEqual(["MSG a 1 1\r\nx\r\n", ""]);
    client.close();
    arrive(from, "a", "x", { queues: ["q"] });
    expect(other.received()).toBe("LMSG $REROUTED A a | $NOLEAF q 0 1\r\nx\r\n");
    arrive(from, "a", "x", { queues: ["q"], cluster: "$REROUTED" });
    expect(other.received()).toBe("");
  });

  test("a silenced link receives nothing, and its interest stays advertised until it is closed", () => {
    const [old, below] = [link(hub), link(leaf)];
    const advertised = (): string => {
      here.fabric.takeInterestChange();
      return below.received();
    };
    here.fabric.links.startAdvertising(below.slot);
    want(old, "a");
    want(old, "b");
    expect(advertised()).toBe("LS+ a\r\nLS+ b\r\n");
    here.fabric.silenceSlot(old.slot);
    expect(advertised()).toBe("");
    expect(arrive(below, "a", "x")).toBe(0);
    want(link(hub), "a");
    old.close();
    expect(advertised()).toBe("LS- b\r\n");
  });

  test("queue members behind an avoided link come after all others, and its plain interest is served", () => {
    const [silent, far] = [link(route), link(gateway)];
    want(silent, "a", "q", 100);
    want(silent, "plain");
    want(far, "a", "q");
    here.fabric.setAvoided(silent.slot, true);
    const client = here.client();
    client.send("PUB a 0\r\n\r\nPUB plain 0\r\n\r\n");
    expect(far.received()).toBe("RMSG A a | q 0\r\n\r\n");
    expect(silent.received()).toBe("RMSG A plain 0\r\n\r\n");
    far.close();
    client.send("PUB a 0\r\n\r\n");
    expect(silent.received()).toBe("RMSG A a | q 0\r\n\r\n");
  });

  test("a routed message for an avoided client is passed on once, but not to a nats-server", () => {
    const [from, other, nats] = [link(route), link(route), link(route, { isNatsServer: true })];
    const leaving = here.client();
    leaving.send("SUB a q 1\r\n");
    here.fabric.setAvoided(leaving.slot, true);
    want(other, "a", "q");
    want(nats, "a", "q");
    arrive(from, "a", "1", { queues: ["q"] });
    arrive(from, "a", "2", { queues: ["q"], cluster: "$REROUTED" });
    expect(other.received()).toBe("LMSG $REROUTED A a | $NOLEAF q 0 1\r\n1\r\n");
    other.close();
    arrive(from, "a", "3", { queues: ["q"] });
    expect(leaving.received()).toBe("MSG a 1 1\r\n2\r\nMSG a 1 1\r\n3\r\n");
    expect(nats.received()).toBe("");
  });

  test("a reroute to a leaf cluster with plain interest comes after avoided members, and before a nats-server", () => {
    const [from, other, nats] = [link(route), link(route), link(route, { isNatsServer: true })];
    const [silent, leaving] = [link(leaf, { cluster: "near" }), here.client()];
    leaving.send("SUB a q 1\r\n");
    want(silent, "a", "q");
    want(nats, "a", "q");
    want(other, "a", "q", 1, "far");
    want(other, "*", "", 1, "far");
    for (const avoided of [leaving, silent]) {
      here.fabric.setAvoided(avoided.slot, true);
    }
    arrive(from, "a", "1", { queues: ["q"] });
    expect(leaving.received()).toBe("MSG a 1 1\r\n1\r\n");
    leaving.close();
    arrive(from, "a", "2", { queues: ["q"] });
    expect(silent.received()).toBe("LMSG a | q 1\r\n2\r\n");
    silent.close();
    arrive(from, "a", "3", { queues: ["q"] });
    expect(other.received()).toBe("LMSG $REROUTED A a | $NOLEAF q 0 1\r\n3\r\n");
    expect(nats.received()).toBe("");
  });

  test.each([
    ["", ""],
    ["", "far"],
    ["far", ""],
    ["far", "farther"],
  ])(
    "a reroute to origin '%s' comes before a silent link despite plain interest of '%s'",
    (ofMember, ofPlain) => {
      const [from, other, silent] = [link(route), link(route), link(leaf, { cluster: "near" })];
      want(silent, "a", "q");
      want(other, "a", "q", 1, ofMember);
      want(other, "a", "", 1, ofPlain);
      want(from, "a", "", 1, ofMember);
      here.fabric.setAvoided(silent.slot, true);
      arrive(from, "a", "x", { queues: ["q"] });
      expect(other.received()).toBe("LMSG $REROUTED A a | $NOLEAF q 0 1\r\nx\r\n");
      expect(silent.received()).toBe("");
    },
  );

  test.each(["in.a", "in.*"])(
    "a standby for %s gets messages only while that subject has no plain subscription",
    (subject) => {
      const [stopping, other] = [link(route), link(route)];
      want(stopping, subject, standbyGroup);
      const client = here.client();
      client.send("SUB > 1\r\nPUB in.a 1\r\n1\r\n");
      want(other, subject);
      client.send("PUB in.a 1\r\n2\r\n");
      expect(stopping.received()).toBe("RMSG A in.a | _midge_standby 1\r\n1\r\n");
      expect(other.received()).toBe("RMSG A in.a 1\r\n2\r\n");
    },
  );

  test.each([route, hub])(
    "a local standby needs to be named by link kind %d only once the inbox is elsewhere",
    (kind) => {
      const [from, other] = [link(kind), link(route)];
      const ref = here.fabric.subscribeInternal(here.account, "in", standbyGroup, 1);
      const countAfter = (queues: string[]): number => {
        arrive(from, "in", "x", { queues });
        return here.fabric.describe(ref).delivered;
      };
      expect(countAfter([])).toBe(1);
      want(other, "in");
      expect([countAfter([]), countAfter([standbyGroup])]).toEqual([1, 2]);
    },
  );

  test("the standby for a leaf node's inbox gets no message from a leaf node", () => {
    const [stopping, from] = [link(route), link(leaf, { cluster: "L" })];
    want(stopping, "in", standbyGroupOfLeaf);
    arrive(from, "in", "1", { queues: [standbyGroupOfLeaf] });
    expect(stopping.received()).toBe("");
    here.client().send("PUB in 0\r\n\r\n");
    expect(stopping.received()).toBe("RMSG A in | _midge_standby_leaf 0\r\n\r\n");
  });

  test.each([
    ["L", 0],
    ["", 0],
    ["M", 1],
  ])("the standby for an inbox in cluster %p gets %d messages from cluster L", (cluster, count) => {
    want(link(route), "in", `${standbyGroupOfLeaf}.${cluster}`);
    expect(arrive(link(leaf, { cluster: "L" }), "in", "1")).toBe(count);
  });

  test("a nats-server is sent a rerouted queue message without the reroute marker", () => {
    const [from, other] = [link(route), link(route, { isNatsServer: true })];
    want(other, "a", "q");
    arrive(from, "a", "x", { queues: ["q"] });
    expect(other.received()).toBe("RMSG A a | q 1\r\nx\r\n");
  });

  test("a JetStream delivery shows clients the subject appended to its reply, and is unchanged on further links", () => {
    const [from, other] = [link(gateway), link(route)];
    want(other, "in.x");
    const client = here.client();
    client.send("SUB in.x 7\r\n");
    const ack = "$JS.ACK.S@T.C.1.2.2.1797775364974893699.0";
    arrive(from, "in.x", "hi", { reply: `${ack}@s.two` });
    expect(client.received()).toBe(`MSG s.two 7 ${ack} 2\r\nhi\r\n`);
    expect(other.received()).toBe(`RMSG A in.x ${ack}@s.two 2\r\nhi\r\n`);
  });

  test("an internal subscriber gets messages from links", () => {
    here.fabric.subscribeInternal(here.account, "a", "", 5);
    const from = link(route);
    arrive(from, "a", "x", { reply: "r" });
    here.routeRows();
    expect(here.rows).toMatchObject([{ receiver: 5, origin: from.slot, reply: "r", body: "x" }]);
  });

  test("link interest is reported separately from local interest, with queue weights", () => {
    here.fabric.watchInterest(here.account, true);
    const other = link(route);
    want(other, "a", "q", 3);
    here.client().send("SUB a q 1\r\n");
    const first = here.fabric.takeInterestChange();
    const second = here.fabric.takeInterestChange();
    expect([first, second]).toMatchObject([
      { source: interestSource.route, weight: 3 },
      { source: interestSource.local, weight: 1 },
    ]);
    other.close();
    expect(here.fabric.takeInterestChange()).toMatchObject({ source: 1, queue: "q", weight: 0 });
  });

  function joined(kind: LinkKind, more: Partial<LinkOptions> = {}): Client {
    const opened = link(kind, { namesAccount: false, ...more });
    opened.set({ connected: true });
    return opened;
  }

  const wrap = "_GR_.cluste.server.";
  const replies: readonly (readonly [subject: string, reply: string, passes: boolean])[] = [
    ["a", "$JS.API.STREAM.PURGE.V", false],
    ["a", "$JS.hub.API.STREAM.PURGE.V", false],
    ["a", `${wrap}$JS.API.INFO`, false],
    ["a", `${wrap}${wrap}$JS.API.INFO`, false],
    ["$JS.API.CONSUMER.MSG.NEXT.S.C", "$JS.ACK.S.D.1.1.1.1.0", false],
    ["$JS.ACK.S.C.1.1.1.1.0", "$JS.FC.S.D.x", false],
    ["a", "$JS.ACK.API.C.1.1.1.1.0", true],
    ["$JS.M.x", "$JS.FC.API.C.x", true],
    ["a", "$JS.SNAPSHOT.ACK.S.x.1.1", true],
    ["a", `${wrap}$JS.ACK.S.C.1.1.1.1.0`, true],
    ["$JS.API.INFO", "$JSC.R.x", true],
    ["$JS.API.INFO", "$JS.M.x", true],
  ];
  test.each(replies)(
    "a link's message on %s with the reply %s passes: %p",
    (subject, reply, passes) => {
      const client = here.client();
      client.send("SUB > 1\r\n");
      for (const [kind, verb] of [
        [leaf, "LMSG"],
        [hub, "LMSG"],
        [route, "RMSG"],
        [gateway, "RMSG"],
      ] as const) {
        const other = joined(kind);
        expect(other.send(`${verb} ${subject} ${reply} 0\r\n\r\n`)).toEqual([]);
        expect(client.received() !== "").toBe(passes);
        expect(arrive(other, subject, "", { reply })).toBe(passes ? 1 : 0);
        client.received();
      }
    },
  );

  test.each(["", "q"])(
    "an isolated leaf node is sent nothing of other leaf nodes, in group %j",
    (queue) => {
      const isolated = joined(leaf, { cluster: "own", isIsolated: true });
      want(isolated, "a", queue);
      const queues = queue === "" ? [] : [queue];
      const other = joined(leaf, { cluster: "other" });
      other.send(`LMSG a ${queue === "" ? "" : "| q "}0\r\n\r\n`);
      arrive(link(route), "a", "", { queues, cluster: "unknown" });
      expect(isolated.received()).toBe("");
      expect(arrive(link(route), "a", "", { queues })).toBe(1);
      expect(arrive(link(hub), "a", "", { queues })).toBe(1);
      expect(here.publish("a", "")).toBe(1);
    },
  );

  test("a rerouted message reaches an isolated leaf node unless it came from a leaf node", () => {
    const [from, other] = [link(route), link(route)];
    want(other, "a", "q");
    arrive(from, "a", "", { queues: ["q"], cluster: "unknown" });
    expect(other.received()).toBe("LMSG $REROUTED A a | q 0 0\r\n\r\n");
    want(joined(leaf, { cluster: "own", isIsolated: true }), "a", "q");
    expect(arrive(from, "a", "", { queues: ["q"], cluster: "$REROUTED" })).toBe(0);
    expect(arrive(from, "a", "", { queues: ["$NOLEAF", "q"], cluster: "$REROUTED" })).toBe(1);
  });

  test("a row tells whether its message came from a leaf node of another server", () => {
    here.fabric.subscribeInternal(here.account, "a", "", 5);
    const from = link(route);
    for (const cluster of ["far", ""]) {
      arrive(from, "a", "x", { cluster });
      const { rows } = here.fabric;
      expect([rows.origin(0), rows.isOfFarLeaf(0)]).toEqual([from.slot, cluster !== ""]);
      here.routeRows();
    }
  });

  test("a leaf node's request with Nats-Request-Info is passed to its session, except in the system account", () => {
    const line = (reply: string, before: string): string => {
      const block = `NATS/1.0\r\n${before}Nats-Request-Info: {}\r\n\r\n`;
      return `HMSG a ${reply} ${block.length} ${block.length}\r\n${block}\r\n`;
    };
    const [below, system] = [joined(leaf), joined(leaf)];
    system.set({ connected: true, isSystem: true });
    for (let length = 0; length < 40; length++) {
      expect(below.send(line("r", `q: ${"q".repeat(length)}\r\n`)).join()).toStartWith("mapped");
    }
    expect(joined(hub).send(line("r", "")).join()).toStartWith("mapped");
    expect(below.send(line("", "") + line("r", "Not-"))).toEqual([]);
    expect(system.send(line("r", ""))).toEqual([]);
    expect(joined(route).send(line("r", ""))).toEqual([]);
  });

  test("excessive queue weights are capped at the maximum", () => {
    here.fabric.watchInterest(here.account, true);
    want(link(route), "a", "q", 0x7fffffff);
    want(link(route), "a", "q", 0xffffffff);
    expect(here.fabric.takeInterestChange()?.weight).toBe(2 * maxWeight);
  });

  test("a requester gets no-responders when no link has interest either", () => {
    const client = here.client();
    client.send("SUB back 1\r\nPUB a back 0\r\n\r\n");
    expect(client.received()).toContain("503");
    want(link(route), "a");
    client.send("PUB a back 0\r\n\r\n");
    expect(client.received()).toBe("");
  });
});
