// Defines the interface for compression: gzip for whole buffers, and the WASM module for S2
// streams.

export interface Compression {
  gzip(bytes: Uint8Array): Uint8Array;
  /** The compiled WASM module that encodes and decodes S2 blocks. */
  readonly s2Module: WebAssembly.Module;
}
