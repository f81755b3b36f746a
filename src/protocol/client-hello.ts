// Extracts the server name (SNI) from a TLS ClientHello, so that the server can choose a
// certificate. A malformed hello yields no name; the TLS handshake reports the error.

import { textAt } from "../base/text.ts";

const recordHeader = 5;
const handshakeHeader = 4;
const handshakeRecord = 22;
const clientHello = 1;
const serverNameExtension = 0;
/** The length of the version and random fields that follow the handshake header. */
const fixedPart = 34;
/** A longer hello is treated as having no server name. */
export const maxHelloBytes: number = 16 * 1024;

/** Returns undefined if more bytes are needed, and null if the hello has no server name. */
export function serverNameIn(bytes: Uint8Array): string | null | undefined {
  const hello = helloIn(bytes);
  return hello instanceof Uint8Array ? nameIn(hello) : hello;
}

/** The hello may be spread over several records. */
function helloIn(bytes: Uint8Array): Uint8Array | null | undefined {
  const body: number[] = [];
  let at = 0;
  while (at + recordHeader <= bytes.length) {
    if (bytes[at] !== handshakeRecord) {
      return null;
    }
    const end = at + recordHeader + numberAt(bytes, at + 3, 2);
    for (const byte of bytes.subarray(at + recordHeader, end)) {
      body.push(byte);
    }
    const length = handshakeHeader + numberAt(Uint8Array.from(body.slice(0, 4)), 1, 3);
    if (body.length >= handshakeHeader && (body[0] !== clientHello || length > maxHelloBytes)) {
      return null;
    }
    if (body.length >= handshakeHeader && body.length >= length) {
      return Uint8Array.from(body.slice(handshakeHeader, length));
    }
    at = end;
  }
  return undefined;
}

function nameIn(hello: Uint8Array): string | null {
  let at = fixedPart;
  at += 1 + numberAt(hello, at, 1); // session
  at += 2 + numberAt(hello, at, 2); // cipher suites
  at += 1 + numberAt(hello, at, 1); // compression
  at += 2;
  while (at + 4 <= hello.length) {
    const length = numberAt(hello, at + 2, 2);
    if (numberAt(hello, at, 2) === serverNameExtension) {
      // The extension is a list with one entry: list length, name type, name length, name.
      const start = at + 9;
      const end = start + numberAt(hello, at + 7, 2);
      return end <= hello.length && end > start
        ? textAt(hello, start, end - start).toLowerCase()
        : null;
    }
    at += 4 + length;
  }
  return null;
}

/** Reads a big-endian integer. Bytes past the end count as zero. */
function numberAt(bytes: Uint8Array, at: number, size: number): number {
  let value = 0;
  for (let index = at; index < at + size; index++) {
    value = value * 256 + (bytes[index] ?? 0);
  }
  return value;
}
