// Converts account, stream and consumer names to directory names and back, escaping characters that a file system may reject. An
// escaped name never starts with a dot, so such names are reserved for the server's own files.

const safe = /[A-Za-z0-9_$=@+,~-]/;
const escapes = /%u([0-9A-F]{4})|%([0-9A-F]{2})/g;

export function directoryName(name: string): string {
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
  const name = directory.replace(
    escapes,
    (_, wide: string | undefined, narrow: string | undefined) =>
      String.fromCharCode(Number.parseInt(wide ?? narrow ?? "0", 16)),
  );
  return directoryName(name) === directory ? name : null;
}

function escaped(name: string, at: number): string {
  const code = name.charCodeAt(at);
  return code <= 0xff
    ? `%${code.toString(16).toUpperCase().padStart(2, "0")}`
    : `%u${code.toString(16).toUpperCase().padStart(4, "0")}`;
}
