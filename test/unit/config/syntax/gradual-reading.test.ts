import { describe, expect, test } from "bun:test";
import type { Gradual } from "../../../../src/base/gradual.ts";
import { configure, configureGradually } from "../../../../src/config/load.ts";
import { Diagnostics } from "../../../../src/config/sections/diagnostics.ts";
import { decodeTopLevel } from "../../../../src/config/sections/top-level.ts";
import { digestOf } from "../../../../src/config/syntax/digest.ts";
import { ConfigSources } from "../../../../src/config/syntax/include.ts";
import { parseFile } from "../../../../src/config/syntax/parser.ts";
import { checkImportsAndExports } from "../../../../src/config/validate.ts";
import { fileName, memoryPorts } from "../loading.ts";

/** Runs the work, and returns its result and the number of steps that it took. */
function counted<T>(work: Gradual<T>): { readonly value: T; readonly parts: number } {
  for (let parts = 1; ; parts++) {
    const part = work.next();
    if (part.done === true) {
      return { value: part.value, parts };
    }
  }
}

const stages = ["parse", "decode", "check", "digest"] as const;

function partsOf(text: string): Readonly<Record<(typeof stages)[number], number>> {
  const { disk, environment, crypto } = memoryPorts({
    [fileName]: "include all.conf",
    "all.conf": text,
  });
  const parsed = counted(parseFile(fileName, new ConfigSources(disk, environment)));
  const diagnostics = new Diagnostics();
  const decoded = counted(decodeTopLevel(parsed.value, diagnostics));
  expect(diagnostics.hasErrors).toBe(false);
  return {
    parse: parsed.parts,
    decode: decoded.parts,
    check: counted(checkImportsAndExports(decoded.value, diagnostics)).parts,
    digest: counted(digestOf(parsed.value, crypto)).parts,
  };
}

function accounts(count: number): string {
  const one = (at: number): string =>
    `A${at} { users: [{user: u${at}, password: p}], exports: [{stream: s${at}}] }`;
  return `accounts { ${Array.from({ length: count }, (_, at) => one(at)).join("\n")} }`;
}

function usersOfOne(count: number): string {
  const users = Array.from({ length: count }, (_, at) => `{user: u${at}, password: p}`);
  return `authorization { users: [${users.join("\n")}] }`;
}

describe("a long configuration", () => {
  test("is read in parts of the same size, however long it is", () => {
    const few = partsOf(accounts(500));
    const many = partsOf(accounts(1000));
    for (const stage of stages) {
      expect(few[stage]).toBeGreaterThan(30);
      expect(many[stage] / few[stage]).toBeGreaterThan(1.9);
    }
  });

  test("may consist mostly of one long list", () => {
    const few = partsOf(usersOfOne(500));
    const many = partsOf(usersOfOne(1000));
    for (const stage of ["parse", "decode", "digest"] as const) {
      expect(many[stage] / few[stage]).toBeGreaterThan(1.9);
    }
  });

  test("gives the same result when it is read incrementally", () => {
    const ports = memoryPorts({ [fileName]: accounts(3) });
    const flags = { config: fileName };
    expect(counted(configureGradually(flags, ports)).value).toEqual(configure(flags, ports));
  });
});
