// Implements `bun run bench scale`, which measures JetStream at scale, and TLS. The groups are
// filters, memory, curves, start, tls and width. Each measures one or two servers in turn, with a
// fresh process and an empty store for each run, and prints a table.

import { exitWith, readArguments } from "../support/arguments.ts";
import { compare } from "../support/harness.ts";
import { curveRows } from "./scale-curves.ts";
import { filterRows } from "./scale-filters.ts";
import { memoryRows } from "./scale-memory.ts";
import { type ScaleRow, withStore } from "./scale-rows.ts";
import { startRows } from "./scale-start.ts";
import { tlsRows } from "./scale-tls.ts";
import { widthRows } from "./scale-width.ts";

const groups: Readonly<Record<string, (scale: number) => readonly ScaleRow[]>> = {
  filters: filterRows,
  memory: memoryRows,
  curves: curveRows,
  start: startRows,
  tls: tlsRows,
  width: widthRows,
};

const { contestants, runs, group, scale, isSelected } = readArguments();
if (group !== null && !(group in groups)) {
  exitWith(`--group must be one of ${Object.keys(groups).join(", ")}`);
}
const rows = Object.entries(groups).flatMap(([name, rowsAt]) =>
  (group ?? name) === name ? rowsAt(scale) : [],
);
await compare(rows.filter(({ name }) => isSelected(name)).map(withStore), contestants, runs);
