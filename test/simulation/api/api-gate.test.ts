// The same API script must give the same replies, stream state and /jsz on a standalone server, in
// a cluster with one replica, and with three. Concurrent requests must give the result of some
// serial order, with one reply each.

import { expect, test } from "bun:test";
import { seeds } from "../../support/seeds.ts";
import { ConfiguredServers, ip, monitorPort } from "../cluster/configured-servers.ts";
import { type AccountLimits, ScriptGenerator } from "./api-script.ts";
import { accountConfig } from "./script-account.ts";
import { differingPaths, firstDifference, ScriptPlayer } from "./script-player.ts";

const maxSimulatedMillis = 600_000;
const serialOrders = [
  [0, 1, 2],
  [0, 2, 1],
  [1, 0, 2],
  [1, 2, 0],
  [2, 0, 1],
  [2, 1, 0],
] as const;

interface Variant {
  readonly name: string;
  readonly servers: number;
  readonly replicas: number;
}

const standalone: Variant = { name: "standalone", servers: 1, replicas: 1 };
const clustered: readonly Variant[] = [
  { name: "R1", servers: 3, replicas: 1 },
  { name: "R3", servers: 3, replicas: 3 },
];

async function runOn<Result>(
  { servers: count, replicas }: Variant,
  seed: number,
  limits: AccountLimits,
  use: (player: ScriptPlayer) => Promise<Result>,
): Promise<Result> {
  const servers = new ConfiguredServers(seed);
  const { time } = servers.simulation;
  const indexes = Array.from({ length: count }, (_, index) => index);
  const routes = indexes.map((index) => `"nats://${ip(index)}:6222"`);
  const cluster = count > 1 ? `cluster { name: C, port: 6222, routes: [${routes}] }` : "";
  const jetStream = "jetstream { store_dir: /data, max_mem: 1G, max_file: 1G }";
  servers.delay(count, 1, 2);
  for (const index of indexes) {
    servers.start(
      index,
      [`http_port: ${monitorPort}`, jetStream, cluster, accountConfig(limits, replicas)].join("\n"),
    );
  }
  const player = new ScriptPlayer({
    clients: indexes.map((index) => servers.client(index)),
    replicas,
    timers: time,
    settleMillis: 25,
    jsz: (query) => Promise.all(indexes.map((index) => servers.fetchJson(index, `/jsz?${query}`))),
  });
  const result = player.ready().then(() => use(player));
  const end = time.monotonicMillis() + maxSimulatedMillis;
  let isOver = false;
  const finish = (): void => {
    isOver = true;
  };
  result.then(finish, finish);
  await time.until(() => isOver || time.monotonicMillis() > end);
  expect(isOver).toBe(true);
  return result;
}

test.each(seeds(8))(
  "a script gives the same result standalone, with R1 and with R3: seed %i",
  async (seed) => {
    const { limits, steps } = new ScriptGenerator(seed).script(70);
    const play = (variant: Variant) =>
      runOn(variant, seed, limits, async (player) => [
        ...(await player.play(steps)),
        await player.finalState(),
      ]);
    const expected = await play(standalone);
    for (const variant of clustered) {
      const difference = firstDifference(expected, await play(variant));
      if (difference !== null) {
        throw new Error(
          `${JSON.stringify(limits)}\n${difference}\n(standalone != ${variant.name})`,
        );
      }
    }
  },
  180_000,
);

test.each(seeds(8))(
  "concurrent requests give the result of a serial order: seed %i",
  async (seed) => {
    const generator = new ScriptGenerator(seed);
    const script = generator.script(6);
    const racing = generator.race(script);
    const play = (variant: Variant, order: readonly number[] | null) =>
      runOn(variant, seed, script.limits, async (player) => {
        await player.play(script.steps);
        return {
          racing,
          replies: await player.race(racing, order),
          state: await player.finalState(),
        };
      });
    const serial: unknown[] = [];
    for (const order of serialOrders) {
      serial.push(await play(standalone, order));
    }
    for (const variant of [standalone, ...clustered]) {
      const result = await play(variant, null);
      const [nearest] = serial
        .map((expected) => differingPaths(expected, result))
        .toSorted((one, other) => one.length - other.length);
      expect(nearest, `${variant.name}: ${JSON.stringify([script.limits, racing])}`).toEqual([]);
    }
  },
);
