import { expect, test } from "bun:test";
import { extensionKeys, ignoredKeyWarnings } from "../../../src/formats/extension-keys.ts";
import { settingsOf } from "../../../src/formats/metadata-settings.ts";

const metadataOf = (keys: readonly string[]) => Object.fromEntries(keys.map((key) => [key, "x"]));

test.each([
  ["stream", "midge.read", 'did you mean "midge.reads"?'],
  ["stream", "Midge.Reads", 'did you mean "midge.reads"?'],
  ["stream", "midge_write-caching", 'did you mean "midge.write_caching"?'],
  ["stream", "midge.order.key", "it is a consumer setting"],
  [
    "stream",
    "midge.上海\r\n上海上海",
    '"midge.上海\\r\\n上海上海" has no effect (the stream settings',
  ],
  ["consumer", "midge.dead_letter.subjct", 'did you mean "midge.dead_letter.subject"?'],
  ["consumer", "midge.dead_letter", 'did you mean "midge.dead_letter.subject"?'],
  ["consumer", "midge.reads", "it is a stream setting"],
] as const)("on a %s, %j is reported", (kind, key, hint) => {
  expect(ignoredKeyWarnings(kind, metadataOf([key]))).toEqual([expect.stringContaining(hint)]);
});

test.each(["stream", "consumer"] as const)("the valid keys of a %s are not reported", (kind) => {
  const { migration, orderStatus, fairStatus, deadLetterStatus } = extensionKeys;
  const settings = settingsOf(kind).map(({ key }) => key);
  const own = [settings, migration, orderStatus, fairStatus, deadLetterStatus].flatMap(
    Object.values,
  );
  const others = ["midge.tier.status.objects", "_nats.ver", "owner", "midgets", "bridge.reads"];
  expect(ignoredKeyWarnings(kind, metadataOf([...own, ...others]))).toEqual([]);
});

test("many long keys cause a few short warnings", () => {
  const keys = Array.from({ length: 100 }, (_, at) => `midge.${at}`.padEnd(1000, "x"));
  expect(ignoredKeyWarnings("stream", metadataOf(keys)).join().length).toBeLessThan(1500);
});
