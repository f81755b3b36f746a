import { expect, test } from "bun:test";
import { decoratedValues } from "../../../src/base/decorated-text.ts";

const file = `-----BEGIN NATS USER JWT-----
eyJ0.e-y_J.sig
------END NATS USER JWT------

************************* IMPORTANT *************************
secret

-----BEGIN USER NKEY SEED-----
SUAB
------END USER NKEY SEED------`;

test("the values between marker lines are found, with either line ending", () => {
  expect(decoratedValues(file)).toEqual(["eyJ0.e-y_J.sig", "SUAB"]);
  expect(decoratedValues(file.replaceAll("\n", "\r\n"))).toEqual(["eyJ0.e-y_J.sig", "SUAB"]);
});

test("text without both marker lines has no values", () => {
  for (const text of ["eyJ0.a.b", "---BEGIN---\nSUAB\n", "---\nSUAB\n---", "-".repeat(100_000)]) {
    expect(decoratedValues(text)).toEqual([]);
  }
});
