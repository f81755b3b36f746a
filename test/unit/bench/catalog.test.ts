import { expect, test } from "bun:test";
import { dirname } from "node:path/posix";
import { benchmarks } from "../../../bench/catalog.ts";
import { isGenerator } from "../../../bench/support/generators.ts";
import { filesBelow, importsOf, resolveImport, root } from "../../architecture/source-files.ts";

/** The command itself, and the programs that only other benchmarks start. */
const unlisted: readonly string[] = [
  "bench/features/object-server.ts",
  "bench/go-client/growth",
  "bench/main.ts",
  "bench/maintenance/nats-js.ts",
  "bench/workloads/replicated-floor.ts",
];

function bench(...args: string[]): { exitCode: number | null; text: string } {
  const done = Bun.spawnSync([process.execPath, "bench/main.ts", ...args], { cwd: root });
  return { exitCode: done.exitCode, text: `${done.stdout}${done.stderr}` };
}

test("the catalog has every benchmark program, each under its own name", () => {
  const files = filesBelow("bench", ".ts");
  const imported = new Set(
    files.flatMap((file) => importsOf(file).map((name) => resolveImport(file, name))),
  );
  const programs = [
    ...files.filter(({ path, text }) => !imported.has(path) || text.includes("import.meta.main")),
    ...filesBelow("test/browser", "scale.ts"),
  ].map(({ path }) => path);
  const goPrograms = filesBelow("bench", "main.go").map(({ path }) => dirname(path));
  const listed = benchmarks.map(({ path }) => path);
  const expected = [...programs, ...goPrograms].filter((path) => !unlisted.includes(path));
  expect(listed.sort()).toEqual(expected.sort());
  expect(new Set(benchmarks.map(({ name }) => name)).size).toBe(benchmarks.length);
  expect(
    benchmarks.filter(({ name, path }) => goPrograms.includes(path) && !isGenerator(name)),
  ).toEqual([]);
});

test("the command lists the benchmarks if it has no arguments", () => {
  const { exitCode, text } = bench();
  expect(exitCode).toBe(0);
  expect(benchmarks.filter(({ name }) => !text.includes(`\n  ${name} `))).toEqual([]);
});

test("a named benchmark gets the arguments and sets the exit code", () => {
  expect(bench("scale", "--group", "none")).toEqual({
    exitCode: 2,
    text: expect.stringContaining("--group must be one of"),
  });
});

test("options without a name go to the core benchmark", () => {
  expect(bench("--no-micro", "--only", "no such row")).toEqual({
    exitCode: 0,
    text: expect.stringMatching(/^machine: /),
  });
});

test("an unknown name is rejected", () => {
  expect(bench("none")).toEqual({
    exitCode: 2,
    text: expect.stringContaining('there is no benchmark "none"'),
  });
});
