// Creates a server's fabric, even if the WASM memories of stopped servers still occupy the address space.

import type { Host } from "../ports/host.ts";
import { FabricFull } from "../wasm/fabric-full.ts";
import { WasmFabric } from "../wasm/wasm-fabric.ts";

/** Retries once after a garbage collection, which frees the WASM memories of stopped servers. */
export function openFabric({ fabricModule, fabricBytes, memory }: Host, seed: number): WasmFabric {
  const make = (): WasmFabric => new WasmFabric(fabricModule, seed, fabricBytes, memory.copy);
  try {
    return make();
  } catch (failure) {
    if (!(failure instanceof FabricFull)) {
      throw failure;
    }
    memory.collect();
    return make();
  }
}
