// Tests that slow receivers of every kind, and in every topology, delay the other receivers of
// their publishers only briefly. back-pressure-grid.test.ts tests the speeds at which they survive.
// Rates are in megabytes per second.

import { describe, expect, test } from "bun:test";
import { minFillMillis } from "../../../src/broker/connection/stall-rule.ts";
import { ip, monitorPort } from "../cluster/configured-servers.ts";
import { FeedScene, megabyte, megabytesOf, type Peer, subscription } from "./feed-scene.ts";

const fast = 1000;
const burst = Number.POSITIVE_INFINITY;
const small = "max_pending: 2MB";
/** The budget lowers the limit of a link to 16 MiB. */
const hub = 'memory_budget: 64MB\nleafnodes { listen: "0.0.0.0:7422", compression: off }';
const routed = `cluster { name: c, listen: "0.0.0.0:6222", routes: ["nats://${ip(0)}:6222"] }`;
/** How long a feed of a few megabytes per second may wait under a small limit. */
const briefMillis = minFillMillis + 100;
const jetStream = 'jetstream { store_dir: "/store" }';

async function started(...configs: readonly string[]): Promise<FeedScene> {
  const scene = new FeedScene();
  for (const [index, config] of configs.entries()) {
    await scene.start(index, config);
  }
  return scene;
}

/** Starts server `index` as a leaf node of `server`. */
async function addLeaf(
  scene: FeedScene,
  rate: number,
  server = 0,
  index: number = server + 1,
): Promise<void> {
  const remote = `{ url: "nats://A:A@${ip(server)}:7422", account: A, compression: off }`;
  scene.limit(server, ip(index), rate);
  await scene.start(index, `leafnodes { remotes: [${remote}], reconnect: 600 }`);
}

async function joinByLeaf(
  scene: FeedScene,
  rate: number,
  server = 0,
  index: number = server + 1,
): Promise<void> {
  await addLeaf(scene, rate, server, index);
  await scene.connect(fast, subscription(), index);
}

async function joinByWebSocket(scene: FeedScene, rate: number): Promise<void> {
  const upgrade =
    "GET / HTTP/1.1\r\nHost: x\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n" +
    "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Version: 13\r\n\r\n";
  const peer = await scene.connect(rate, upgrade, 0, 8080);
  peer.send(`\x82${String.fromCharCode(0x80 + subscription().length)}\0\0\0\0${subscription()}`);
}

async function joinByMqtt(scene: FeedScene, rate: number): Promise<void> {
  const peer = await scene.connect(rate, "\x10\x0d\0\x04MQTT\x04\x02\0\0\0\x01m", 0, 1883);
  await scene.servers.run(500);
  peer.send("\x82\x09\0\x01\0\x04feed\0");
}

async function request(scene: FeedScene, api: string, body: object): Promise<void> {
  const client = scene.servers.client(0, "A");
  await scene.servers.run(50);
  const reply = await scene.servers.finish(client.request(`$JS.API.${api}`, JSON.stringify(body)));
  expect(JSON.parse(reply?.body ?? "").error).toBeUndefined();
}

type Join = (scene: FeedScene, rate: number) => Promise<unknown>;

/**
 * The number is the backlog in megabytes that exceeds all buffers on the way, and what the receiver
 * reads while the feed waits.
 */
const kinds: readonly (readonly [string, string, number, Join])[] = [
  ["TCP client", "", 8, (scene, rate) => scene.connect(rate)],
  [
    "client of an importing account",
    "",
    8,
    (scene, rate) => scene.connect(rate, subscription("feed", "B")),
  ],
  ["WebSocket client", "websocket { port: 8080, no_tls: true }", 8, joinByWebSocket],
  ["MQTT client", `${jetStream}\nmqtt { port: 1883 }`, 8, joinByMqtt],
  ["event stream", "http_gateway { listen: 8080 }", 8, (scene, rate) => scene.readEvents(rate)],
  ["leaf node", hub, 19, joinByLeaf],
];

