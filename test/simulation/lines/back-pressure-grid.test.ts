// Simulates a sample of the grid in bench/back-pressure. Each row has what nats-server did in that
// cell on real sockets. Rates are in megabytes per second, and delays in seconds.

import { describe, expect, test } from "bun:test";
import { FeedScene, megabyte, type Peer, subscription } from "./feed-scene.ts";

const fast = 1000;
const burst = Number.POSITIVE_INFINITY;
const small = "max_pending: 8MB";

interface Cell {
  readonly config?: string;
  readonly rate: number;
  readonly megabytes: number;
  readonly size?: number;
  /** The speeds of the subscribers. One of 0 is frozen. */
  readonly reads: readonly number[];
  /** The first subscriber pauses for this long, early in the run. */
  readonly pause?: number;
  readonly company?: "tap" | "progress" | "queue";
}

async function run(cell: Cell): Promise<{ isLossless: boolean; delay: number }> {
  const { config = "", rate, megabytes, size = 8000, reads, pause = 0, company } = cell;
  const scene = new FeedScene();
  scene.windowBytes = 4 * megabyte;
  await scene.start(0, config);
  const peers: Peer[] = [];
  for (const speed of reads) {
    const peer = await scene.connect(
      speed || fast,
      subscription(company === "queue" ? "feed q" : "feed"),
    );
    if (speed === 0) {
      peer.socket?.pause();
    }
    peers.push(peer);
  }
  const healthy = await scene.connect(fast, subscription(company === "tap" ? "feed" : "progress"));
  const { time } = scene.servers.simulation;
  if (pause > 0) {
    time.after(200, () => peers[0]?.socket?.pause());
    time.after(200 + pause * 1000, () => peers[0]?.socket?.resume());
  }
  const received = (): number => {
    const counts = peers.map(({ bytes }) => bytes / megabyte);
    return company === "queue" ? counts.reduce((sum, one) => sum + one) : Math.min(...counts);
  };
  const millis = await scene.publish(
    { rate, megabytes, size, extra: company === "progress" ? "PUB progress 0\r\n\r\n" : "" },
    () => {
      if (company === "tap") {
        return healthy.bytes / megabyte;
      }
      return scene.slowConsumers() > 0 ? megabytes : received();
    },
  );
  return { isLossless: scene.slowConsumers() === 0, delay: millis / 1000 };
}

type Row = readonly [name: string, cell: Cell, referenceDelay: number];

const tap = "tap";

describe("as on nats-server, no message is lost", () => {
  const rows: readonly Row[] = [
    ["in a burst at 13 MB/s", { rate: burst, megabytes: 200, reads: [13], company: tap }, 12.5],
    ["in a short burst at 6 MB/s", { rate: burst, megabytes: 75, reads: [6], company: tap }, 3.9],
    [
      "in a burst under a small limit",
      { config: small, rate: burst, megabytes: 150, reads: [20], company: tap },
      7.2,
    ],
    [
      "in a pause of 2.5 s",
      { rate: 100, megabytes: 100, reads: [fast], pause: 2.5, company: tap },
      3.1,
    ],
  ];
  test.each(rows)("%s, and a tap waits at most a second longer", async (_name, cell, delay) => {
    const result = await run(cell);
    expect(result.isLossless).toBeTrue();
    expect(result.delay).toBeLessThan(delay + 1);
  });

  test.each<readonly [string, Cell]>([
    [
      "beside progress messages",
      { config: small, rate: burst, megabytes: 60, reads: [20], company: "progress" },
    ],
    [
      "by the slowest worker of a queue group",
      { config: small, rate: burst, megabytes: 120, reads: [7, 50, 50], company: "queue" },
    ],
    ["in a pause of the only subscriber", { rate: 100, megabytes: 100, reads: [fast], pause: 2.5 }],
  ])("%s", async (_name, cell) => {
    expect((await run(cell)).isLossless).toBeTrue();
  });
});

describe("a subscriber that nats-server disconnects delays a tap at most a second longer", () => {
  const rows: readonly Row[] = [
    ["at 8 of 20 MB/s", { rate: 20, megabytes: 140, reads: [8] }, 4.5],
    ["at 10 of 50 MB/s", { rate: 50, megabytes: 150, reads: [10] }, 4.1],
    ["under a small limit", { config: small, rate: 20, megabytes: 60, reads: [8] }, 0.4],
    ["with large messages", { rate: 50, megabytes: 200, size: 64_000, reads: [25] }, 0.9],
  ];
  test.each(rows)("%s", async (_name, cell, delay) => {
    const result = await run({ ...cell, company: tap });
    expect(result.isLossless).toBeFalse();
    expect(result.delay).toBeLessThan(delay + 1);
  });
});

test.each<readonly [string, Cell]>([
  ["one subscriber", { rate: burst, megabytes: 20, reads: [3] }],
  ["equal subscribers", { rate: burst, megabytes: 20, reads: [3, 3, 3] }],
  ["similar subscribers", { rate: burst, megabytes: 60, reads: [8, 10] }],
  ["a queue group", { rate: burst, megabytes: 50, reads: [2, 2, 2], company: "queue" }],
])("unlike on nats-server, a publisher is paced without loss by %s", async (_name, cell) => {
  expect((await run({ ...cell, config: small })).isLossless).toBeTrue();
});

describe("a feed is delayed less than half as long as on nats-server", () => {
  const rows: readonly Row[] = [
    ["by a frozen subscriber", { rate: 50, megabytes: 100, reads: [0] }, 8.3],
    ["by one under a small limit", { config: small, rate: 8, megabytes: 24, reads: [0] }, 2],
    ["by a very slow subscriber", { rate: 20, megabytes: 100, reads: [2] }, 2.5],
  ];
  test.each(rows)("%s", async (_name, cell, delay) => {
    const result = await run({ ...cell, company: tap });
    expect(result.isLossless).toBeFalse();
    expect(result.delay).toBeLessThan(delay / 2);
  });
});
