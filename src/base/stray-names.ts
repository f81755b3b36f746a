// Recognises the files and directories that file systems, file managers and storage appliances
// create in directories that belong to other programs.

const strayNames: ReadonlySet<string> = new Set([
  "lost+found",
  ".DS_Store",
  ".AppleDouble",
  ".Spotlight-V100",
  ".Trashes",
  ".fseventsd",
  "Thumbs.db",
  "desktop.ini",
  "$RECYCLE.BIN",
  "System Volume Information",
  "@eaDir",
  ".snapshot",
]);

/** macOS keeps the attributes of a file in one with this prefix, on volumes that have none. */
const attributesPrefix = "._";

/** Some of these are also valid names of accounts, streams or consumers. */
export function isStrayName(name: string): boolean {
  return strayNames.has(name) || name.startsWith(attributesPrefix);
}
