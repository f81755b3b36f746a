// Decodes a text file saved as UTF-8 or UTF-16 (either byte order), with or without a byte-order
// mark. Invalid bytes become U+FFFD.

const utf8: TextDecoder = new TextDecoder("utf-8");
const littleEndian: TextDecoder = new TextDecoder("utf-16le");
const bigEndian: TextDecoder = new TextDecoder("utf-16be");

export function decodeText(bytes: Uint8Array): string {
  return decoderOf(bytes[0], bytes[1]).decode(bytes);
}

/**
 * Without a byte-order mark, UTF-16 is recognized by the zero byte before or after a leading ASCII
 * character.
 */
function decoderOf(first: number | undefined, second: number | undefined): TextDecoder {
  if (first === undefined || second === undefined) {
    return utf8;
  }
  if ((first === 0xff && second === 0xfe) || (first !== 0 && second === 0)) {
    return littleEndian;
  }
  return (first === 0xfe && second === 0xff) || (first === 0 && second !== 0) ? bigEndian : utf8;
}
