// Converts between the bytes of subjects, names and headers and ordinary strings, without loss. A
// byte that is not part of valid UTF-8 becomes a lone surrogate from U+DC80 to U+DCFF, and is
// encoded as that byte again (decision 0007).

const decoder: TextDecoder = new TextDecoder("utf-8", { ignoreBOM: true });
const encoder: TextEncoder = new TextEncoder();
const lastAscii = 0x7f;
const escapeBase = 0xdc00;
const replacement = "\ufffd";
const beyondAscii = /[^\0-\x7f]/;
/** Strings are built in pieces, because each character takes space on the stack. */
const maxArguments = 8192;

/** Scratch buffer for short texts. Copying them here is cheaper than creating a view for each. */
const shortText: Uint8Array = new Uint8Array(64);
const viewsByLength: readonly Uint8Array[] = Array.from(
  { length: shortText.length + 1 },
  (_, length) => shortText.subarray(0, length),
);

export function isAscii(text: string): boolean {
  return !beyondAscii.test(text);
}

/** Returns the character that is encoded as exactly this byte. */
export function byteCharacter(byte: number): string {
  return String.fromCharCode(byte > lastAscii ? escapeBase + byte : byte);
}

/** Returns the invalid byte that a code point represents, or -1 for any other code point. */
export function escapedByte(point: number): number {
  return point > escapeBase + lastAscii && point <= escapeBase + 0xff ? point - escapeBase : -1;
}

/** Decodes bytes[start, start + length). */
export function textAt(bytes: Uint8Array, start: number, length: number): string {
  if (length === 0) {
    return "";
  }
  const view = viewsByLength[length];
  if (view === undefined) {
    return textOfBytes(bytes.subarray(start, start + length));
  }
  let all = 0;
  for (let at = 0; at < length; at++) {
    const byte = bytes[start + at] ?? 0;
    shortText[at] = byte;
    all |= byte;
  }
  return all > lastAscii ? textOfBytes(view) : decoder.decode(view);
}

export function textOfBytes(bytes: Uint8Array): string {
  const text = decoder.decode(bytes);
  return text.includes(replacement) ? decodeWithEscapes(bytes) : text;
}

function decodeWithEscapes(bytes: Uint8Array): string {
  const points = new Uint32Array(bytes.length);
  let count = 0;
  for (let at = 0; at < bytes.length; count++) {
    const point = codePointAt(bytes, at);
    points[count] = point;
    at += encodedLength(point);
  }
  return textOfCodePoints(points.subarray(0, count));
}

export function textOfCodePoints(points: Uint8Array | Uint32Array): string {
  let text = "";
  for (let at = 0; at < points.length; at += maxArguments) {
    const piece = points.subarray(at, at + maxArguments);
    text += String.fromCodePoint(...piece);
  }
  return text;
}

/** Returns the escape of the first byte if no valid UTF-8 sequence starts at this offset. */
function codePointAt(bytes: Uint8Array, at: number): number {
  const first = bytes[at] ?? 0;
  if (first <= lastAscii) {
    return first;
  }
  // The number of leading one bits is the length of the sequence.
  const length = Math.clz32(~(first << 24));
  let point = first & (0x7f >> length);
  let isValid = length >= 2 && length <= 4;
  for (let index = 1; isValid && index < length; index++) {
    const byte = bytes[at + index] ?? 0;
    isValid = (byte & 0xc0) === 0x80;
    point = (point << 6) | (byte & 0x3f);
  }
  return isValid && encodedLength(point) === length && !isSurrogate(point) && point <= 0x10ffff
    ? point
    : escapeBase + first;
}

export function isSurrogate(point: number): boolean {
  return point >= 0xd800 && point <= 0xdfff;
}

function encodedLength(point: number): number {
  if (point <= lastAscii || escapedByte(point) >= 0) {
    return 1;
  }
  if (point < 0x800) {
    return 2;
  }
  return point < 0x10000 ? 3 : 4;
}

/**
 * The length of the encoded text. Use it instead of `length` for every size and offset in bytes.
 */
export function utf8Length(text: string): number {
  if (isAscii(text)) {
    return text.length;
  }
  let length = 0;
  for (let at = 0; at < text.length; at++) {
    const point = text.codePointAt(at) ?? 0;
    length += encodedLength(point);
    at += point > 0xffff ? 1 : 0;
  }
  return length;
}

/** The inverse of `textOfBytes`. A lone surrogate that is no escape is encoded as U+FFFD. */
export function utf8Bytes(text: string): Uint8Array {
  if (text.isWellFormed()) {
    return encoder.encode(text);
  }
  const bytes = new Uint8Array(utf8Length(text));
  let end = 0;
  for (let at = 0; at < text.length; at++) {
    const given = text.codePointAt(at) ?? 0;
    const length = encodedLength(given);
    let point = length > 1 && isSurrogate(given) ? 0xfffd : given;
    for (let index = length - 1; index > 0; index--) {
      bytes[end + index] = 0x80 | (point & 0x3f);
      point >>= 6;
    }
    bytes[end] = length === 1 ? point & 0xff : ((0xf00 >> length) & 0xff) | point;
    end += length;
    at += given > 0xffff ? 1 : 0;
  }
  return bytes;
}

/**
 * Encodes ASCII text in place, without an allocation. `into` needs space for `text.length` bytes.
 * Returns false for any other text, and the caller must then replace those bytes with `utf8Bytes`.
 */
export function writeAscii(text: string, into: Uint8Array, offset: number): boolean {
  const { length } = text;
  let all = 0;
  for (let at = 0; at < length; at++) {
    const code = text.charCodeAt(at);
    into[offset + at] = code;
    all |= code;
  }
  return all <= lastAscii;
}

/** Encodes text in place, and returns the offset after it. `into` must have enough space. */
export function writeText(text: string, into: Uint8Array, offset: number): number {
  if (writeAscii(text, into, offset)) {
    return offset + text.length;
  }
  const bytes = utf8Bytes(text);
  into.set(bytes, offset);
  return offset + bytes.length;
}

/** Whether `textAt` would return `text`. It creates no string for ASCII. */
export function isTextAt(text: string, bytes: Uint8Array, start: number, length: number): boolean {
  if (length < text.length) {
    return false;
  }
  for (let at = 0; at < text.length; at++) {
    const code = text.charCodeAt(at);
    if (code > lastAscii) {
      return textAt(bytes, start, length) === text;
    }
    if (code !== bytes[start + at]) {
      return false;
    }
  }
  return length === text.length;
}

/**
 * Orders texts by their bytes, as the subject tree and nats-server do. The operators `<` and `>`
 * disagree with that order for emoji and for invalid bytes.
 */
export function compareText(one: string, other: string): number {
  if (one === other) {
    return 0;
  }
  if (isAscii(one) || isAscii(other)) {
    return one < other ? -1 : 1;
  }
  const [first, second] = [utf8Bytes(one), utf8Bytes(other)];
  const at = first.findIndex((byte, index) => byte !== second[index]);
  return at < 0 ? first.length - second.length : (first[at] ?? 0) - (second[at] ?? -1);
}
