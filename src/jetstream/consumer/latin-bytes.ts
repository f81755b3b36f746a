// Converts byte text, a string with one character per byte, to bytes.

export function latinBytes(byteText: string): Uint8Array {
  const bytes = new Uint8Array(byteText.length);
  for (let at = 0; at < byteText.length; at++) {
    bytes[at] = byteText.charCodeAt(at);
  }
  return bytes;
}
