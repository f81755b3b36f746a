// Tests routes against fake peers: which are accepted, how peers are advertised, and how interest
// propagates.

import { describe, expect, test } from "bun:test";
import { defaultOptions, emptyAccount } from "../../../../src/config/options/options.ts";
import { PlayedPeer } from "./played-peer.ts";
import { peerUrl, RouteRig } from "./route-rig.ts";

describe("an inbound route", () => {
  test("receives this server's INFO and interest", async () => {
    const rig = new RouteRig();
    rig.client("one").subscribe("a", () => undefined);
    await rig.run();
    const peer = await rig.join("b");
    const told = peer.heard().filter((line) => !line.includes("$SYS"));
    expect(told.sort()).toEqual(["INFO", "RS+ $G _INBOX.one.*", "RS+ $G a"]);
    expect(rig.others).toEqual(["b"]);
  });

  test("messages pass in both directions", async () => {
    const rig = new RouteRig();
    const heard: string[] = [];
    const client = rig.client("one");
    client.subscribe("a", ({ body, reply }) => heard.push(`${body} ${reply}`));
    const peer = await rig.join("b");
    peer.send("RS+ $G far\r\nRS+ $G work q 2\r\nRMSG $G a r 2\r\nhi\r\n");
    await rig.run();
    peer.heard();
    client.publish("far", "x");
    client.publish("work", "y", "r");
    client.publish("nobody", "z");
    await rig.run();
    expect(heard).toEqual(["hi r"]);
    expect(peer.heard()).toEqual(["RMSG $G far 1", "x", "RMSG $G work + r q 1", "y"]);
  });

  const refusals: readonly (readonly [string, string, (peer: PlayedPeer) => void])[] = [
    [
      "a client",
      "attempted to connect to route port",
      (peer): void => peer.send('CONNECT {"lang":"go","cluster":""}\r\n'),
    ],
    [
      "a gateway",
      'Rejecting connection from gateway "G" on the Route port',
      (peer): void => peer.introduce({ gateway: "G" }),
    ],
    [
      "another cluster",
      'Rejecting connection, cluster name "d" does not match "c"',
      (peer): void => peer.introduce({ cluster: "d" }),
    ],
    [
      "a name that would be another line",
      'Rejecting connection, cluster name "d\\r\\nPING" does not match "c"',
      (peer): void => peer.introduce({ cluster: "d\r\nPING" }),
    ],
    ["INFO before CONNECT", "Authorization Violation", (peer): void => peer.tell()],
    ["no line at all", "Authentication Timeout", (): void => undefined],
    [
      "an operation of clients",
      "Unknown Protocol Operation",
      (peer): void => peer.send("SUB a 1\r\n"),
    ],
    [
      "a message before its name",
      "Unknown Protocol Operation",
      (peer): void => peer.send("RMSG $G a 1\r\nx\r\n"),
    ],
    [
      "a place beyond the pool",
      "Invalid route pool index: 9 - pool size is 2",
      (peer): void => peer.introduce({}, { routePoolSize: 2, routePoolIndex: 9 }),
    ],
    [
      "an account without connections of its own",
      'No route for account "$G"',
      (peer): void => peer.introduce({}, { routePoolSize: 2, routeAccount: "$G" }),
    ],
  ];

  test.each(refusals)("%s is refused", async (_name, text, act) => {
    const rig = new RouteRig();
    const peer = await rig.dial(new PlayedPeer("b"));
    act(peer);
    await rig.run(3000);
    expect(peer.heard().at(-1)).toBe(`-ERR '${text}'`);
    expect([peer.isClosed, rig.others]).toEqual([true, []]);
  });

  test("garbage, partial lines and overlong lines close only that connection", async () => {
    const rig = new RouteRig();
    const good = await rig.join("good");
    for (const bytes of [
      "\0\xff\r\n\r\n",
      "INFO {\r\n",
      "CONNECT 7\r\n",
      `INFO ${"x".repeat(300_000)}`,
    ]) {
      const peer = await rig.dial(new PlayedPeer("bad"));
      peer.send(bytes);
      await rig.run(3000);
      expect(peer.isClosed).toBe(true);
    }
    const half = await rig.dial(new PlayedPeer("half"));
    half.send("CONNECT {");
    await rig.run(3000);
    expect([half.isClosed, good.isClosed, rig.others]).toEqual([true, false, ["good"]]);
  });

  test("must present the configured credentials", async () => {
    const rig = new RouteRig({ login: { user: "u", password: "p" } });
    const wrong = await rig.dial(new PlayedPeer("b"));
    wrong.introduce({ user: "u", password: "q" });
    const right = await rig.dial(new PlayedPeer("b"));
    right.introduce({ user: "u", password: "p" });
    await rig.run();
    expect(wrong.heard().at(-1)).toBe("-ERR 'Authorization Violation'");
    expect([wrong.isClosed, right.isClosed]).toEqual([true, false]);
  });

  test("is closed if it duplicates a connection or another server's name", async () => {
    const rig = new RouteRig();
    const first = await rig.join("b");
    const second = await rig.join("b");
    const namesake = await rig.join("own");
    expect([first, second, namesake].map(({ isClosed }) => isClosed)).toEqual([false, true, true]);
    expect(rig.complaints.join()).toContain('Remote server has a duplicate name: "own"');
  });

  test.each([
    ["nats-server and older versions win", "Nz", 0, [true, false]],
    ["a lower server id wins", "N0", 1, [true, false]],
    ["a higher server id loses", "Nz", 1, [false, true]],
  ])("when both dial at once, %s", async (_name, serverId, meshVersion, closed) => {
    const rig = new RouteRig({ routes: [peerUrl] });
    const said = { serverId, meshVersion, routePoolSize: 3 };
    const dialled = new PlayedPeer("b", said);
    dialled.answersPings = false;
    rig.listen(dialled);
    await rig.run(100);
    dialled.tell();
    await rig.run();
    const dialling = await rig.join("b", said);
    expect([dialled.isClosed, dialling.isClosed, rig.others]).toEqual([...closed, ["b"]]);
  });

  test("a pool connection that the other server has given up is replaced at once", async () => {
    const rig = new RouteRig();
    const lost = await rig.join("b", { routePoolSize: 3 });
    const next = await rig.join("b", { routePoolSize: 3 });
    expect([lost.isClosed, next.isClosed, rig.others]).toEqual([true, false, ["b"]]);
  });

  test("a server that does not complete its pool is reported, and dialled from here", async () => {
    const rig = new RouteRig();
    const listening = new PlayedPeer("b");
    rig.listen(listening);
    await rig.join("b", { routePoolSize: 3 });
    await rig.run(900);
    expect(listening.connections).toBe(0);
    expect(rig.server.cluster.mesh.missing.map(({ problem }) => problem)).toEqual([
      'Only 1 of 4 route connections to server "b" are established',
    ]);
    await rig.run(500);
    expect(listening.connections).toBe(2);
  });

  test("is rejected if both servers run standalone JetStream", async () => {
    const jetStream = { ...defaultOptions.jetStream, isEnabled: true, storeDir: "/data" };
    const rig = new RouteRig({}, { jetStream });
    await rig.run(1000);
    const plain = await rig.join("plain");
    const storing = await rig.join("storing", { jetstream: true });
    expect([plain.isClosed, storing.isClosed]).toEqual([false, true]);
    expect(storing.heard().at(-1)).toContain(
      'JetStream is enabled on this server and on "storing"',
    );
  });

  test("is closed when a reload enables standalone JetStream and the peer also has JetStream", async () => {
    const rig = new RouteRig();
    const plain = await rig.join("plain");
    const storing = await rig.join("storing", { jetstream: true });
    expect([plain.isClosed, storing.isClosed]).toEqual([false, false]);
    const jetStream = { ...defaultOptions.jetStream, isEnabled: true, storeDir: "/data" };
    await rig.reload({ jetStream });
    expect([plain.isClosed, storing.isClosed]).toEqual([false, true]);
  });

  test("a stale connection is soon replaced by a new one", async () => {
    const rig = new RouteRig();
    const lost = await rig.join("b");
    lost.answersPings = false;
    await rig.join("b");
    await rig.run(2100);
    const next = await rig.join("b");
    expect([lost.isClosed, next.isClosed, rig.others]).toEqual([true, false, ["b"]]);
  });
});

