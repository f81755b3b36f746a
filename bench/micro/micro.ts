// Runs microbenchmarks with mitata on the WASM fabric and its twin. They measure the time per
// message without sockets or servers.

import { measure } from "mitata";
import type { Fabric } from "../../src/wasm/fabric.ts";
import { amount, ratio, table } from "../support/table.ts";
import { contenders } from "./fabrics.ts";

export interface MicroCase {
  readonly name: string;
  /** Sets up the case. `step` is timed, and the time is divided by `messages`. */
  readonly prepare: (fabric: Fabric) => { readonly step: () => void; readonly messages: number };
  /** Set if the case is too large for the twin to run in reasonable time. */
  readonly isWasmOnly?: boolean;
  readonly isSlow?: boolean;
}

interface Nanos {
  readonly wasm: number;
  readonly twin: number;
}

async function nanosOf(one: MicroCase, make: () => Fabric, isQuick: boolean): Promise<number> {
  const { step, messages } = one.prepare(make());
  const limit = isQuick ? 0.15e9 : 0.6e9;
  const { p50 } = await measure(step, { min_cpu_time: limit, min_samples: 10 });
  return p50 / messages;
}

/** Runs the cases in turn and returns one table. */
export async function runMicro(
  title: string,
  cases: readonly MicroCase[],
  isQuick: boolean,
  progress: (text: string) => void,
): Promise<string> {
  const rows: string[][] = [];
  for (const one of cases) {
    if (isQuick && one.isSlow === true) {
      continue;
    }
    progress(`${title}: ${one.name}`);
    const nanos: Nanos = { wasm: Number.NaN, twin: Number.NaN };
    for (const { name, make } of contenders()) {
      if (name === "wasm" || one.isWasmOnly !== true) {
        Object.assign(nanos, { [name]: await nanosOf(one, make, isQuick) });
        Bun.gc(true);
      }
    }
    rows.push([one.name, amount(nanos.wasm), amount(nanos.twin), ratio(nanos.twin, nanos.wasm)]);
  }
  return table([title, "WASM ns", "twin ns", "faster"], rows);
}

/** For `bun bench/<case>.ts`: runs the cases of one file and prints their table. */
export async function runAlone(title: string, cases: readonly MicroCase[]): Promise<void> {
  const isQuick = process.argv.includes("--quick");
  const text = await runMicro(title, cases, isQuick, (line) => process.stderr.write(`${line}\n`));
  process.stdout.write(`${text}\n`);
}
