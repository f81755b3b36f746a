// Tests that an exploration reports every kind of failure, and that a first seed varies the tests.

import { expect, test } from "bun:test";

function run(words: readonly string[], settings = {}): { code: number | null; text: string } {
  const env = { ...process.env, MIDGE_SEED: "", MIDGE_FIRST_SEED: "", ...settings };
  const done = Bun.spawnSync([process.execPath, ...words], { cwd: import.meta.dir, env });
  return { code: done.exitCode, text: `${done.stdout}${done.stderr}` };
}

function explore(options: string): ReturnType<typeof run> {
  return run(["sample-kinds.ts", ...options.split(" ")]);
}

test.each(["throws", "exits", "rejects"])("exploring continues after a seed that %s", (name) => {
  const { code, text } = explore(`--only ${name} --seed 5 --runs 3`);
  expect(text).toContain(`${name}: 3 runs, 1 failed`);
  expect(text).toContain(`repeat: bun run test:explore --only ${name} --seed 6 --runs 1`);
  expect(code).toBe(1);
});

test("a seed that hangs is a failure", () => {
  const { code, text } = explore("--only hangs --seed 6 --runs 1 --timeout 1");
  expect(text).toContain("FAILED hangs, seed 6: no result within 1 s");
  expect(code).toBe(1);
});

test("every kind runs once, however short the time is", () => {
  const { code, text } = explore("--minutes 0 --workers 2");
  expect(text).toEndWith("4 runs, 0 failed\n");
  expect(code).toBe(0);
});

test.each(["--only nothing", "--minutes soon", "--workers 0"])("%s is rejected", (options) => {
  expect(explore(options).code).toBe(2);
});

test("MIDGE_FIRST_SEED shifts constant seeds, but not the seeds that it selects", () => {
  const draw = (seeds: string, settings = {}): unknown => {
    const program = `const { SimulatedRandom } = require("../simulation/host/simulated-random.ts");
      console.log(JSON.stringify(${seeds}.map((seed) => new SimulatedRandom(seed).fork().below(1e9))))`;
    return JSON.parse(run(["-e", program], settings).text);
  };
  expect(draw("[1, 505]", { MIDGE_FIRST_SEED: "500" })).toEqual(draw("[501, 505]"));
  expect(draw("[1, 505]", { MIDGE_SEED: "505" })).toEqual(draw("[1, 505]"));
});