describe.each(kinds)("a slow %s", (_name, config, backlog, join) => {
  test.each([10, 50])(
    "that reads %d percent of a feed is disconnected, and delays the feed only briefly",
    async (percent) => {
      const scene = await started(`${small}\n${config}`);
      await join(scene, (8 * percent) / 100);
      const feed = { rate: 8, megabytes: Math.ceil((backlog * 100) / (100 - percent)) };
      expect(await scene.publishTo([await scene.connect(fast)], feed)).toBeLessThan(briefMillis);
      expect(scene.slowConsumers()).toBe(1);
    },
  );
});

describe("a slow subscriber hardly delays", () => {
  const feed = { rate: 4, megabytes: 12 };

  test("a subscriber that was just as slow before the feed began", async () => {
    const scene = await started(small);
    const healthy = await scene.connect(1);
    await scene.publishTo([healthy], { rate: 4, megabytes: 2, size: 8000 });
    scene.limit(0, healthy.address, fast);
    await scene.connect(1.2);
    await scene.servers.run(1000);
    healthy.bytes = 0;
    expect(await scene.publishTo([healthy], feed)).toBeLessThan(briefMillis);
  });

  test("a subscriber whose speed was similar a minute ago", async () => {
    const scene = await started(small);
    await scene.connect(1);
    const recovered = await scene.connect(1.2);
    scene.servers.simulation.time.after(3000, () => scene.limit(0, recovered.address, fast));
    await scene.publishTo([recovered], { rate: burst, megabytes: 75 });
    expect(scene.slowConsumers()).toBe(1);
  });

  test("a burst into a stream under a small limit", async () => {
    const scene = await started(`${small}\n${jetStream}`);
    await scene.connect(8);
    await request(scene, "STREAM.CREATE.S", { name: "S", subjects: ["other"] });
    const bulk = { rate: burst, megabytes: 20, extra: "PUB other 0\r\n\r\n" };
    expect(await scene.publishTo([await scene.connect(fast)], bulk)).toBeLessThan(1000);
  });

  test("the only healthy subscriber among many", async () => {
    const scene = await started(small);
    const peers: Peer[] = [];
    for (let index = 0; index < 40; index++) {
      peers.push(await scene.connect(index === 20 ? fast : 0.1 + index / 50));
    }
    expect(await scene.publishTo(peers.slice(20, 21), feed)).toBeLessThan(briefMillis);
    expect(scene.slowConsumers()).toBe(39);
  });

  test.each(["subscriber", "stream"])("a %s of another subject", async (kind) => {
    const scene = await started(`${small}\n${jetStream}`);
    await scene.connect(1);
    if (kind === "stream") {
      await request(scene, "STREAM.CREATE.S", { name: "S", subjects: ["other"] });
    }
    let count = 0;
    scene.servers.client(0, "A").subscribe(kind === "stream" ? "ack" : "other", () => count++);
    const extra = "PUB other ack 0\r\n\r\n";
    expect(await scene.publish({ ...feed, extra }, () => megabytesOf(count))).toBeLessThan(
      briefMillis,
    );
  });

  test("a subscriber that joins while it paces the publisher", async () => {
    const scene = await started(small);
    await scene.connect(1);
    const late = await scene.connect(fast, subscription("nothing"));
    scene.servers.simulation.time.after(3000, () => late.send("SUB feed 2\r\n"));
    const progress = (): number => (late.bytes > 10 * megabyte ? 20 : 0);
    expect(await scene.publish({ rate: burst, megabytes: 20 }, progress)).toBeLessThan(4000);
  });

  test("the consumer of a stream that republishes to it", async () => {
    const scene = await started(`max_pending: 8MB\n${jetStream}`);
    await scene.connect(1, subscription("copy"));
    const healthy = await scene.connect(fast, subscription("out"));
    await request(scene, "STREAM.CREATE.S", {
      name: "S",
      subjects: ["feed"],
      republish: { src: "feed", dest: "copy" },
    });
    await request(scene, "CONSUMER.CREATE.S", {
      stream_name: "S",
      config: { deliver_subject: "out", ack_policy: "none" },
    });
    expect(await scene.publishTo([healthy], { rate: 4, megabytes: 16 })).toBeLessThan(100);
  });

  test("a service that has replied only to it", async () => {
    const scene = await started("max_pending: 8MB");
    await scene.connect(0.1, `${subscription()}SUB slow 2\r\n`);
    const healthy = await scene.connect(fast);
    const service = await scene.connect(fast, subscription("own"));
    let replies = 0;
    scene.servers.client(0, "A").subscribe("reply", () => replies++);
    scene.servers.simulation.time.after(8600, () =>
      service.send(`${"PUB slow 0\r\n\r\n".repeat(3)}PUB reply 0\r\n\r\n`),
    );
    await scene.publishTo([healthy], { rate: 1, megabytes: 9 });
    expect([replies, scene.slowConsumers()]).toEqual([1, 0]);
  });

  test.each(["", hub])(
    "a service or a consumer while its backlog drains, with %j",
    async (config) => {
      const scene = await started(`max_pending: 8MB\n${jetStream}\n${config}`);
      if (config === hub) {
        await addLeaf(scene, 0.2);
      }
      const inbox = `${subscription()}SUB slow 2\r\n`;
      await (config === hub ? scene.connect(fast, inbox, 1) : scene.connect(0.2, inbox));
      await request(scene, "STREAM.CREATE.S", { name: "S", subjects: ["job"] });
      const consumer = { stream_name: "S", config: { durable_name: "w", ack_policy: "explicit" } };
      await request(scene, "CONSUMER.DURABLE.CREATE.S.w", consumer);
      await scene.publishTo([await scene.connect(fast)], { rate: burst, megabytes: 7.5 });
      let count = 0;
      scene.servers.client(0, "A").subscribe("healthy", () => count++);
      const service = await scene.connect(fast, subscription("own"));
      const pull = (to: string): string => `PUB $JS.API.CONSUMER.MSG.NEXT.S.w ${to} 0\r\n\r\n`;
      const toSlow = "PUB slow 0\r\n\r\n".repeat(50);
      service.send(`${toSlow}PUB healthy 0\r\n\r\n${"PUB job 0\r\n\r\n".repeat(2)}${pull("slow")}`);
      await scene.servers.run(200);
      service.send(pull("healthy"));
      await scene.servers.run(500);
      expect([count, scene.slowConsumers()]).toEqual([2, 0]);
    },
  );

  test.each([
    [0, 1],
    [1, 0],
    [1, 1],
  ])("a cluster, from server %d a subscriber on server %d", async (slowAt, healthyAt) => {
    const scene = await started(`${small}\n${routed}`, `${small}\n${routed}`);
    await scene.connect(1, subscription(), slowAt);
    const healthy = await scene.connect(fast, subscription(), healthyAt);
    expect(await scene.publishTo([healthy], feed)).toBeLessThan(briefMillis);
    expect(scene.slowConsumers(slowAt)).toBe(1);
  });

  test("a cluster from behind a route and a leaf node link", async () => {
    const scene = await started(`${small}\n${routed}`, `${small}\n${routed}\n${hub}`);
    await joinByLeaf(scene, 1, 1);
    expect(
      await scene.publishTo([await scene.connect(fast)], { rate: 8, megabytes: 24 }),
    ).toBeLessThan(briefMillis);
    expect([scene.slowConsumers(0), scene.slowConsumers(1)]).toEqual([0, 1]);
  });
});

