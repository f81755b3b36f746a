// Tests that the procedures in docs/ work as written. procedure.ts describes how they are marked.

import { describe, test } from "bun:test";
import { filesBelow } from "../architecture/source-files.ts";
import { canRunProcedures, maxProcedureMillis, Shell, stepsIn } from "./procedure.ts";

describe.if(canRunProcedures)("a procedure in the manual", () => {
  // Other pages continue with the server that the getting started page starts, so that page comes
  // first.
  const rank = (path: string): number => (path === "docs/getting-started.md" ? 0 : 1);
  const steps = filesBelow("docs", ".md")
    .toSorted((a, b) => rank(a.path) - rank(b.path))
    .flatMap(({ text }) => stepsIn(text));
  test.each([...new Set(steps.map(({ procedure }) => procedure))])(
    "works as written: %s",
    async (name) => {
      const own = steps.filter(({ procedure }) => procedure === name);
      await using shell = new Shell(own.map(({ script }) => script));
      await shell.run(own);
    },
    maxProcedureMillis,
  );
});
