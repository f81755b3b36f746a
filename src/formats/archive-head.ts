// Encodes the archive format of version 2 backups: a sequence of entries, each with a name, a time, a sequence number
// and content. Which entries a backup contains is decided by the caller.
//
//   entry  name length | time, zigzag | sequence | header length | body length | name | headers | body

import { utf8Bytes } from "../base/bytes.ts";
import { toZigzag, writeVarint } from "./wide-varint.ts";

export const archiveMagic: Uint8Array = utf8Bytes("NATSARC1");

export interface ArchiveHead {
  readonly timeNanos: bigint;
  readonly sequence: number;
  readonly headerLength: number;
  readonly bodyLength: number;
}

/** Encodes an entry up to, but not including, its content. */
export function archiveHead(name: Uint8Array, head: ArchiveHead): Uint8Array {
  const bytes: number[] = [];
  writeVarint(bytes, BigInt(name.length));
  writeVarint(bytes, toZigzag(head.timeNanos));
  writeVarint(bytes, BigInt(head.sequence));
  writeVarint(bytes, BigInt(head.headerLength));
  writeVarint(bytes, BigInt(head.bodyLength));
  const whole = new Uint8Array(bytes.length + name.length);
  whole.set(bytes);
  whole.set(name, bytes.length);
  return whole;
}
