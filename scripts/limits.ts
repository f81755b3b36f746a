// Updates the values in docs/internals/limits.md, which lists the limits that a user can reach,
// from the constants in the source: bun scripts/limits.ts. Each table row names a constant and its
// file. A test checks that the page is current.

import { readFileSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";

const root: string = resolve(import.meta.dir, "..");

export const limitsPage: string = join(root, "docs", "internals", "limits.md");

/** Largest first. */
type Units = readonly (readonly [name: string, size: number])[];

const byteUnits: Units = [
  ["GiB", 2 ** 30],
  ["MiB", 2 ** 20],
  ["KiB", 2 ** 10],
  ["bytes", 1],
];
const timeUnits: Units = [
  ["s", 1000],
  ["ms", 1],
];

/** Lowest precedence first. */
const operators: readonly (readonly [string, (left: number, right: number) => number])[] = [
  ["<<", (left, right) => left * 2 ** right],
  ["-", (left, right) => left - right],
  ["*", (left, right) => left * right],
];

/** Evaluates number literals joined by these operators. Returns NaN for any other expression. */
function evaluate(expression: string): number {
  for (const [sign, apply] of operators) {
    const at = expression.lastIndexOf(sign);
    if (at >= 0) {
      return apply(evaluate(expression.slice(0, at)), evaluate(expression.slice(at + sign.length)));
    }
  }
  return expression.trim() === "" ? Number.NaN : Number(expression.replaceAll("_", ""));
}

/**
 * The exports of the files whose constants are computed from others, which `evaluate` cannot do.
 */
const importedFiles: Readonly<Record<string, Readonly<Record<string, unknown>>>> = {
  "src/jetstream/failover/timing.ts": await import("../src/jetstream/failover/timing.ts"),
};

/** Also reads constants that their file does not export. */
export function readConstant(name: string, file: string): number {
  const exported = importedFiles[file]?.[name];
  if (typeof exported === "number") {
    return exported;
  }
  const declaration = new RegExp(`^(?:export )?const ${name}(?:: \\w+)? = ([^;]+);`, "m");
  const expression = declaration.exec(readFileSync(join(root, file), "utf8"))?.[1] ?? "";
  const value = evaluate(expression);
  if (Number.isNaN(value)) {
    throw new Error(`${file} has no numeric constant ${name}, which ${limitsPage} lists`);
  }
  return value;
}

/**
 * The name determines the unit. If it has none, the value stays in bytes if the page shows it in
 * bytes.
 */
function format(value: number, name: string, previous: string): string {
  const isBytes = /bytes/i.test(name) || byteUnits.some(([word]) => previous.endsWith(word));
  const units = name.endsWith("Millis") ? timeUnits : isBytes ? byteUnits : [];
  const [unit = "", size = 1] = units.find(([, unitSize]) => value % unitSize === 0) ?? [];
  return `${(value / size).toLocaleString("en-US")} ${unit}`.trim();
}

/** Throws if a row names a constant that does not exist. */
export function withCurrentValues(page: string): string {
  return page.replace(
    /^\| `(\w+)` \| `([^`]+)` \|([^|]*)\|/gm,
    (_row, name: string, file: string, previous: string) =>
      `| \`${name}\` | \`${file}\` | ${format(readConstant(name, file), name, previous.trim())} |`,
  );
}

if (import.meta.main) {
  writeFileSync(limitsPage, withCurrentValues(readFileSync(limitsPage, "utf8")));
}
