// Finds the WASM modules beside the sources or inside the compiled program, and compiles them.

import { readFileSync } from "node:fs";
import { resolve } from "node:path";
import checksumPath from "../../wasm/checksum.wasm" with { type: "file" };
import cipherPath from "../../wasm/cipher.wasm" with { type: "file" };
import compressionPath from "../../wasm/compression.wasm" with { type: "file" };
import fabricPath from "../../wasm/fabric.wasm" with { type: "file" };

const modules: Map<string, WebAssembly.Module> = new Map();

export const fabricModule = (): WebAssembly.Module => compiled(fabricPath);
export const checksumModule = (): WebAssembly.Module => compiled(checksumPath);
export const compressionModule = (): WebAssembly.Module => compiled(compressionPath);
export const cipherModule = (): WebAssembly.Module => compiled(cipherPath);

/** Compiles once, however many servers a program starts. In a bundle, `path` is relative to the bundle's directory. */
function compiled(path: string): WebAssembly.Module {
  const module =
    modules.get(path) ?? new WebAssembly.Module(readFileSync(resolve(import.meta.dir, path)));
  modules.set(path, module);
  return module;
}