describe("a cluster of several servers", () => {
  test("existing members are sent a new server's identity and address", async () => {
    const rig = new RouteRig();
    const first = await rig.join("b");
    first.heard();
    await rig.join("c", { port: 7000 });
    const { server_name, ip, gossip_mode, nonce } = first.info();
    expect([server_name, ip, gossip_mode, nonce]).toEqual([
      "c",
      "nats-route://10.0.0.9:7000/",
      1,
      undefined,
    ]);
  });

  test("a server dials a gossiped peer, unless it is already connected or is the server itself", async () => {
    const rig = new RouteRig();
    const third = new PlayedPeer("d", { port: 7001 });
    rig.listen(third, 7001);
    const peer = await rig.join("b");
    const ip = "nats-route://10.0.0.9:7001/";
    const { id } = rig.server;
    peer.tell({ serverId: id, serverName: "own", ip });
    await rig.run(2000);
    expect(third.connections).toBe(0);
    peer.tell({ serverId: "Nd", serverName: "d", ip });
    await rig.run();
    third.tell();
    peer.tell({ serverId: "Nd", serverName: "d", ip });
    await rig.run(2000);
    expect([third.connections, rig.others]).toEqual([1, ["b", "d"]]);
  });

  test("a flood of gossip is tolerated", async () => {
    const rig = new RouteRig();
    const peer = await rig.join("b");
    for (let count = 0; count < 5000; count++) {
      peer.tell({
        serverId: `N${count}x`,
        ip: `nats-route://10.9.${count >> 8}.${count & 255}:1/`,
      });
    }
    await rig.run(10_000);
    expect([peer.isClosed, rig.others]).toEqual([false, ["b"]]);
  });

  test("a configured route is dialled until it connects, and again after a disconnect", async () => {
    const rig = new RouteRig({ routes: [peerUrl] });
    const peer = new PlayedPeer("b");
    await rig.run(3000);
    rig.listen(peer);
    await rig.run(1000);
    peer.tell();
    await rig.run();
    expect(rig.others).toEqual(["b"]);
    peer.end();
    await rig.run();
    expect(rig.others).toEqual([]);
    await rig.run(1200);
    expect(peer.connections).toBe(2);
  });

  test("a server that dials itself detects it and stops", async () => {
    const rig = new RouteRig({ routes: [{ ...peerUrl, host: "127.0.0.1" }] });
    await rig.run(5000);
    expect([rig.others, rig.complaints]).toEqual([[], []]);
  });

  test("a generated cluster name is replaced by a peer's configured one", async () => {
    const rig = new RouteRig({}, { clusterName: null });
    const before = rig.server.clusterName.text;
    const peer = await rig.join("b");
    expect(before).toHaveLength(22);
    expect([peer.isClosed, rig.server.clusterName.text]).toEqual([false, "c"]);
  });
});

