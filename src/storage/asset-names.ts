// Converts account, stream and consumer names to directory names and back, escaping characters that
// a file system may reject. An escaped name never starts with a dot, so such names are reserved for
// the server's own files.

import { bytesAsLatin1, textOfLatin1 } from "../base/latin1-text.ts";

/**
 * The longest file name that common file systems accept, in bytes. The longest stream or consumer
 * name has the same length.
 */
const maxDirectoryBytes = 255;
/**
 * A name that has one of these cannot be stored unescaped. No stream or consumer name has a dot, a
 * slash or an asterisk.
 */
const needsEscapes = /^\.|[/*\0]/;
const safe = /[A-Za-z0-9_$=@+,~-]/;
const escapes = /%u([0-9A-F]{4})|%([0-9A-F]{2})/g;

/**
 * If escaping makes a name too long, its bytes are used as they are, with `*` for `%`. Such a
 * directory name has a character that would have been escaped, so it cannot be taken for an escaped
 * one.
 */
function directoryOf(name: string, characters: string): string {
  const directory = escapedName(characters);
  return directory.length <= maxDirectoryBytes || needsEscapes.test(name) || !name.isWellFormed()
    ? directory
    : name.replaceAll("%", "*");
}

/** The directory of a stream or consumer, in which an escape represents one byte. */
export function directoryName(name: string): string {
  return directoryOf(name, bytesAsLatin1(name));
}

/** The directory of an account, in which an escape represents one UTF-16 code unit. */
export function accountDirectoryName(account: string): string {
  return directoryOf(account, account);
}

function escapedName(name: string): string {
  let directory = "";
  for (let at = 0; at < name.length; at++) {
    const character = name[at] ?? "";
    directory +=
      safe.test(character) || (character === "." && at > 0) ? character : escaped(name, at);
  }
  return directory;
}

/** Returns null for a name that `directoryName` cannot have produced. */
export function nameOfDirectory(directory: string): string | null {
  const names = [textOfLatin1(unescaped(directory)), directory.replaceAll("*", "%")];
  return names.find((one) => directoryName(one) === directory) ?? null;
}

/** Returns null for a name that `accountDirectoryName` cannot have produced. */
export function accountOfDirectory(directory: string): string | null {
  const names = [unescaped(directory), directory.replaceAll("*", "%")];
  return names.find((one) => accountDirectoryName(one) === directory) ?? null;
}

function unescaped(directory: string): string {
  return directory.replace(escapes, (_, wide: string | undefined, narrow: string | undefined) =>
    String.fromCharCode(Number.parseInt(wide ?? narrow ?? "0", 16)),
  );
}

function escaped(name: string, at: number): string {
  const code = name.charCodeAt(at);
  return code <= 0xff
    ? `%${code.toString(16).toUpperCase().padStart(2, "0")}`
    : `%u${code.toString(16).toUpperCase().padStart(4, "0")}`;
}
