import { expect, test } from "bun:test";
import { apiErrors } from "../../../src/jetstream/api-error.ts";

test("an error without placeholders is a constant", () => {
  expect(apiErrors.streamNotFound).toEqual({
    code: 404,
    errCode: 10059,
    description: "stream not found",
  });
});

test("placeholders are filled in order, whatever the values contain", () => {
  expect(apiErrors.invalidJson("$& {err}").description).toBe("invalid JSON: $& {err}");
  expect(apiErrors.streamWrongLastSequence(18446744073709551615n).description).toBe(
    "wrong last sequence: 18446744073709551615",
  );
  expect(apiErrors.streamExternalApiOverlap("a.>", "a.b").description).toBe(
    "stream external api prefix a.> must not overlap with a.b",
  );
});

test("each error code is defined once, in ascending order from 10002 to 10228", () => {
  const numbers = Object.values(apiErrors).map((entry) =>
    typeof entry === "object" ? entry.errCode : entry("", "").errCode,
  );
  const known = Array.from({ length: 227 }, (_, index) => 10002 + index);
  expect(numbers).toEqual(known.filter((code) => numbers.includes(code)));
  expect([numbers.at(0), numbers.at(-1)]).toEqual([10002, 10228]);
});

test("errors use only status codes that clients know", () => {
  expect(apiErrors.requiredApiLevel.code).toBe(412);
  expect(apiErrors.streamTooManyRequests.code).toBe(429);
  expect(apiErrors.notEnabledForAccount.code).toBe(503);
  expect(apiErrors.streamDuplicateMessageConflict.code).toBe(409);
});

test("an error does not repeat a very long input", () => {
  const { description } = apiErrors.invalidJson(`unknown field "${"k".repeat(900_000)}"`);
  expect(description).toMatch(/^invalid JSON: unknown field "k+\[\d+ characters omitted\]k+"$/);
  expect(description.length).toBeLessThan(1000);
});
