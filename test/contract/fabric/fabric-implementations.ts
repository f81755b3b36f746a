// Lists every implementation of Fabric: the plain TypeScript twin, and the debug and release builds
// of the WASM one.

import { describe } from "bun:test";
import { readFileSync } from "node:fs";
import { basename, join, resolve } from "node:path";
import type { Fabric } from "../../../src/wasm/fabric.ts";
import { WasmFabric } from "../../../src/wasm/wasm-fabric.ts";
import { PlainFabric } from "../../reference/plain-fabric.ts";
import { debugModules } from "../../support/debug-modules.ts";

export interface FabricImplementation {
  readonly name: string;
  create(seed: number): Fabric;
}

const root: string = resolve(import.meta.dir, "../../..");

export const plainImplementation: FabricImplementation = {
  name: "plain twin",
  create: (seed) => new PlainFabric(seed),
};

/** Each instance reserves 4 GiB of address space, so unreferenced ones must be collected first. */
function createWasm(module: WebAssembly.Module, seed: number): Fabric {
  for (let attempt = 0; attempt < 10; attempt += 1) {
    try {
      return new WasmFabric(module, seed);
    } catch (failure) {
      if (!(failure instanceof RangeError)) {
        throw failure;
      }
      Bun.gc(true);
    }
  }
  return new WasmFabric(module, seed);
}

/** The debug build comes first, because its assertions explain a failure better. */
export const wasmImplementationsFound: readonly FabricImplementation[] = [
  join(debugModules, "fabric.debug.wasm"),
  join(root, "wasm", "fabric.wasm"),
  join(root, "wasm", "fabric.scalar.wasm"),
].map((path) => {
  const module = new WebAssembly.Module(readFileSync(path));
  return { name: basename(path), create: (seed: number) => createWasm(module, seed) };
});

const all: readonly FabricImplementation[] = [plainImplementation, ...wasmImplementationsFound];

/** The same tests for every implementation. */
export function describeFabrics(
  what: string,
  tests: (implementation: FabricImplementation) => void,
): void {
  for (const implementation of all) {
    describe(`${what} (${implementation.name})`, () => {
      tests(implementation);
    });
  }
}
