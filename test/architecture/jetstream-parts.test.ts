// Checks src/jetstream/ against the table in jetstream-parts.ts: the import direction among its
// parts, their public files, and the surface that other modules import.

import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { assemblyFiles, type Part, parts, sharedFilesMayImport } from "./jetstream-parts.ts";
import { filesBelow, importsOf, resolveImport, root } from "./source-files.ts";

interface Import {
  readonly from: string;
  readonly to: string;
}

const prefix = "src/jetstream/";
const sources = filesBelow("src", ".ts");
const names = parts.map(({ name }) => name);
const ownFiles = sources
  .filter(({ path }) => path.startsWith(prefix))
  .map(({ path }) => path.slice(prefix.length));
/** All imports of JetStream's files. */
const imports: readonly Import[] = sources.flatMap((file) =>
  importsOf(file)
    .filter((specifier) => specifier.startsWith("."))
    .map((specifier) => ({ from: file.path, to: resolveImport(file, specifier) }))
    .filter(({ to }) => to.startsWith(prefix)),
);
/** The imports within JetStream, with paths relative to it. */
const inner: readonly Import[] = imports
  .filter(({ from }) => from.startsWith(prefix))
  .map(({ from, to }) => ({ from: from.slice(prefix.length), to: to.slice(prefix.length) }));

function partOf(path: string): Part | undefined {
  const directory = dirname(path);
  return directory === "."
    ? undefined
    : (parts.find(({ name }) => name === directory) ?? partOf(directory));
}

function isAssembly(path: string): boolean {
  return assemblyFiles.includes(path) || path.startsWith("public/");
}

function violationOf({ from, to }: Import): string | null {
  if (isAssembly(to) && !isAssembly(from)) {
    return "it assembles JetStream";
  }
  const source = partOf(from);
  const target = partOf(to);
  if (target === undefined || target === source) {
    return null;
  }
  const file = to.slice(target.name.length + 1);
  const hookUsers = target.hooks?.[file];
  const allowed = source?.mayImport ?? (isAssembly(from) ? names : sharedFilesMayImport);
  if (!allowed.includes(target.name) && !hookUsers?.includes(source?.name ?? "")) {
    return `${source?.name ?? "a shared file"} may not import ${target.name}`;
  }
  return hookUsers !== undefined || target.publicFiles.includes(file)
    ? null
    : `it is no public file of ${target.name}`;
}

function unusedEntriesOf(part: Part): readonly string[] {
  const imported = inner
    .filter(({ from }) => partOf(from) === part)
    .map(({ to }) => partOf(to)?.name);
  const usersOf = (file: string): readonly (string | undefined)[] =>
    inner.filter(({ to }) => to === `${part.name}/${file}`).map(({ from }) => partOf(from)?.name);
  return [
    ...part.mayImport.filter((name) => !imported.includes(name)),
    ...part.publicFiles.filter((file) => usersOf(file).every((name) => name === part.name)),
    ...Object.entries(part.hooks ?? {}).flatMap(([file, users]) =>
      users.filter((name) => !usersOf(file).includes(name)).map((name) => `${file} for ${name}`),
    ),
  ].map((entry) => `${part.name} lists ${entry}`);
}

test("every directory belongs to a part, and every part has files", () => {
  const nested = ownFiles.filter((path) => path.includes("/") && !isAssembly(path));
  expect(new Set(nested.map((path) => partOf(path)?.name ?? path))).toEqual(new Set(names));
});

test("a part may import only earlier parts, and offers hooks only to earlier parts", () => {
  parts.forEach(({ name, mayImport, hooks = {} }, index) => {
    const named = [...mayImport, ...Object.values(hooks).flat()];
    expect(
      named.filter((other) => !names.slice(0, index).includes(other)),
      name,
    ).toEqual([]);
    expect(Object.values(hooks), name).not.toContainEqual([]);
  });
});

test("a part imports only the public files of the parts in its row, and the hooks that name it", () => {
  const violations = inner.flatMap((one) => {
    const violation = violationOf(one);
    return violation === null ? [] : `${one.from} imports ${one.to}: ${violation}`;
  });
  expect(violations).toEqual([]);
});

test.each([
  ["stream/stream.ts", "store/index/match-bounds.ts", "it is no public file of store/index"],
  [
    "store/index/message-index.ts",
    "store/file/file-stores.ts",
    "store/index may not import store/file",
  ],
  ["store/stores.ts", "failover/timing.ts", "store may not import failover"],
  ["codec.ts", "control/local-catalog.ts", "a shared file may not import control"],
  ["api/streams.ts", "engine.ts", "it assembles JetStream"],
])("%s would not be allowed to import %s", (from, to, violation) => {
  expect(violationOf({ from, to })).toBe(violation);
});

test("the table lists nothing that is unused", () => {
  expect(parts.flatMap(unusedEntriesOf)).toEqual([]);
  expect(assemblyFiles.filter((path) => !ownFiles.includes(path))).toEqual([]);
  const ofShared = inner.filter(({ from }) => partOf(from) === undefined && !isAssembly(from));
  expect(new Set(ofShared.flatMap(({ to }) => partOf(to)?.name ?? []))).toEqual(
    new Set(sharedFilesMayImport),
  );
});

test("the unit tests use only directories that the source has", () => {
  const tests = "test/unit/jetstream";
  const used = filesBelow(tests, ".ts").map(({ path }) => dirname(path.slice(tests.length + 1)));
  expect([...new Set(used).difference(new Set(ownFiles.map(dirname)))]).toEqual([]);
});

/**
 * Returns the cells of each row of the table in ARCHITECTURE.md whose first column has this title.
 */
function documentedRows(title: string): readonly (readonly string[])[] {
  const paragraphs = readFileSync(join(root, "ARCHITECTURE.md"), "utf8").split("\n\n");
  const table = paragraphs.find((text) => text.startsWith(`| ${title} |`)) ?? "";
  return table
    .split("\n")
    .slice(2)
    .map((row) => row.slice(2).split(" | "));
}

test("ARCHITECTURE.md shows the same parts in the same order", () => {
  expect(documentedRows("Part").map((cells) => cells.slice(0, 2))).toEqual(
    parts.map(({ name, mayImport }) => [`\`${name}/\``, mayImport.join(", ") || "nothing"]),
  );
});

test("other modules import only the files of public/, and ARCHITECTURE.md lists them", () => {
  const surface = ownFiles.filter((path) => path.startsWith("public/"));
  const outer = imports.filter(({ from }) => !from.startsWith(prefix));
  expect(outer.filter(({ to }) => !to.startsWith(`${prefix}public/`))).toEqual([]);
  expect(surface.filter((path) => !outer.some(({ to }) => to === prefix + path))).toEqual([]);
  expect(new Set(documentedRows("Public file").map(([name]) => name))).toEqual(
    new Set(surface.map((path) => `\`${path}\``)),
  );
});