test("slow subscribers that would fill the fabric do not take a healthy one with them", async () => {
  const scene = await started("");
  for (let count = 0; count < 8; count++) {
    await scene.connect(1);
  }
  const healthy = await scene.connect(fast);
  expect(await scene.publishTo([healthy], { rate: 8, megabytes: 32 })).toBeLessThan(100);
});

test("slow leaf nodes together stay within the memory budget", async () => {
  const scene = await started(`${small}\n${hub}`);
  for (const index of [1, 2, 3]) {
    await joinByLeaf(scene, 1, 0, index);
  }
  expect(
    await scene.publishTo([await scene.connect(fast)], { rate: 8, megabytes: 14 }),
  ).toBeLessThan(briefMillis);
  expect(scene.slowConsumers()).toBe(2);
});

describe("a slow leaf node hardly delays", () => {
  /** Starts the hub as server 0, and server 2 as the source of a feed. */
  async function startedWithSource(link: string): Promise<FeedScene> {
    const scene = await started(`max_pending: 4MB\n${hub}\n${link === "route" ? routed : ""}`);
    await (link === "route" ? scene.start(2, routed) : addLeaf(scene, fast, 0, 2));
    return scene;
  }

  test.each([
    [9, 300_000, 1],
    [30, 128_000, 2],
    [100, 1_000_000, 10],
    [9, 4000, 0.25],
  ])("a client's feed of %d MB/s in messages of %d bytes", async (rate, size, speed) => {
    // The steps begin at a backlog of 12 MiB, and the link is closed at 64 MiB.
    const scene = await started(`max_pending: 16MB\n${hub.replace("64MB", "256MB")}`);
    await joinByLeaf(scene, speed);
    const megabytes = (Math.ceil((90 * megabyte) / size) * size) / megabyte;
    const millis = await scene.publishTo([await scene.connect(fast)], { rate, megabytes, size });
    expect(millis).toBeLessThan(1000);
    expect(scene.slowConsumers()).toBe(1);
  });

  describe.each(["route", "leaf node link"])("a feed over a %s", (link) => {
    const feed = { rate: 16, megabytes: 24, size: 8000, server: 2 };

    test.each([0, 0.25, 4])("if it reads %d MB/s", async (speed) => {
      const scene = await startedWithSource(link);
      await joinByLeaf(scene, speed || fast);
      const healthy = await scene.connect(fast);
      if (speed === 0) {
        scene.servers.simulation.machine(ip(1)).freeze();
      }
      expect(await scene.publishTo([healthy], feed)).toBeLessThan(100);
      expect([scene.slowConsumers(0), scene.slowConsumers(2)]).toEqual([1, 0]);
    });

    test.each([0.25, 1])("that begins after one for it alone, at %d MB/s", async (speed) => {
      const scene = await startedWithSource(link);
      await joinByLeaf(scene, speed);
      const healthy = await scene.connect(fast, subscription("other"));
      const publisher = await scene.connect(fast, subscription("own"), 2);
      publisher.sendAll(`PUB feed 8000\r\n${"x".repeat(8000)}\r\n`.repeat(3000));
      await scene.servers.run(4000);
      const before = healthy.bytes;
      await scene.connect(fast, `${subscription("own")}PUB other 99\r\n${"x".repeat(99)}\r\n`, 2);
      expect(healthy.bytes - before).toBeGreaterThan(99);
      expect([scene.slowConsumers(0), scene.slowConsumers(2)]).toEqual([1, 0]);
    });

    test("whose healthy subscriber pauses for a moment", async () => {
      const scene = await startedWithSource(link);
      await joinByLeaf(scene, 0.25);
      const healthy = await scene.connect(fast);
      const { time } = scene.servers.simulation;
      time.after(1300, () => healthy.socket?.pause());
      time.after(1550, () => healthy.socket?.resume());
      const frames = { ...feed, rate: 9, size: 500_000 };
      expect(await scene.publishTo([healthy], frames)).toBeLessThan(400);
    });
  });
});

