// Names of accounts, streams and consumers as names of folders, and back: what a file system may not like is written as
// its number. Such a name never begins with a dot, so that what does is ours.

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

/** Null for a folder that was not named by `directoryName`. */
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
