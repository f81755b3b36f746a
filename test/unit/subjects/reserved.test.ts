import { expect, test } from "bun:test";
import { isReservedForPublish } from "../../../src/subjects/reserved.ts";

test("gateway replies and consensus traffic cannot be published to", () => {
  expect(isReservedForPublish("_GR_.x", false)).toBe(true);
  expect(isReservedForPublish("$NRG.x", false)).toBe(true);
  expect(isReservedForPublish("$NRG.x", true)).toBe(false);
  expect(isReservedForPublish("$MIDGE.META.x", true)).toBe(true);
  expect(isReservedForPublish("$SYS.x", false)).toBe(false);
});