describe("no message is lost", () => {
  test.each([
    ["4, 4.5 and 5", "max_pending: 8MB", 1, [4, 4.5, 5], 80],
    ["4 and 5, with a limit of 2 MB", small, 1, [4, 5], 30],
    ["40 and 50, with a limit of 2 MB", small, 1, [40, 50], 60],
    ["16 and 20", "max_pending: 8MB", 6, [16, 20], 100],
    ["40 and 50", "max_pending: 8MB", 4, [40, 50], 100],
    ["45 and 60", "", 6, [45, 60], 400],
    ["100 and 1000", "", 6, [100, 1000], 200],
    ["8 to 10, with little memory", "memory_budget: 64MB", 1, [8, 8.5, 9, 9.5, 10], 80],
  ])("in a burst to subscribers that read %s", async (_name, config, window, rates, megabytes) => {
    const scene = await started(config);
    scene.windowBytes = window * megabyte;
    const peers: Peer[] = [];
    for (const rate of rates) {
      peers.push(await scene.connect(rate));
    }
    const millis = await scene.publishTo(peers, { rate: burst, megabytes });
    expect(scene.slowConsumers()).toBe(0);
    expect(millis).toBeLessThan((1100 * megabytes) / Math.min(...rates));
  });

  test.each([
    [small, 40, burst, [4, 12], 160],
    [small, 2, burst, [4, 4], 40],
    ["max_pending: 8MB", 16, burst, [4, 20], 160],
    ["max_pending: 8MB", 16, 30, [10, 10], 160],
    ["memory_budget: 64MB", 16, burst, [4, 24], 160],
  ])(
    "with %s at %d MB/s beside a slightly faster subscriber, at a rate of %p and with socket buffers of %j",
    async (config, speed, rate, windows, megabytes) => {
      const scene = await started(config);
      const peers: Peer[] = [];
      for (const window of windows) {
        scene.windowBytes = window * megabyte;
        peers.push(await scene.connect(speed * 1.25 ** peers.length));
      }
      const millis = await scene.publishTo(peers, { rate, megabytes, size: 12_000 });
      expect(scene.slowConsumers()).toBe(0);
      expect(millis).toBeLessThan((1100 * megabytes) / speed);
    },
  );

  test("in repeated bursts under a small limit", async () => {
    const scene = await started(small);
    const slow = await scene.connect(16);
    await scene.connect(fast);
    for (let count = 0; count < 4; count++) {
      slow.bytes = 0;
      await scene.publishTo([slow], { rate: burst, megabytes: 16, size: 12_000 });
      await scene.servers.run(300);
    }
    expect(scene.slowConsumers()).toBe(0);
  });

  test("by a subscriber that pauses for half a second of a burst", async () => {
    const scene = await started("");
    const peers = [await scene.connect(fast), await scene.connect(fast)];
    peers[0]?.socket?.pause();
    scene.servers.simulation.time.after(550, () => peers[0]?.socket?.resume());
    expect(await scene.publishTo(peers, { rate: burst, megabytes: 100 })).toBeLessThan(1000);
  });

  test("by the only receiver of many publishers", async () => {
    const scene = await started(small);
    const slow = await scene.connect(2);
    const publishers: Peer[] = [];
    for (let count = 0; count < 100; count++) {
      publishers.push(await scene.connect(fast, subscription("own")));
    }
    for (const publisher of publishers) {
      publisher.send(`PUB feed 1000\r\n${"x".repeat(1000)}\r\n`.repeat(60));
    }
    await scene.servers.run(4000);
    expect([slow.bytes > 6 * megabyte, scene.slowConsumers()]).toEqual([true, 0]);
  });

  test("by the slower of two subscribers that both pace the publisher", async () => {
    const scene = await started(small);
    const peers = [await scene.connect(4), await scene.connect(3), await scene.connect(4)];
    await scene.publishTo(peers, { rate: burst, megabytes: 20 });
    expect(scene.slowConsumers()).toBe(0);
  });

  test("by a leaf node beside a much faster subscriber", async () => {
    const scene = await started(`${small}\n${hub}`);
    await addLeaf(scene, 12);
    const peers = [await scene.connect(fast), await scene.connect(fast, subscription(), 1)];
    await scene.publishTo(peers, { rate: burst, megabytes: 40 });
    expect([scene.slowConsumers(0), scene.slowConsumers(1)]).toEqual([0, 0]);
  });

  test.each([
    ["one leaf node", [4]],
    ["equally slow leaf nodes", [4, 4]],
  ])("by %s, if the source's link has no other receiver", async (_name, rates) => {
    const scene = await started(`${small}\n${hub.replace("64MB", "128MB")}`);
    await addLeaf(scene, fast, 0, 1);
    const peers: Peer[] = [];
    for (const [index, rate] of rates.entries()) {
      await addLeaf(scene, rate, 0, index + 2);
      peers.push(await scene.connect(fast, subscription(), index + 2));
    }
    await scene.publishTo(peers, { rate: 20, megabytes: 60, server: 1 });
    expect([scene.slowConsumers(0), scene.slowConsumers(1)]).toEqual([0, 0]);
  });

  test.each([
    [20, "client", 500_000],
    [20, "leaf node", 10_000],
    [20, "route", 10_000],
    [7, "client", 500_000],
    [7, "leaf node", 10_000],
  ])("by a leaf node at %d MB/s, if a %s also reports its progress", async (speed, from, size) => {
    const scene = await started(`max_pending: 8MB\n${hub.replace("64MB", "128MB")}\n${routed}`);
    await (from === "route" ? scene.start(2, routed) : addLeaf(scene, fast, 0, 2));
    await addLeaf(scene, speed);
    const reader = await scene.connect(fast, subscription(), 1);
    await scene.connect(fast, subscription("progress"));
    const publisher = await scene.connect(fast, subscription("own"), from === "client" ? 0 : 2);
    const part = `PUB feed ${size}\r\n${"x".repeat(size)}\r\n`.repeat((10 * megabyte) / size);
    scene.limitInput(publisher.address, 100);
    scene.limitInput(ip(2), 100);
    publisher.sendAll(`${part}PUB progress 0\r\n\r\n`.repeat(8));
    await scene.servers.run(100_000 / speed);
    expect([reader.bytes > 80 * megabyte, scene.slowConsumers()]).toEqual([true, 0]);
  });

  test.each([
    ["leaf nodes that share the memory budget", [10, 10, 10], "", 64_000, 50],
    // The steps let 10 MB/s pass here, so the memory budget is full after about 100 MB.
    ["a queue group on two leaf nodes", [3.5, 3.5], " workers", 200_000, 70],
    ["a leaf node that is slower than the steps", [4], "", 200_000, 60],
  ])("by %s, if a client reports its progress", async (_name, rates, queue, size, megabytes) => {
    const scene = await started(`max_pending: 8MB\n${hub.replace("64MB", "128MB")}`);
    const readers: Peer[] = [];
    for (const [index, rate] of rates.entries()) {
      await addLeaf(scene, rate, 0, index + 1);
      readers.push(await scene.connect(fast, subscription(`feed${queue}`), index + 1));
    }
    await scene.connect(fast, subscription("progress"));
    const publisher = await scene.connect(fast, subscription("own"));
    const count = Math.ceil((10 * megabyte) / size);
    const part = `PUB feed ${size}\r\n${"x".repeat(size)}\r\n`.repeat(count);
    scene.limitInput(publisher.address, 100);
    publisher.sendAll(`${part}PUB progress 0\r\n\r\n`.repeat(megabytes / 10));
    await scene.servers.run(20_000);
    expect(scene.slowConsumers()).toBe(0);
    expect(readers.reduce((sum, { bytes }) => sum + bytes, 0)).toBeGreaterThan(
      megabytes * megabyte * (queue === "" ? rates.length : 1),
    );
  });

  test("by a subscriber on a gigabit line, however large the messages are", async () => {
    const scene = await started("max_pending: 8MB");
    const peers = [await scene.connect(70), await scene.connect(fast)];
    await scene.publishTo(peers, { rate: burst, megabytes: 200, size: 500_000 });
    expect(scene.slowConsumers()).toBe(0);
  });

  test("by a subscriber on a gigabit line, however many publishers there are", async () => {
    const scene = await started("max_pending: 8MB");
    const peers = [await scene.connect(70), await scene.connect(fast)];
    const frames = `PUB feed 64000\r\n${"x".repeat(64_000)}\r\n`.repeat(200);
    const publishers: Peer[] = [];
    for (let count = 0; count < 8; count++) {
      publishers.push(await scene.connect(fast, subscription("own")));
    }
    for (const publisher of publishers) {
      scene.limitInput(publisher.address, 25);
      publisher.sendAll(frames);
    }
    await scene.servers.run(2000);
    expect(peers.map(({ bytes }) => bytes > 102 * megabyte)).toEqual([true, true]);
  });

  test("by a very slow leaf node behind another's link, with write_timeout: retry", async () => {
    const scene = await started(`${small}\n${hub.replace("off", "off, write_timeout: retry")}`);
    await addLeaf(scene, fast, 0, 1);
    await addLeaf(scene, 1, 0, 2);
    const peer = await scene.connect(fast, subscription(), 2);
    await scene.publishTo([peer], { rate: 20, megabytes: 30, server: 1 });
    expect(peer.bytes).toBeGreaterThan(30 * megabyte);
  });

  test("with write_timeout: retry", async () => {
    const scene = await started(`${small}\nwrite_timeout: retry`);
    const peers = [await scene.connect(2), await scene.connect(fast)];
    expect(await scene.publishTo(peers, { rate: burst, megabytes: 8 })).toBeLessThan(4200);
  });

  test("on a slow route, whatever the other receivers do", async () => {
    const scene = await started(`${small}\n${routed}\n${hub}`, routed);
    scene.limit(0, ip(1), 8);
    await scene.connect(7);
    const peers = [await scene.connect(fast), await scene.connect(fast, subscription(), 1)];
    expect(await scene.publishTo(peers, { rate: burst, megabytes: 32 })).toBeLessThan(5000);
  });

  test("by a consumer behind a slow leaf node link that a publisher outpaces", async () => {
    const scene = await started(`${small}\n${hub}\n${jetStream}`);
    await addLeaf(scene, 4);
    const reader = await scene.connect(fast, subscription("out"), 1);
    await scene.connect(fast, subscription("tick"), 1);
    await request(scene, "STREAM.CREATE.S", { name: "S", subjects: ["feed"] });
    await request(scene, "CONSUMER.CREATE.S", {
      stream_name: "S",
      config: { deliver_subject: "out", ack_policy: "none" },
    });
    const extra = "PUB tick 0\r\n\r\n";
    expect(
      await scene.publishTo([await scene.connect(fast)], { rate: 16, megabytes: 28, extra }),
    ).toBeLessThan(briefMillis);
    await scene.servers.run(6000);
    expect([reader.bytes > 28 * megabyte, scene.slowConsumers()]).toEqual([true, 0]);
  });
});

