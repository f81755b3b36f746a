// Opens a loopback port that never accepts. The kernel completes the first connections and ignores
// later ones. Bun's own listeners always accept, so this one uses the C library.

import { dlopen, FFIType, ptr } from "bun:ffi";

const internetFamily = 2;
const stream = 1;
const addressBytes = 16;

const { i32, ptr: pointer } = FFIType;
const library: string = process.platform === "darwin" ? "libSystem.dylib" : "libc.so.6";

export class DeafListener implements Disposable {
  readonly port: number;
  readonly #close: () => void;

  constructor() {
    const { symbols } = dlopen(library, {
      socket: { args: [i32, i32, i32], returns: i32 },
      bind: { args: [i32, pointer, i32], returns: i32 },
      listen: { args: [i32, i32], returns: i32 },
      getsockname: { args: [i32, pointer, pointer], returns: i32 },
      close: { args: [i32], returns: i32 },
    });
    const descriptor = symbols.socket(internetFamily, stream, 0);
    this.#close = () => void symbols.close(descriptor);
    const address = new Uint8Array(addressBytes);
    address.set([internetFamily, 0, 0, 0, 127, 0, 0, 1]);
    const length = new Int32Array([addressBytes]);
    const isListening =
      symbols.bind(descriptor, ptr(address), addressBytes) === 0 &&
      symbols.listen(descriptor, 0) === 0 &&
      symbols.getsockname(descriptor, ptr(address), ptr(length)) === 0;
    if (!isListening) {
      throw new Error("the system gave no port");
    }
    this.port = new DataView(address.buffer).getUint16(2);
  }

  [Symbol.dispose](): void {
    this.#close();
  }
}
