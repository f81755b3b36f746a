// Measures how far a healthy subscriber falls behind a steady feed while another subscriber reads
// only a part of it. The servers have their default limits. A run lasts until the slow subscriber
// has missed more than they buffer, so the slowest feed takes over a minute. The runs of that feed
// need little CPU, and proceed beside the others.

import type { Socket } from "bun";
import { RawClient } from "../../test/support/raw-client.ts";
import { ServerProcess } from "../../test/support/server-process.ts";
import { readArguments } from "../support/arguments.ts";
import { type Contestant, compare, type Figures, type Row } from "../support/harness.ts";

const payload = "x".repeat(4000);
const frame = new TextEncoder().encode(`PUB feed ${payload.length}\r\n${payload}\r\n`);
const deliveredBytes = `MSG feed 1 ${payload.length}\r\n${payload}\r\n`.length;
/** Exceeds max_pending and the socket buffers. */
const missedBytes = 78e6;
/** A run ends early at this delay. */
const maxDelayMillis = 5000;

/** Subscribes, and reads `bytesPerMilli` from the first message on. */
async function readSlowly(port: number, bytesPerMilli: number): Promise<Socket> {
  let [startedAt, bytes] = [0, 0];
  const socket = await Bun.connect({
    hostname: "127.0.0.1",
    port,
    socket: {
      data(own, chunk) {
        if (bytes < payload.length) {
          startedAt = performance.now();
        }
        bytes += chunk.length;
        const earlyMillis = startedAt + bytes / bytesPerMilli - performance.now();
        if (earlyMillis >= 1) {
          own.pause();
          setTimeout(() => own.resume(), earlyMillis).unref();
        }
      },
    },
  });
  socket.write('CONNECT {"verbose":false}\r\nSUB feed 1\r\n');
  return socket;
}

export async function besideSlowSubscriber(
  { command }: Contestant,
  megabytes: number,
  percent: number,
  scale: number,
): Promise<Figures> {
  const bytesPerMilli = megabytes * 1000;
  const millis = (scale * missedBytes) / (bytesPerMilli * (1 - percent / 100));
  await using server = await ServerProcess.start({ command, monitoring: true });
  using _slow = await readSlowly(server.port, (bytesPerMilli * percent) / 100);
  using healthy = await RawClient.open(server.port);
  using publisher = await RawClient.open(server.port);
  healthy.send("SUB feed 1\r\n");
  await healthy.roundTrip();
  healthy.forget();
  healthy.countOnly();
  const gapMillis = payload.length / bytesPerMilli;
  const startedAt = performance.now();
  const delays: number[] = [];
  const receivedMillis = (): number =>
    Math.floor(healthy.receivedBytes / deliveredBytes) * gapMillis;
  for (let sent = 0; receivedMillis() < millis && (delays.at(-1) ?? 0) < maxDelayMillis;) {
    const now = performance.now() - startedAt;
    delays.push(Math.max(0, now - receivedMillis()));
    const count = Math.min(500, Math.ceil(now / gapMillis) - sent);
    if (count > 0 && publisher.unsentBytes === 0) {
      publisher.send(Buffer.alloc(count * frame.length, frame));
      sent += count;
    }
    await Bun.sleep(2);
  }
  delays.sort((one, other) => one - other);
  const varz = await server.page("/varz");
  return {
    "p99 delay, ms": delays[Math.floor(delays.length * 0.99)] ?? 0,
    "longest delay, ms": delays.at(-1) ?? 0,
    "slow consumers": Number(varz["slow_consumers"]),
    stalls: Number(varz["stalled_clients"]),
  };
}

/** The feed in megabytes per second, and the percentage of it that the slow subscriber reads. */
const feeds = [
  [50, 10],
  [50, 50],
  [50, 90],
  [10, 10],
  [10, 50],
  [1, 10],
] as const;

if (import.meta.main) {
  const { contestants, runs, scale, isSelected } = readArguments();
  const rows = feeds.flatMap(([megabytes, percent]): Row[] => {
    const name = `feed of ${megabytes} MB/s, ${percent}% read`;
    if (!isSelected(name)) {
      return [];
    }
    const run = (one: Contestant): Promise<Figures> =>
      besideSlowSubscriber(one, megabytes, percent, scale);
    const begun = contestants.map((one) =>
      Array.from({ length: megabytes === 1 ? runs : 0 }, () => run(one)),
    );
    return [{ name, measure: (one) => begun[contestants.indexOf(one)]?.pop() ?? run(one) }];
  });
  await compare(rows, contestants, runs);
}
