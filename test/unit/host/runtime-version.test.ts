// Tests the refusal of a release of Bun that is too old.

import { expect, test } from "bun:test";
import { dependencies } from "../../../package.json";
import { requireSupportedRuntime } from "../../../src/host/runtime-version.ts";

test.each(["1.3.0", "1.4.5", "1.4.10"])("Bun %s is refused with both versions", (version) => {
  expect(() => requireSupportedRuntime(version)).toThrow(
    `Midge needs Bun ${dependencies.bun} or later, but this is Bun ${version}.`,
  );
});

test.each([dependencies.bun, "1.100.0", "10.0.0"])("Bun %s is accepted", (version) => {
  expect(() => requireSupportedRuntime(version)).not.toThrow();
});
