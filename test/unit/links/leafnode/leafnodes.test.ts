// Tests a server against fake leaf nodes and hubs: accepting, disconnecting and reconnecting.

import { describe, expect, test } from "bun:test";
import { emptyAccount } from "../../../../src/config/options/options.ts";
import type { LinkConnect } from "../../../../src/links/link-connect.ts";
import { interesting, LeafnodeRig, remoteAt } from "./leafnode-rig.ts";

const hubHost = "10.0.0.9";

describe("an inbound leaf node", () => {
  test("receives the hub's interest and exchanges messages", async () => {
    const rig = new LeafnodeRig();
    const client = rig.client();
    const heard: string[] = [];
    client.subscribe("a", ({ body }) => heard.push(body));
    const leaf = await rig.dial();
    expect(interesting(leaf.heard())).toEqual(["INFO", "INFO", "LS+ $LDS.own", "LS+ a"]);
    leaf.send("LS+ far\r\nLMSG a 2\r\nhi\r\n");
    await rig.run();
    client.publish("far", "x");
    client.publish("nobody", "y");
    await rig.run();
    expect([heard, leaf.heard()]).toEqual([["hi"], ["LMSG far 1", "x"]]);
    expect(rig.links).toEqual(["leaf"]);
    leaf.end();
    await rig.run();
    expect(rig.links).toEqual([]);
  });

  test.each([
    ["nats-server gets no probe in the first five seconds of a burst", false, 0],
    ["Midge is probed during a burst", true, 3],
  ])("that is %s", async (_name, movesLinks, earlyProbes) => {
    const rig = new LeafnodeRig();
    const leaf = await rig.dial({ movesLinks });
    const probesDuring = async (millis: number): Promise<number> => {
      const before = leaf.pings;
      for (let passed = 0; passed < millis; passed += 50) {
        leaf.send("LMSG a 2\r\nhi\r\n");
        await rig.run(50);
      }
      return leaf.pings - before;
    };
    await rig.run(10_000);
    expect(await probesDuring(4000)).toBe(earlyProbes);
    expect(await probesDuring(3000)).toBeGreaterThan(0);
  });

  test("that has not confirmed the last messages of a stop is awaited while it sends", async () => {
    const rig = new LeafnodeRig();
    const leaf = await rig.dial();
    leaf.answersPings = false;
    await rig.run(1500);
    leaf.stopReading();
    let isStopped = false;
    void rig.server.stop().then(() => {
      isStopped = true;
    });
    for (let second = 0; second < 8; second += 2) {
      leaf.send("PING\r\n");
      await rig.run(2000);
    }
    expect(isStopped).toBeFalse();
    await rig.run(1200);
    expect(isStopped).toBeTrue();
    expect(rig.host.log.complaints.at(-1)).toContain("The last messages were not confirmed");
  });

  const refusals: readonly (readonly [string, string, Partial<LinkConnect>])[] = [
    ["a client", "attempted to connect to leaf node port", { lang: "go" }],
    ["a cluster with blanks", "cluster name cannot contain spaces", { cluster: "a b" }],
    ["a cluster with a tab", "cluster name cannot contain spaces", { cluster: "a\tb" }],
    ["a cluster of two lines", "cluster name cannot contain spaces", { cluster: "a\nb" }],
    ["one of the same cluster", "remote leafnode has same cluster name", { cluster: "c" }],
    ["a gateway", 'Rejecting connection from gateway "G" on the leafnode port', { gateway: "G" }],
    [
      "an old one",
      'connection rejected since minimum version required is "2.10.0"',
      { version: "2.9.9" },
    ],
  ];
  test.each(refusals)("%s is refused", async (_name, text, connect) => {
    const rig = new LeafnodeRig({ minVersion: "2.10.0" }, { clusterName: "c" });
    const leaf = await rig.dial(connect);
    expect(leaf.heard().at(-1)).toBe(`-ERR '${text}'`);
    expect(leaf.isClosed).toBeTrue();
    expect(rig.links).toEqual([]);
  });

  test("must send CONNECT in time and before any other operation", async () => {
    const rig = new LeafnodeRig();
    const [silent, hasty] = [await rig.dial(null), await rig.dial(null)];
    hasty.send("LMSG a 1\r\nx\r\n");
    await rig.run(3000);
    expect(silent.heard().at(-1)).toBe("-ERR 'Authentication Timeout'");
    expect(hasty.heard().at(-1)).toBe("-ERR 'Authorization Violation'");
  });

  test("may send one INFO before CONNECT", async () => {
    const rig = new LeafnodeRig();
    const leaf = await rig.dial(null);
    leaf.tell();
    await rig.run();
    expect(leaf.isClosed).toBeFalse();
    leaf.tell();
    await rig.run();
    expect(leaf.heard().at(-1)).toBe("-ERR 'Authorization Violation'");
    expect(leaf.isClosed).toBeTrue();
  });

  test("replaces its own stale connection", async () => {
    const rig = new LeafnodeRig();
    const former = await rig.dial();
    const other = await rig.dial({ name: "other" });
    const latter = await rig.dial();
    expect(former.heard().at(-1)).toBe("-ERR 'Duplicate Remote LeafNode Connection'");
    expect([former, other, latter].map(({ isClosed }) => isClosed)).toEqual([true, false, false]);
    expect(rig.links).toEqual(["other", "leaf"]);
  });

  test("is rejected if the account is at its connection limit", async () => {
    const account = {
      ...emptyAccount("A"),
      limits: { ...emptyAccount("A").limits, maxLeafnodes: 1 },
    };
    const user = { name: "u", password: "p", nkey: null, permissions: null };
    const users = [{ ...user, account: "A", allowedConnectionTypes: [] }];
    const rig = new LeafnodeRig({ authorization: { user: null, users } }, { accounts: [account] });
    const login = { user: "u", password: "p" };
    const [first, second] = [await rig.dial(login), await rig.dial({ ...login, name: "second" })];
    expect(second.heard().at(-1)).toBe("-ERR 'maximum account active connections exceeded'");
    expect(first.isClosed).toBeFalse();
    const stranger = await rig.dial({ user: "u", password: "q" });
    expect(stranger.heard().at(-1)).toBe("-ERR 'Authorization Violation'");
  });

  test("that echoes this server's loop detection subject is reported as a loop", async () => {
    const rig = new LeafnodeRig();
    const leaf = await rig.dial();
    const own = leaf.heard().find((line) => line.startsWith("LS+ $LDS"));
    leaf.send(`LS+ $LDS.another\r\n${own}\r\n`);
    await rig.run();
    const [last] = leaf.heard().slice(-1);
    expect(last).toStartWith(`-ERR 'Loop detected for leafnode account="$G".`);
    expect(rig.links).toEqual([]);
  });

  const garbage: readonly string[] = [
    "LMSG a -1\r\n",
    "LMSG a 99999999999\r\n",
    "HMSG a 9 3\r\nabc\r\n",
    "LS+ a q x\r\n",
    "RS+ $G a\r\n",
    "\u0000\u0001\r\n",
    `LS+ ${"x".repeat(300_000)}\r\n`,
    'INFO {"server_id":5}\r\n',
    "CONNECT []\r\n",
  ];
  test.each(garbage)("that sends %j does not affect other connections", async (text) => {
    const rig = new LeafnodeRig();
    const leaf = await rig.dial();
    const other = await rig.dial({ name: "other" });
    leaf.send(text);
    await rig.run(10);
    other.heard();
    const client = rig.client();
    client.subscribe("a", () => undefined);
    await rig.run();
    expect(other.heard()).toContain("LS+ a");
    expect(rig.links).toContain("other");
  });
});

