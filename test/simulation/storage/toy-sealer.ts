// Implements a fake cipher for tests. Like a real one, it changes the bytes and their length, and
// detects tampering.

import { type Allocate, allocateBytes } from "../../../src/base/bytes.ts";
import { SealError, type Sealer } from "../../../src/storage/crypto/sealing.ts";

const mask = 0x5a;
const headBytes = 5;

function sumOf(bytes: Uint8Array): number {
  let sum = 7;
  for (const byte of bytes) {
    sum = (Math.imul(sum, 31) + byte) >>> 0;
  }
  return sum;
}

export class ToySealer implements Sealer {
  seal(bytes: Uint8Array, before = 0, after = 0, allocate: Allocate = allocateBytes): Uint8Array {
    const whole = allocate(before + headBytes + bytes.length + after);
    const sealed = whole.subarray(before);
    new DataView(whole.buffer, whole.byteOffset).setUint32(before, sumOf(bytes), true);
    sealed[headBytes - 1] = 1;
    for (let at = 0; at < bytes.length; at++) {
      sealed[headBytes + at] = (bytes[at] ?? 0) ^ mask;
    }
    return whole;
  }

  open(sealed: Uint8Array, allocate: Allocate = allocateBytes): Uint8Array {
    const bytes = allocate(Math.max(0, sealed.length - headBytes));
    bytes.set(sealed.subarray(headBytes).map((byte) => byte ^ mask));
    const view = new DataView(sealed.buffer, sealed.byteOffset, sealed.byteLength);
    if (sealed.length < headBytes || view.getUint32(0, true) !== sumOf(bytes)) {
      throw new SealError("toy-sealer", "these bytes were not sealed so");
    }
    return bytes;
  }
}