describe("route permissions", () => {
  const permissions = {
    import: { allow: null, deny: ["secret"] },
    export: { allow: ["out.>"], deny: ["out.no"] },
  };

  test("restrict the interest that is sent and the interest that is accepted", async () => {
    const rig = new RouteRig({ permissions });
    const client = rig.client("one");
    for (const subject of ["secret", "open"]) {
      client.subscribe(subject, () => undefined);
    }
    const peer = await rig.join("b");
    expect(peer.heard().filter((line) => /secret|open/.test(line))).toEqual(["RS+ $G open"]);
    peer.send("RS+ $G out.yes\r\nRS+ $G out.no\r\nRS+ $G other\r\n");
    await rig.run();
    for (const subject of ["out.yes", "out.no", "other"]) {
      client.publish(subject, "x");
    }
    await rig.run();
    expect(peer.heard()).toEqual(["RMSG $G out.yes 1", "x"]);
  });
});

describe("a running cluster", () => {
  const urls = { connectUrls: ["10.0.0.9:4222"] };

  test("clients are sent all server URLs, and an update when a server leaves", async () => {
    const rig = new RouteRig({}, { client: { host: "10.0.0.1", port: 4222 } });
    const client = await rig.dial(new PlayedPeer("client"), 4222);
    client.send('CONNECT {"verbose":false,"protocol":1}\r\nPING\r\n');
    await rig.run();
    expect(client.info()["connect_urls"]).toBeUndefined();
    const peer = await rig.join("b", urls);
    expect(client.info()["connect_urls"]).toEqual(["10.0.0.1:4222", "10.0.0.9:4222"]);
    peer.tell({ lameDuckMode: true });
    await rig.run();
    expect(client.info()["connect_urls"]).toEqual(["10.0.0.1:4222"]);
    peer.end();
    await rig.join("c", urls);
    expect(client.info()["connect_urls"]).toEqual(["10.0.0.1:4222", "10.0.0.9:4222"]);
    rig.server.lameDuck();
    await rig.run();
    expect(client.info()).toMatchObject({ ldm: true, connect_urls: ["10.0.0.9:4222"] });
  });

  test("a server notifies its peers when it leaves", async () => {
    const rig = new RouteRig();
    rig.client("one");
    const peer = await rig.join("b");
    rig.server.lameDuck();
    await rig.run();
    expect(peer.info()).toMatchObject({ ldm: true, server_name: "own" });
  });

  test("a reload dials added routes and drops removed ones", async () => {
    const rig = new RouteRig();
    const peer = new PlayedPeer("b");
    rig.listen(peer);
    const { cluster } = rig.server.options;
    await rig.reload({ cluster: cluster && { ...cluster, routes: [peerUrl] } });
    peer.tell();
    await rig.run();
    expect(rig.others).toEqual(["b"]);
    await rig.reload({ cluster });
    await rig.run(5000);
    expect([rig.others, peer.isClosed, peer.connections]).toEqual([[], true, 1]);
  });

  test("route traffic is counted separately from client traffic", async () => {
    const rig = new RouteRig();
    const client = rig.client("one");
    client.subscribe("near", () => undefined);
    const peer = await rig.join("b");
    peer.send("RS+ $G far\r\nRMSG $G near 2\r\nhi\r\n");
    await rig.run();
    client.publish("far", "hello");
    await rig.run();
    const { broker } = rig.server;
    const ofRoutes = { received: { messages: 1, bytes: 2 }, sent: { messages: 1, bytes: 5 } };
    expect(broker.status().ofLinks).toMatchObject(ofRoutes);
    expect(broker.fabric.totals()).toMatchObject({ inMessages: 2, outMessages: 2 });
    peer.end();
    await rig.run();
    expect(rig.others).toEqual([]);
    expect(broker.status().ofLinks).toMatchObject(ofRoutes);
  });

  test("a server that stops reading is disconnected, and other connections keep their throughput", async () => {
    const rig = new RouteRig({ writeDeadlineMillis: 4000 });
    const client = rig.client("one");
    const [stuck, good] = [await rig.join("stuck"), await rig.join("good")];
    for (const peer of [stuck, good]) {
      peer.send("RS+ $G far\r\n");
    }
    await rig.run();
    stuck.stopReading();
    const body = "x".repeat(60_000);
    for (let second = 0; second < 3; second++) {
      for (let count = 0; count < 50; count++) {
        client.publish("far", body);
      }
      await rig.run(1000);
      expect(good.heard().filter((line) => line.startsWith("RMSG"))).toHaveLength(50);
    }
    expect(rig.others).toEqual(["stuck", "good"]);
    await rig.run(5000);
    expect(rig.others).toEqual(["good"]);
  });

  test("interest in an account that is added later takes effect from then on", async () => {
    const rig = new RouteRig();
    const peer = await rig.join("b");
    peer.send("RS+ NEW a\r\nRS+ NEW b q 2\r\nRS+ NEW c\r\nRS- NEW c\r\n");
    await rig.run();
    const { accounts, broker } = rig.server;
    const put = (): void => {
      const changes = accounts.put(emptyAccount("NEW"));
      if (changes.ok) {
        broker.applyAccounts(changes.value);
      }
    };
    const wanted = (): unknown[] => {
      const index = broker.indexOf("NEW") ?? raise("the account is open");
      const listed = [...broker.fabric.subscriptionsIn(index, 9)];
      return listed.map(({ subject, queue, max }) => [subject, queue, max]).sort();
    };
    put();
    const all = [
      ["a", "", 1],
      ["b", "q", 2],
    ];
    expect(wanted()).toEqual(all);
    const removed = accounts.remove("NEW") ?? raise("the account could go");
    broker.applyAccounts(removed);
    await rig.run();
    put();
    expect(wanted()).toEqual(all);
  });
});

function raise(text: string): never {
  throw new Error(text);
}
