// Provides a local socket that receives datagrams, as the syslog daemon does.

import { dlopen, FFIType, ptr } from "bun:ffi";
import { closeSync, rmSync } from "node:fs";

const { i32, u64, ptr: pointer } = FFIType;
const isDarwin: boolean = process.platform === "darwin";

export class DatagramReceiver implements Disposable {
  readonly #calls = dlopen(isDarwin ? "libSystem.dylib" : "libc.so.6", {
    socket: { args: [i32, i32, i32], returns: i32 },
    bind: { args: [i32, pointer, i32], returns: i32 },
    recv: { args: [i32, pointer, u64, i32], returns: i32 },
  }).symbols;
  readonly #path: string;
  readonly #descriptor: number;

  constructor(path: string) {
    this.#path = path;
    const address = Buffer.alloc(106);
    address.set(isDarwin ? [address.length, 1] : [1, 0]);
    address.write(path, 2);
    this.#descriptor = this.#calls.socket(1, 2, 0);
    if (this.#calls.bind(this.#descriptor, ptr(address), address.length) !== 0) {
      throw new Error(`no socket at ${path}`);
    }
  }

  /** Returns the oldest unread datagram, or null if there is none. */
  next(): string | null {
    const bytes = Buffer.alloc(4096);
    const length = this.#calls.recv(
      this.#descriptor,
      ptr(bytes),
      bytes.length,
      isDarwin ? 0x80 : 0x40,
    );
    return length < 0 ? null : bytes.toString("utf8", 0, length);
  }

  [Symbol.dispose](): void {
    closeSync(this.#descriptor);
    rmSync(this.#path, { force: true });
  }
}
