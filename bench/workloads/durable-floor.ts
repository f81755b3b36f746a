// Measures the floor of a publisher that waits: the rate of a minimal C server that only receives,
// writes, syncs and replies (bench/native/durable-floor.c).

import { tmpdir } from "node:os";
import { generator, onVolumes, outputOf } from "../support/generators.ts";
import { type Figures, failed } from "../support/harness.ts";

/** The program tries several ways to sync, and blocks on one that the file system rejects. */
const maxSeconds = 15;

/**
 * Returns the figures of the fastest way to sync. `volume` is the speed of a simulated volume, as
 * bench/volumes/with-volumes takes it.
 */
export function measureFloor(volume?: string): Figures {
  const script = `exec timeout ${maxSeconds} "$0" "\${VOLUMES:-$1}\${VOLUMES:+/n0}"`;
  const command = ["sh", "-c", script, generator("durable-floor"), tmpdir()];
  const { text } = outputOf([...onVolumes(volume, 1), ...command]);
  const methods = text.matchAll(/^(?!no sync).*: rate (\d+) \/s, p50 (\d+) us, p99 (\d+) us/gm);
  const [best] = [...methods].toSorted((one, other) => Number(other[1]) - Number(one[1]));
  return best === undefined
    ? failed(`durable-floor: ${text}`)
    : { "rate, /s": Number(best[1]), "p50, µs": Number(best[2]), "p99, µs": Number(best[3]) };
}
