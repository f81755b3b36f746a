import { expect, test } from "bun:test";
import { definitionsText } from "../../../src/definitions/write-definitions.ts";
import { extensionKeys, tierStatusPrefix } from "../../../src/formats/extension-keys.ts";
import type { JsonObject } from "../../../src/formats/json-fields.ts";
import { allSettings } from "../../../src/formats/metadata-settings.ts";

const defaults = { name: "A", subjects: ["A"], num_replicas: 1, duplicate_window: 120e9 };

function entryOf(config: JsonObject): unknown {
  const text = definitionsText([{ config: { ...defaults, ...config }, consumers: [] }]);
  return JSON.parse(text).streams[0];
}

test("one replica is omitted, and three are kept", () => {
  expect(entryOf({})).toEqual({ name: "A" });
  expect(entryOf({ num_replicas: 3 })).toEqual({ name: "A", num_replicas: 3 });
});

test("the definition of a sealed stream omits the seal, with which it cannot be created", () => {
  expect(entryOf({ sealed: true, deny_purge: true })).toEqual({ name: "A", deny_purge: true });
});

test("a definition has the settings in the metadata, and no status or progress", () => {
  const settings = allSettings.map(({ key }) => key);
  const metadataOf = (...groups: readonly object[]): JsonObject =>
    Object.fromEntries(groups.flatMap(Object.values).map((key) => [key, "1"]));
  const others = [`${tierStatusPrefix}objects`, "_nats.ver"];
  const metadata = metadataOf(settings, ...Object.values(extensionKeys), others);
  expect(entryOf({ metadata })).toEqual({
    name: "A",
    // One of the keys says that the stream has yet to change to this retention.
    retention: "interest",
    metadata: metadataOf(settings),
  });
});

test("the text does not depend on the order in which a server reports", () => {
  const consumers = [{ durable_name: "y" }, { durable_name: "x" }];
  const [a, b] = [{ ...defaults, metadata: { p: "1", q: "2" } }, { name: "B" }];
  const reordered = { metadata: { q: "2", p: "1" }, ...defaults };
  expect(
    definitionsText([
      { config: a, consumers },
      { config: b, consumers: [] },
    ]),
  ).toBe(
    definitionsText([
      { config: b, consumers: [] },
      { config: reordered, consumers: consumers.toReversed() },
    ]),
  );
});
