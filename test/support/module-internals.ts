// Gives a test the top-level constants and functions of a source file, including those that it does
// not export. The codec properties use it to find every format without a list that could go stale.

import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join, resolve } from "node:path";

/** Loads a copy of the file at this path from the repository's root. */
export async function internalsOf<Known = unknown>(
  path: string,
): Promise<Known & Readonly<Record<string, unknown>>> {
  const file = resolve(import.meta.dir, "..", "..", path);
  const source = readFileSync(file, "utf8").replace(
    / from "([^"]+)";$/gm,
    (_, name: string) => ` from ${JSON.stringify(Bun.resolveSync(name, dirname(file)))};`,
  );
  const names = source.matchAll(/^(?:const|function\*?) (\w+)/gm).map(([, name]) => name);
  const directory = mkdtempSync(join(tmpdir(), "midge-internals-"));
  try {
    const copy = join(directory, "copy.ts");
    writeFileSync(copy, `${source}\nexport { ${[...new Set(names)].join()} };`);
    return await import(copy);
  } finally {
    rmSync(directory, { recursive: true });
  }
}
