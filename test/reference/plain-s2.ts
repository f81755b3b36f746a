// Implements the twin of the compression module from the format specification: CRC-32C bit by bit,
// and S2 blocks element by element.

export function plainSum(bytes: Uint8Array): number {
  let sum = 0xffffffff;
  for (const byte of bytes) {
    sum ^= byte;
    for (let bit = 0; bit < 8; bit++) {
      sum = (sum >>> 1) ^ (sum & 1 ? 0x82f63b78 : 0);
    }
  }
  sum = ~sum >>> 0;
  return (((sum >>> 15) | (sum << 17)) + 0xa282ead8) >>> 0;
}

/** Reads little-endian numbers. Past the end it returns NaN, which fails every comparison. */
class Reader {
  readonly bytes: Uint8Array;
  position = 0;

  constructor(bytes: Uint8Array) {
    this.bytes = bytes;
  }

  number(count: number): number {
    let value = 0;
    for (let index = 0; index < count; index++) {
      value += (this.bytes[this.position + index] ?? Number.NaN) * 256 ** index;
    }
    this.position += count;
    return value;
  }

  get isAtEnd(): boolean {
    return this.position >= this.bytes.length;
  }
}

function readLength(reader: Reader): number {
  let length = 0;
  for (let index = 0; index < 4; index++) {
    const byte = reader.number(1);
    length += (byte & 127) * 128 ** index;
    if (Number.isNaN(byte)) {
      return byte;
    }
    if (byte < 128) {
      return length;
    }
  }
  return Number.NaN;
}

/** Decodes the length of a repeat from the code in its tag. */
function repeatLength(reader: Reader, code: number): number {
  switch (code) {
    case 5:
      return reader.number(1) + 8;
    case 6:
      return reader.number(2) + 260;
    case 7:
      return reader.number(3) + 65_540;
    default:
      return code + 4;
  }
}

/**
 * One element of a block: literal bytes, or a copy with an offset and a length. `readElement`
 * returns null if it is truncated.
 */
type Element = Uint8Array | { readonly offset: number; readonly length: number };

function readElement(reader: Reader, lastOffset: number): Element | null {
  const tag = reader.number(1);
  const value = tag >> 2;
  switch (tag & 3) {
    case 0: {
      const length = 1 + (value < 60 ? value : reader.number(value - 59));
      const start = reader.position;
      reader.position += length;
      return reader.position <= reader.bytes.length
        ? reader.bytes.subarray(start, reader.position)
        : null;
    }
    case 1: {
      const near = (tag >> 5) * 256 + reader.number(1);
      return near === 0
        ? { offset: lastOffset, length: repeatLength(reader, value & 7) }
        : { offset: near, length: (value & 7) + 4 };
    }
    default:
      return { offset: reader.number((tag & 3) === 2 ? 2 : 4), length: value + 1 };
  }
}

/** Returns null if the block is invalid or decodes to more than 4 MiB. */
export function plainDecode(block: Uint8Array): Uint8Array | null {
  const reader = new Reader(block);
  const total = readLength(reader);
  if (!(total <= 4 * 1024 * 1024)) {
    return null;
  }
  const out: number[] = [];
  let lastOffset = 0;
  while (!reader.isAtEnd) {
    const element = readElement(reader, lastOffset);
    if (element === null || !(out.length + element.length <= total)) {
      return null;
    }
    if (element instanceof Uint8Array) {
      out.push(...element);
      continue;
    }
    lastOffset = element.offset;
    if (!(lastOffset > 0 && lastOffset <= out.length)) {
      return null;
    }
    for (let count = 0; count < element.length; count++) {
      out.push(out[out.length - lastOffset] ?? 0);
    }
  }
  return out.length === total ? Uint8Array.from(out) : null;
}

const little = (value: number, count: number): number[] =>
  Array.from({ length: count }, (_, index) => Math.floor(value / 256 ** index) & 255);

function varint(value: number): number[] {
  return value < 128 ? [value] : [(value & 127) | 128, ...varint(Math.floor(value / 128))];
}

function literal(bytes: Uint8Array): number[] {
  const before = bytes.length - 1;
  if (bytes.length === 0) {
    return [];
  }
  const count = before < 60 ? 0 : before < 256 ? 1 : before < 65_536 ? 2 : 3;
  const tag = count === 0 ? before : 59 + count;
  return [tag << 2, ...little(before, count), ...bytes];
}

function repeat(length: number): number[] {
  if (length <= 8) {
    return [((length - 4) << 2) | 1, 0];
  }
  if (length < 264) {
    return [21, 0, length - 8];
  }
  return length < 65_796
    ? [25, 0, ...little(length - 260, 2)]
    : [29, 0, ...little(length - 65_540, 3)];
}

function copy(offset: number, length: number): number[] {
  if (length < 12 && offset < 2048) {
    return [((offset >> 8) << 5) | ((length - 4) << 2) | 1, offset & 255];
  }
  const first = length <= 64 ? length : 60;
  const rest = length === first ? [] : repeat(length - first);
  return [((first - 1) << 2) | 2, ...little(offset, 2), ...rest];
}

/** Returns null if compression would save too little. */
export function plainEncode(bytes: Uint8Array): Uint8Array | null {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  const bits = Math.min(Math.max(bytes.length.toString(2).length, 8), 14);
  const keyAt = (at: number): bigint =>
    BigInt.asUintN(64, view.getBigUint64(at, true) * 0xcf1bbcdcbf9b0000n) >> BigInt(64 - bits);
  const max = bytes.length - (bytes.length >>> 5);
  const known: Map<bigint, number> = new Map();
  const out = varint(bytes.length);
  let rest = 0;
  let position = 0;
  while (position + 8 <= bytes.length) {
    const key = keyAt(position);
    // The table has only the low 16 bits of a position.
    const distance = (position - (known.get(key) ?? 0)) % 65_536;
    const from = position - distance;
    known.set(key, position);
    if (distance === 0 || view.getUint32(from, true) !== view.getUint32(position, true)) {
      position += 1 + ((position - rest) >> 6);
      continue;
    }
    position -= matchLength(bytes, from - 1, position - 1, -1, position - rest);
    if (out.length + (position - rest) + 20 > max) {
      return null;
    }
    out.push(...literal(bytes.subarray(rest, position)));
    const length = matchLength(bytes, position - distance, position, 1, bytes.length - position);
    out.push(...copy(distance, length));
    position += length;
    rest = position;
    if (position + 8 <= bytes.length) {
      known.set(keyAt(position - 2), position - 2);
    }
  }
  if (out.length + (bytes.length - rest) + 10 > max) {
    return null;
  }
  return Uint8Array.from([...out, ...literal(bytes.subarray(rest))]);
}

/** Counts the bytes that match at the two positions, moving forwards or backwards. */
function matchLength(
  bytes: Uint8Array,
  from: number,
  to: number,
  step: 1 | -1,
  max: number,
): number {
  let count = 0;
  while (
    count < max &&
    from + count * step >= 0 &&
    bytes[from + count * step] === bytes[to + count * step]
  ) {
    count += 1;
  }
  return count;
}
