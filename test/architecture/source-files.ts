// Reads the project's files for the architecture tests: names, text, import lines and the text
// without comments.

import { readdirSync, readFileSync } from "node:fs";
import { dirname, join, relative, resolve } from "node:path";

export const root: string = resolve(import.meta.dir, "../..");

export interface SourceFile {
  /** Relative to the project root, with forward slashes. */
  readonly path: string;
  readonly text: string;
}

/** Returns all files under a project directory whose names have this ending. */
export function filesBelow(directory: string, ending: string): readonly SourceFile[] {
  let names: string[];
  try {
    names = readdirSync(join(root, directory), { recursive: true, encoding: "utf8" });
  } catch {
    return [];
  }
  return names
    .filter((name) => name.endsWith(ending))
    .map((name) => name.replaceAll("\\", "/"))
    .sort()
    .map((name) => ({
      path: `${directory}/${name}`,
      text: readFileSync(join(root, directory, name), "utf8"),
    }));
}

const importPattern: RegExp =
  /^\s*(?:import|export)\b[^"'`;]*?\bfrom\s*"([^"]+)"|^\s*import\s*"([^"]+)"|\b(?:import|require)\(\s*"([^"]+)"/gm;

/**
 * Returns a file's import specifiers. They are parsed from the text, because Bun's scanner omits
 * type imports.
 */
export function importsOf(file: SourceFile): readonly string[] {
  return [...file.text.matchAll(importPattern)].map(
    (match) => match[1] ?? match[2] ?? match[3] ?? "",
  );
}

/** Resolves a relative import to a project path. */
export function resolveImport(file: SourceFile, specifier: string): string {
  return relative(root, resolve(root, dirname(file.path), specifier)).replaceAll("\\", "/");
}

/**
 * The lines of a file without strings and comments, so that words in prose are not taken for code.
 */
export function codeLines(file: SourceFile): readonly string[] {
  const withoutBlocks = file.text.replace(/\/\*[\s\S]*?\*\//g, (block) =>
    block.replace(/[^\n]/g, " "),
  );
  return withoutBlocks
    .split("\n")
    .map((line) => line.replace(/"(?:[^"\\]|\\.)*"/g, '""').replace(/\/\/.*$/, ""));
}
