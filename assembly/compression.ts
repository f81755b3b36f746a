// Exports the compression module: S2 blocks (Snappy blocks plus repeat offsets) and the checksum
// that precedes each block in the stream format. It processes one block at a time, and blocks are
// independent of each other.

import { fillTables, maskedChecksum, TABLES_BYTES } from "./compression/checksum";
import { decodeBlock, listElements } from "./compression/decode-block";
import {
  encodeBlock,
  encodeElements,
  TABLE_BYTES,
  writeLiteral,
  writeVarint,
} from "./compression/encode-block";

/** The format's limit on the uncompressed size of a block. */
const BLOCK_BYTES: u32 = 4 << 20;
/** Spare bytes: copies run in 16-byte strides, and incompressible input grows by a few bytes. */
const SLACK: u32 = 64;

/** Memory layout: the CRC tables, the encoder's hash table, the input buffer, the output buffer. */
const crcTables: usize = (__heap_base + 63) & ~63;
const hashTable: usize = crcTables + TABLES_BYTES;
const input: usize = (hashTable + TABLE_BYTES + 63) & ~63;
const output: usize = input + BLOCK_BYTES + SLACK;

fillTables(crcTables);

/** Address of the input buffer, which fits a full block and its chunk header. */
export function inputStart(): usize {
  return input;
}

/** Address of the output buffer. */
export function outputStart(): usize {
  return output;
}

/** Capacity of each buffer, in bytes. */
export function capacity(): u32 {
  return BLOCK_BYTES + SLACK / 2;
}

/** Returns the masked checksum of the input from `offset` on, as the stream format stores it. */
export function checksumOfInput(offset: u32, length: u32): u32 {
  return maskedChecksum(crcTables, input + offset, length);
}

export function checksumOfOutput(length: u32): u32 {
  return maskedChecksum(crcTables, output, length);
}

/**
 * Decodes the block at `offset` of the input. Returns the decoded length, or -1 if the block is
 * invalid.
 */
export function decode(offset: u32, length: u32): i32 {
  return decodeBlock(input + offset, length, output, BLOCK_BYTES);
}

/**
 * Encodes `length` bytes at `offset` of the input to the same offset of the output. Returns the
 * encoded length, or 0 if compression saves too little.
 */
export function encode(offset: u32, length: u32): u32 {
  return encodeBlock(hashTable, input + offset, length, output + offset);
}

/**
 * Encodes the input as one part of a longer block, compressed or not, and returns its encoded
 * length. `blockLength` is the length of the whole block for its first part, and 0 for the others.
 */
export function encodePart(length: u32, blockLength: u32): u32 {
  const elements = blockLength == 0 ? output : writeVarint(output, blockLength);
  const end = encodeElements(hashTable, input, length, elements, output + length);
  return <u32>((end == 0 ? writeLiteral(elements, input, length) : end) - output);
}

/**
 * Lists the elements of a longer block that begin in the input, and returns their number. A row
 * takes 12 bytes of the output, so the input must not exceed a sixth of its buffer.
 */
export function list(length: u32, lastOffset: u32): u32 {
  return listElements(input, length, lastOffset, output);
}
