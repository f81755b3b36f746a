// Converts text for the stored and replicated formats that are defined in terms of Latin-1. They
// cannot change, because earlier releases read and write them. The results must not leave the
// encoder of such a format, and a new format needs none of this (decision 0007).

import { isAscii, textOfBytes, textOfCodePoints, utf8Bytes } from "./text.ts";

const beyondLatin1 = /[^\0-\xff]/;
/** Starts a configured name that is stored as UTF-8. */
const utf8Marker = "\0";

/** Returns one Latin-1 character for each byte of the encoded text. */
export function bytesAsLatin1(text: string): string {
  return isAscii(text) ? text : textOfCodePoints(utf8Bytes(text));
}

/**
 * The inverse of `bytesAsLatin1`. Characters beyond Latin-1 show that the input is already text.
 */
export function textOfLatin1(characters: string): string {
  return isAscii(characters) || beyondLatin1.test(characters)
    ? characters.toWellFormed()
    : textOfBytes(Uint8Array.from(characters, (one) => one.charCodeAt(0)));
}

/**
 * Returns the text whose bytes represent an account, server, cluster, tag or domain in JetStream's
 * binary formats: the name in Latin-1 if that can express it, and otherwise a marker and UTF-8.
 */
export function storedName(name: string): string {
  return beyondLatin1.test(name) || name.startsWith(utf8Marker)
    ? utf8Marker + name
    : textOfLatin1(name);
}

/** The inverse of `storedName`. */
export function nameOfStored(stored: string): string {
  return stored.startsWith(utf8Marker) ? stored.slice(utf8Marker.length) : bytesAsLatin1(stored);
}
