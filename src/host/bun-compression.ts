// Implements the compression port: gzip with Bun, and S2, which Bun lacks, with Midge's own WASM module.

import type { Compression } from "../ports/compression.ts";
import { compressionModule } from "./bun-wasm.ts";

export class BunCompression implements Compression {
  gzip(bytes: Uint8Array): Uint8Array {
    return Bun.gzipSync(new Uint8Array(bytes));
  }

  get s2Module(): WebAssembly.Module {
    return compressionModule();
  }
}
