import { describe, expect, test } from "bun:test";
import { closeSync, existsSync, openSync } from "node:fs";
import { devNull } from "node:os";
import { isTerminal } from "../../../src/host/terminal.ts";

/** Opening this device creates a new pseudo-terminal. */
const terminalMaker = "/dev/ptmx";

function answerFor(path: string): boolean {
  const descriptor = openSync(path, "r");
  try {
    return isTerminal(descriptor);
  } finally {
    closeSync(descriptor);
  }
}

describe("a terminal", () => {
  test.skipIf(!existsSync(terminalMaker))("is detected", () => {
    expect(answerFor(terminalMaker)).toBeTrue();
  });

  test("is not detected for a file or the null device", () => {
    expect(answerFor(import.meta.path)).toBeFalse();
    expect(answerFor(devNull)).toBeFalse();
  });

  test("is not detected for a closed descriptor", () => {
    const descriptor = openSync(devNull, "r");
    closeSync(descriptor);
    expect(isTerminal(descriptor)).toBeFalse();
  });
});
