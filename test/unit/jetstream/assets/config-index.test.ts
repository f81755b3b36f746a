import { expect, test } from "bun:test";
import { ConfigIndex } from "../../../../src/jetstream/assets/config-index.ts";
import {
  sourceKind,
  streamConfigKind,
} from "../../../../src/jetstream/stream/config/stream-config-json.ts";

test("a mirror is listed for its origin until it is promoted or deleted", () => {
  const index = new ConfigIndex();
  for (const name of ["A", "B", "B"]) {
    index.set(name, { ...streamConfigKind.zero, name, mirror: { ...sourceKind.zero, name: "O" } });
  }
  expect([...index.mirrorsOf("O")]).toEqual(["A", "B"]);
  index.set("A", { ...streamConfigKind.zero, name: "A" });
  expect([...index.mirrorsOf("O")]).toEqual(["B"]);
  index.set("B", null);
  expect([...index.mirrorsOf("O")]).toEqual([]);
});