describe("a connection to a hub", () => {
  test("identifies the leaf node and enforces the hub's permissions", async () => {
    const rig = new LeafnodeRig({ remotes: [remoteAt(hubHost, { denyExports: ["own.>"] })] });
    const hub = rig.hub();
    const client = rig.client();
    client.subscribe("no", () => undefined);
    client.subscribe("yes", () => undefined);
    await rig.dialled(hub);
    hub.tell();
    await rig.run();
    expect(hub.heard()).toEqual(["CONNECT"]);
    hub.tell({
      connectInfo: true,
      import: { deny: ["no"] },
      export: { allow: ["out.*", "own.*"] },
    });
    await rig.run();
    expect(interesting(hub.heard())).toEqual(["LS+ $LDS.own", "LS+ yes"]);
    hub.send("LS+ >\r\n");
    await rig.run();
    for (const subject of ["out.a", "other", "own.a", "$JS.API.INFO"]) {
      client.publish(subject, "x");
    }
    await rig.run();
    expect(hub.heard()).toEqual(["LMSG out.a 1", "x"]);
  });

  test("is closed and redialled if the hub stays silent", async () => {
    const rig = new LeafnodeRig({ remotes: [remoteAt(hubHost)] });
    const hub = rig.hub();
    await rig.run(10_000);
    expect(hub.connections).toBeGreaterThan(2);
    expect(rig.links).toEqual([]);
  });

  const pauses: readonly (readonly [string, number])[] = [
    ['Loop detected for leafnode account="A". Delaying attempt to reconnect for 30s', 30],
    ["remote leafnode has same cluster name", 30],
    ['connection rejected since minimum version required is "2.99.0"', 5],
    ["Authorization Violation", 0],
  ];
  test.each(pauses)("that receives %j is not redialled for %d seconds", async (text, seconds) => {
    const rig = new LeafnodeRig({ remotes: [remoteAt(hubHost)] });
    const hub = await rig.dialled(rig.hub());
    const before = hub.connections;
    hub.tell();
    hub.send(`-ERR '${text}'\r\n`);
    await rig.run();
    hub.end();
    await rig.run(Math.max(500, seconds * 1000));
    expect(hub.connections).toBe(before);
    await rig.run(3000);
    expect(hub.connections).toBeGreaterThan(before);
  });

  test("is closed when a reload removes the remote, and dialled when a reload adds it", async () => {
    const remote = remoteAt(hubHost);
    const rig = new LeafnodeRig();
    const hub = rig.hub();
    const apply = (what: "added" | "removed" | "disabled", isDisabled = false): void =>
      rig.server.leafnodes.applyRemote({
        kind: "leafnode-remote",
        what,
        text: null,
        remote: { ...remote, isDisabled },
      });
    apply("added");
    await rig.run(100);
    expect([hub.connections, hub.isClosed]).toEqual([1, false]);
    apply("disabled", true);
    await rig.run(5000);
    expect([hub.connections, hub.isClosed]).toEqual([1, true]);
    apply("disabled");
    await rig.run(100);
    expect([hub.connections, hub.isClosed]).toEqual([2, false]);
    apply("removed");
    await rig.run(5000);
    expect([hub.connections, hub.isClosed]).toEqual([2, true]);
  });

  test("fails over to other URLs that the hub advertised", async () => {
    const rig = new LeafnodeRig({ remotes: [remoteAt(hubHost)] });
    const [hub, second] = [rig.hub(), rig.hub(7423)];
    await rig.dialled(hub);
    hub.tell({ leafnodeUrls: [`${hubHost}:7422`, `${hubHost}:7423`] });
    await rig.run();
    hub.end();
    await rig.run(3000);
    expect(second.connections).toBe(1);
  });
});

test.each([2, 3])(
  "%d servers connected in a loop do not forward messages forever",
  async (count) => {
    const addresses = Array.from({ length: count }, (_, index) => `10.0.0.${index + 1}`);
    const next = (index: number): string => addresses[(index + 1) % count] ?? "";
    const rig = new LeafnodeRig({ remotes: [remoteAt(next(0))] });
    const complaints = [rig.host.log.complaints];
    for (const [index, address] of [...addresses.entries()].slice(1)) {
      const host = rig.simulation.machine(address).begin();
      complaints.push(host.log.complaints);
      rig.start(host, `s${index}`, { remotes: [remoteAt(next(index))] });
    }
    await rig.run(20_000);
    expect(complaints.flat().some((line) => line.includes("Loop detected"))).toBeTrue();
    const client = rig.client();
    const heard: string[] = [];
    client.subscribe("a", ({ body }) => heard.push(body));
    await rig.run(100);
    client.publish("a", "once");
    await rig.run(1000);
    expect(heard).toEqual(["once"]);
  },
);
