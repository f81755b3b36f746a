// Finds the WASM modules beside the sources or inside the compiled program, and compiles the ones
// that this CPU can run.

import { readFileSync } from "node:fs";
import { resolve } from "node:path";
import checksumScalar from "../../wasm/checksum.scalar.wasm" with { type: "file" };
import checksum from "../../wasm/checksum.wasm" with { type: "file" };
import cipherScalar from "../../wasm/cipher.scalar.wasm" with { type: "file" };
import cipher from "../../wasm/cipher.wasm" with { type: "file" };
import compressionScalar from "../../wasm/compression.scalar.wasm" with { type: "file" };
import compression from "../../wasm/compression.wasm" with { type: "file" };
import fabricScalar from "../../wasm/fabric.scalar.wasm" with { type: "file" };
import fabric from "../../wasm/fabric.wasm" with { type: "file" };
import maskingScalar from "../../wasm/masking.scalar.wasm" with { type: "file" };
import masking from "../../wasm/masking.wasm" with { type: "file" };
import { isAheadOfTime } from "./build-kind.ts";

const modules: Map<string, WebAssembly.Module> = new Map();

export const fabricModule = (): WebAssembly.Module => compiledWithSparseSimd(fabric, fabricScalar);
export const checksumModule = (): WebAssembly.Module => compiled(checksum, checksumScalar);
export const compressionModule = (): WebAssembly.Module =>
  compiledWithSparseSimd(compression, compressionScalar);
export const cipherModule = (): WebAssembly.Module => compiled(cipher, cipherScalar);
export const maskingModule = (): WebAssembly.Module => compiled(masking, maskingScalar);

/**
 * For a module whose large functions contain a few SIMD instructions. The ahead-of-time compiler
 * does not optimize a function that has any, so the scalar build is then the faster one.
 */
function compiledWithSparseSimd(path: string, scalarPath: string): WebAssembly.Module {
  return compiled(isAheadOfTime ? scalarPath : path, scalarPath);
}

/** Compiles once, however many servers a program starts. */
function compiled(path: string, scalarPath: string): WebAssembly.Module {
  const module = modules.get(path) ?? compileEither(path, scalarPath);
  modules.set(path, module);
  return module;
}

/** On x86-64 without AVX, the runtime rejects every module that uses SIMD. */
function compileEither(path: string, scalarPath: string): WebAssembly.Module {
  try {
    return compile(path);
  } catch (failure) {
    if (failure instanceof WebAssembly.CompileError) {
      return compile(scalarPath);
    }
    throw failure;
  }
}

/** In a bundle, `path` is relative to the bundle's directory. */
function compile(path: string): WebAssembly.Module {
  return new WebAssembly.Module(readFileSync(resolve(import.meta.dir, path)));
}
