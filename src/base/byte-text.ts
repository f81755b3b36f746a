// Converts between protocol bytes and "byte text": strings with one character per byte, which the fabric uses for subjects. Byte
// text preserves every byte, including invalid UTF-8.

const decoder: TextDecoder = new TextDecoder();
const encoder: TextEncoder = new TextEncoder();
const lastAscii = 0x7f;
/** Longer texts are converted in pieces, because each byte takes space on the stack. */
const maxArguments = 8192;
const beyondAscii = /[^\0-\x7f]/;

/** Scratch buffer for short texts. Copying them here is cheaper than creating a view for each. */
const shortText: Uint8Array = new Uint8Array(64);
const viewsByLength: readonly Uint8Array[] = Array.from(
  { length: shortText.length + 1 },
  (_, length) => shortText.subarray(0, length),
);

/** Returns bytes[start, start + length) as byte text. */
export function byteTextAt(bytes: Uint8Array, start: number, length: number): string {
  if (length === 0) {
    return "";
  }
  const view = viewsByLength[length];
  let all = 0;
  if (view === undefined) {
    for (let at = start; at < start + length; at++) {
      all |= bytes[at] ?? 0;
    }
  } else {
    for (let at = 0; at < length; at++) {
      const byte = bytes[start + at] ?? 0;
      shortText[at] = byte;
      all |= byte;
    }
  }
  const text = view ?? bytes.subarray(start, start + length);
  return all > lastAscii ? charactersOf(text) : decoder.decode(text);
}

function charactersOf(bytes: Uint8Array): string {
  let text = "";
  for (let at = 0; at < bytes.length; at += maxArguments) {
    const piece = bytes.length > maxArguments ? bytes.subarray(at, at + maxArguments) : bytes;
    text += String.fromCharCode(...piece);
  }
  return text;
}

/** Decodes byte text as UTF-8 for display. Invalid sequences become replacement characters. */
export function readableText(byteText: string): string {
  return beyondAscii.test(byteText) ? decoder.decode(byteTextBytes(byteText)) : byteText;
}

/** Returns the bytes that a byte text represents. */
export function byteTextBytes(byteText: string): Uint8Array {
  const bytes = new Uint8Array(byteText.length);
  for (let at = 0; at < byteText.length; at++) {
    bytes[at] = byteText.charCodeAt(at);
  }
  return bytes;
}

/** Converts an ordinary string, for example from the configuration, to the byte text of its UTF-8 encoding. */
export function byteTextOf(text: string): string {
  return beyondAscii.test(text) ? charactersOf(encoder.encode(text)) : text;
}

/** Whether `byteTextAt` would return `text`. */
export function isByteTextAt(
  text: string,
  bytes: Uint8Array,
  start: number,
  length: number,
): boolean {
  let isSame = length === text.length;
  for (let at = 0; isSame && at < length; at++) {
    isSame = bytes[start + at] === text.charCodeAt(at);
  }
  return isSame;
}

/** Returns byte text unchanged, and encodes text whose characters do not all fit in one byte. */
export function untruncated(text: string): string {
  return /[^\0-\xff]/.test(text) ? byteTextOf(text) : text;
}
