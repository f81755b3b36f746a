// Sends datagrams to a Unix domain socket, as syslog requires. It calls libc, because Bun supports only stream Unix sockets.

import { dlopen, FFIType, type Pointer, ptr, read } from "bun:ffi";
import { closeSync } from "node:fs";
import { constants } from "node:os";
import { DiskError } from "../base/server-error.ts";
import { diskFailure } from "./disk-failure.ts";

/** AF_UNIX and SOCK_DGRAM are the same on Linux and macOS. */
const unixFamily = 1;
const datagrams = 2;
/** MSG_DONTWAIT, so that a stalled receiver does not block the server. */
const dontWait = process.platform === "darwin" ? 0x80 : 0x40;
const maxPathBytes = 104;

interface Calls {
  socket(family: number, type: number, protocol: number): number;
  connect(descriptor: number, address: Pointer, length: number): number;
  send(descriptor: number, bytes: Pointer, length: number, flags: number): number;
  readonly errnoLocation: Pointer;
}

let found: Calls | undefined;

function systemCalls(): Calls {
  found ??= findCalls();
  return found;
}

function findCalls(): Calls {
  const isDarwin = process.platform === "darwin";
  const errorName = isDarwin ? "__error" : "__errno_location";
  const { i32, u64, ptr: pointer } = FFIType;
  const { symbols } = dlopen(isDarwin ? "libSystem.dylib" : "libc.so.6", {
    socket: { args: [i32, i32, i32], returns: i32 },
    connect: { args: [i32, pointer, i32], returns: i32 },
    send: { args: [i32, pointer, u64, i32], returns: i32 },
    [errorName]: { args: [], returns: pointer },
  });
  const errnoLocation = (symbols[errorName] as unknown as () => Pointer)();
  return { ...(symbols as unknown as Omit<Calls, "errnoLocation">), errnoLocation };
}

export class UnixDatagrams implements Disposable {
  readonly #descriptor: number;

  /** Throws DiskError if no datagram socket is listening at the path. */
  constructor(path: string) {
    const { socket, connect, errnoLocation } = systemCalls();
    const address = addressOf(path);
    this.#descriptor = socket(unixFamily, datagrams, 0);
    if (this.#descriptor < 0 || connect(this.#descriptor, ptr(address), address.length) !== 0) {
      const code = read.i32(errnoLocation, 0);
      this[Symbol.dispose]();
      throw diskFailure("connect", path, codeName(code));
    }
  }

  /** Returns false, and drops the datagram, if it cannot be sent immediately. */
  send(bytes: Uint8Array): boolean {
    return (
      systemCalls().send(this.#descriptor, ptr(bytes), bytes.length, dontWait) === bytes.length
    );
  }

  [Symbol.dispose](): void {
    if (this.#descriptor >= 0) {
      closeSync(this.#descriptor);
    }
  }
}

/** struct sockaddr_un. */
function addressOf(path: string): Uint8Array {
  const bytes = new TextEncoder().encode(path);
  if (bytes.length >= maxPathBytes) {
    throw new DiskError("ENAMETOOLONG", `connect ${path}: the path is too long for a socket`);
  }
  const address = new Uint8Array(2 + maxPathBytes);
  address.set(process.platform === "darwin" ? [address.length, unixFamily] : [unixFamily, 0]);
  address.set(bytes, 2);
  return address;
}

function codeName(code: number): string {
  return Object.entries(constants.errno).find(([, number]) => number === code)?.[0] ?? `${code}`;
}