test("a publisher's only receiver paces it, and the log, the metrics and the diagnosis name it", async () => {
  const scene = await started(`${small}\nhttp_port: ${monitorPort}`);
  const { servers } = scene;
  const slow = await scene.connect(1, 'CONNECT {"verbose":false,"name":"phone"}\r\nSUB feed 1\r\n');
  // Neither the traffic of other clients nor the publisher's own counts as another receiver.
  const other = await scene.connect(fast, subscription("nothing"));
  await scene.connect(fast, subscription("chat"));
  const progress = (): number => {
    other.send("PUB chat 0\r\n\r\nPUB own 0\r\n\r\n");
    return slow.bytes / megabyte;
  };
  await scene.publish({ rate: burst, megabytes: 14, extra: "PUB own 0\r\n\r\nPING\r\n" }, progress);
  expect(scene.slowConsumers()).toBe(0);
  expect(
    servers.complaints(0).filter((line) => /phone.* has stalled a publisher/.test(line)),
  ).toHaveLength(1);
  const metrics = await servers.get(0, "/metrics");
  expect(metrics).toMatch(/^midge_pacing_receiver\{.*phone.*\} 1$/m);
  expect(metrics).toMatch(/^midge_diagnostics\{.*"publishers_paced".*\} 1$/m);
  expect(
    (await servers.finish(servers.fetchJson(0, "/dashboard/cluster")))["findings"],
  ).toContainEqual(expect.objectContaining({ check: "publishers_paced", account: "A" }));
  await servers.run(20_000);
  expect(await servers.get(0, "/metrics")).not.toContain("phone");
});
