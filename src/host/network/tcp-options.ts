// Reads and sets the TCP options of Linux that Bun does not expose.

import { FFIType } from "bun:ffi";
import { cFunctions } from "../c-library.ts";
import { system } from "../system/system.ts";

const tcpLevel = 6;
/** TCP_NODELAY, TCP_INFO, TCP_USER_TIMEOUT, and TCP_RTO_MAX_MS of Linux 6.15. */
export const option = { noDelay: 1, info: 11, userTimeout: 18, maxTimeout: 44 } as const;
/** The offset of tcpi_notsent_bytes in struct tcp_info, since Linux 4.6. */
const unsentAt = 144;

export interface TcpOptions {
  /** Both return false if the socket is closed or the kernel lacks the option. */
  get(name: number, into: ArrayBufferView): boolean;
  set(name: number, value: number): boolean;
}

function loadCalls() {
  const { i32, ptr } = FFIType;
  return cFunctions({
    getsockopt: { args: [i32, i32, i32, ptr, ptr], returns: i32 },
    setsockopt: { args: [i32, i32, i32, ptr, i32], returns: i32 },
  });
}

let calls: ReturnType<typeof loadCalls> = null;

/** `descriptor` must return -1 after the socket has closed, because its number may be reused. */
export function tcpOptionsOf(descriptor: () => number): TcpOptions {
  calls ??= system.isLinux ? loadCalls() : null;
  const size = Int32Array.BYTES_PER_ELEMENT;
  return {
    get: (name, { buffer, byteLength }) =>
      calls?.getsockopt(
        descriptor(),
        tcpLevel,
        name,
        new Uint8Array(buffer),
        Int32Array.of(byteLength),
      ) === 0,
    set: (name, value) =>
      calls?.setsockopt(descriptor(), tcpLevel, name, Int32Array.of(value), size) === 0,
  };
}

/** Returns 0 if the socket is closed, or the system does not tell. */
export function unsentBytesOf(tcp: TcpOptions): number {
  const info = new DataView(new ArrayBuffer(unsentAt + Uint32Array.BYTES_PER_ELEMENT));
  return tcp.get(option.info, info) ? info.getUint32(unsentAt, true) : 0;
}
