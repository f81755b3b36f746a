// Checks src/ against the table in layers.ts: the allowed imports between modules, the allowed
// packages, and the import direction.

import { describe, expect, test } from "bun:test";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { innerLayers, type Layer, layers, outsideFiles } from "./layers.ts";
import { filesBelow, importsOf, resolveImport, root, type SourceFile } from "./source-files.ts";

const sources: readonly SourceFile[] = filesBelow("src", ".ts");

function layerOf(path: string): string {
  return path.split("/")[1] ?? "";
}

function packageAllowed(layer: Layer, specifier: string): boolean {
  return (layer.packages ?? []).some((allowed) =>
    allowed.endsWith("*") ? specifier.startsWith(allowed.slice(0, -1)) : specifier === allowed,
  );
}

function fault(layer: Layer, file: SourceFile, specifier: string): string | null {
  const what = `${file.path} imports ${specifier}`;
  if (!specifier.startsWith(".")) {
    return packageAllowed(layer, specifier) ? null : `${what}: no package of ${layer.name}/`;
  }
  const target = resolveImport(file, specifier);
  if (!target.startsWith("src/")) {
    return (outsideFiles[layer.name] ?? []).includes(target) ? null : `${what}: outside src/`;
  }
  const other = layerOf(target);
  if (other !== layer.name) {
    return layer.mayImport.includes(other)
      ? null
      : `${what}: ${layer.name} may not import ${other}`;
  }
  const table = innerLayers[layer.name];
  const from = file.path.split("/")[2] ?? "";
  const to = target.split("/")[2] ?? "";
  const floors = table?.[from];
  const upward =
    floors !== undefined && table?.[to] !== undefined && to !== from && !floors.includes(to);
  return upward ? `${what}: ${layer.name}/${from} may not import ${layer.name}/${to}` : null;
}

/** Returns the groups of files that import each other (Tarjan's strongly connected components). */
function importCycles(files: readonly SourceFile[]): readonly (readonly string[])[] {
  const imports = new Map(
    files.map((file) => [
      file.path.replace(/\.ts$/, ""),
      importsOf(file)
        .filter((specifier) => specifier.startsWith("."))
        .map((specifier) => resolveImport(file, specifier).replace(/\.ts$/, "")),
    ]),
  );
  const visited = new Set<string>();
  const stack: string[] = [];
  const cycles: string[][] = [];
  // Returns the lowest stack position that the file can reach.
  const visit = (path: string): number => {
    if (visited.has(path)) {
      return stack.includes(path) ? stack.indexOf(path) : Number.POSITIVE_INFINITY;
    }
    visited.add(path);
    const position = stack.push(path) - 1;
    const lowest = Math.min(position, ...(imports.get(path) ?? []).map(visit));
    const group = lowest === position ? stack.splice(position) : [];
    if (group.length > 1) {
      cycles.push(group.sort());
    }
    return lowest;
  };
  for (const path of imports.keys()) {
    visit(path);
  }
  return cycles;
}

describe("the modules of src", () => {
  test("a module imports only modules listed before it", () => {
    layers.forEach((layer, index) => {
      const above = layers.slice(0, index).map((other) => other.name);
      for (const name of layer.mayImport) {
        expect(above, `${layer.name} imports ${name}`).toContain(name);
      }
    });
  });

  test("every directory of src is a row of the table", () => {
    const names = new Set(layers.map((layer) => layer.name));
    const strangers = new Set(
      sources.map((file) => layerOf(file.path)).filter((name) => !names.has(name)),
    );
    expect([...strangers]).toEqual([]);
  });

  for (const layer of layers) {
    test(`${layer.name} imports only what its row allows`, () => {
      const own = sources.filter((file) => layerOf(file.path) === layer.name);
      const faults = own.flatMap((file) =>
        importsOf(file).flatMap((specifier) => fault(layer, file, specifier) ?? []),
      );
      expect(faults).toEqual([]);
    });
  }

  test("there are no import cycles, even of types", () => {
    expect(importCycles(sources)).toEqual([]);
  });

  test("the assembly directory has no import cycles", () => {
    expect(importCycles(filesBelow("assembly", ".ts"))).toEqual([]);
  });

  test("the assembly directory imports nothing outside itself", () => {
    const faults = filesBelow("assembly", ".ts").flatMap((file) =>
      importsOf(file)
        .filter((specifier) => !resolveImport(file, specifier).startsWith("assembly/"))
        .map((specifier) => `${file.path} imports ${specifier}`),
    );
    expect(faults).toEqual([]);
  });

  // Keeps the module table in ARCHITECTURE.md consistent with layers.ts.
  test.if(existsSync(join(root, "ARCHITECTURE.md")))("ARCHITECTURE.md shows the same rows", () => {
    const lines = readFileSync(join(root, "ARCHITECTURE.md"), "utf8").split("\n");
    for (const layer of layers) {
      const title = layer.name.endsWith(".ts") ? layer.name : `${layer.name}/`;
      const row = lines.find((line) => line.startsWith(`| \`${title}\` |`));
      expect(row, `the row of ${title}`).toBeDefined();
      const cell = (row?.split("|")[2] ?? "").trim();
      const shown =
        cell === "nothing" || cell === "every module above" ? cell : cell.split(/,\s*/).sort();
      const everything = layer.name === "server" && shown === "every module above";
      const expected = layer.mayImport.length === 0 ? "nothing" : [...layer.mayImport].sort();
      expect(everything ? expected : shown, `the row of ${title}`).toEqual(expected);
    }
  });
});
