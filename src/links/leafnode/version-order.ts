// Compares server versions, for the minimum version check of leaf nodes.

const form = /^v?(\d+)\.(\d+)\.(\d+)/;

/** A malformed version is older than any valid one. */
export function isOlder(version: string, than: string): boolean {
  const [one, other] = [version, than].map((text) => form.exec(text)?.slice(1).map(Number) ?? []);
  for (let part = 0; part < 3; part++) {
    const difference = (one?.[part] ?? -1) - (other?.[part] ?? -1);
    if (difference !== 0) {
      return difference < 0;
    }
  }
  return false;
}
