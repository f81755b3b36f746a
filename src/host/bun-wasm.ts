// Finds the WASM modules beside the sources or inside the compiled program, and compiles them.

import { readFileSync } from "node:fs";
import { resolve } from "node:path";
import checksumPath from "../../wasm/checksum.wasm" with { type: "file" };
import compressionPath from "../../wasm/compression.wasm" with { type: "file" };
import fabricPath from "../../wasm/fabric.wasm" with { type: "file" };

let fabric: WebAssembly.Module | null = null;
let checksum: WebAssembly.Module | null = null;
let compression: WebAssembly.Module | null = null;

/** In a bundle, `path` is relative to the bundle's directory. */
function compiled(path: string): WebAssembly.Module {
  return new WebAssembly.Module(readFileSync(resolve(import.meta.dir, path)));
}

/** Compiled once, however many servers a program starts. */
export function fabricModule(): WebAssembly.Module {
  fabric ??= compiled(fabricPath);
  return fabric;
}

export function checksumModule(): WebAssembly.Module {
  checksum ??= compiled(checksumPath);
  return checksum;
}

export function compressionModule(): WebAssembly.Module {
  compression ??= compiled(compressionPath);
  return compression;
}
