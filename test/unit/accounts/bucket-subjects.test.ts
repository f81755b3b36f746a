// Tests that the bucket aliases of an account predict where its mappings and imports lead a
// subject.

import { expect, test } from "bun:test";
import {
  aliasedKeys,
  type BucketAlias,
  findBucketAliases,
  keyOf,
  prefixBefore,
  reachedFrom,
} from "../../../src/accounts/bucket-subjects.ts";
import { required } from "../../../src/base/assert.ts";
import { account, registryOf, service, takesService } from "./account-options.ts";

interface Setting {
  readonly mappings?: Record<string, string>;
  /** From the importer's subject to the exporter's. */
  readonly imports?: Record<string, string>;
  readonly ofExporter?: Record<string, string>;
  readonly ofExportersHub?: readonly BucketAlias[];
}

function search({ mappings, imports = {}, ofExporter, ofExportersHub = [] }: Setting) {
  const mapped = (all: Record<string, string> = {}) =>
    Object.entries(all).map(([source, destination]) => ({
      source,
      destinations: [{ destination, weight: 100, cluster: null }],
    }));
  const accounts = registryOf([
    account("APP", {
      mappings: mapped(mappings),
      imports: Object.entries(imports).map(([to, from]) => takesService("STORE", from, { to })),
    }),
    account("STORE", { mappings: mapped(ofExporter), exports: [service(">")] }),
  ]);
  const home = required(accounts.find("APP"), "the account");
  const hubAliasesOf = (one: typeof home) => (one === home ? [] : ofExportersHub);
  const keysOf = (subject: string): string[] =>
    (reachedFrom(accounts, { account: home, subject }) ?? []).flatMap(
      (one) => keyOf(one.subject) ?? aliasedKeys(hubAliasesOf(one.account), one.subject),
    );
  return { ...findBucketAliases({ accounts, hubAliasesOf }, home), keysOf };
}

const longer = (all: readonly string[]): string[] =>
  ["a", "b", "c"].flatMap((token) => [token, ...all.map((rest) => `${token}.${rest}`)]);
const subjects = longer(longer(longer(longer(longer([])))));

test.each<[string, Setting]>([
  ["one key", { mappings: { "a.b": "$KV.x.y", "a.c": "plain" } }],
  ["all keys", { mappings: { "a.>": "$KV.x.>" } }],
  ["all buckets", { mappings: { "a.>": "$KV.>" } }],
  ["swapped tokens", { mappings: { "a.*.*": "$KV.x.$2.$1" } }],
  ["partitions", { mappings: { "a.*": "$O.{{partition(3,1)}}.M.$1" } }],
  ["an exception", { mappings: { "a.b.c.>": "$KV.y.>", "a.b.>": "a.b.>", "a.>": "$KV.x.>" } }],
  ["a crossing exception", { mappings: { "*.b": "plain.$1", "a.*": "$KV.x.$1" } }],
  ["a mapping to an import", { mappings: { "a.>": "b.>" }, imports: { "b.c.*": "$KV.x.*" } }],
  ["a domain's prefix", { imports: { "a.>": "$JS.hub.API.$KV.>" } }],
  [
    "an exporter's mappings",
    {
      imports: { "a.>": "in.>" },
      ofExporter: { "in.b": "$KV.x.y", "in.*.c.>": "$KV.$1.>", "in.>": "out.>" },
    },
  ],
  [
    "the aliases of an exporter's hub",
    { imports: { "a.*.>": "in.*.>" }, ofExportersHub: [{ pattern: "in.b.*.*", prefixTokens: 3 }] },
  ],
])("the aliases are exact for %s", (_, setting) => {
  const { aliases, keysOf } = search(setting);
  const prefixes = (keysIn: typeof keysOf): string[] =>
    subjects.flatMap((subject) =>
      [...new Set(keysIn(subject).map((key) => prefixBefore(key, subject)))].map(
        (prefix) => `${subject} ${prefix}`,
      ),
    );
  const reaching = (keysIn: typeof keysOf) => subjects.filter((one) => keysIn(one).length > 0);
  const predicted = (subject: string): string[] => aliasedKeys(aliases, subject);
  expect(reaching(keysOf)).not.toEqual([]);
  expect(reaching(predicted)).toEqual(reaching(keysOf));
  // Swapped tokens that happen to be equal look like a key at the end of the subject.
  const isSwapped = Object.values(setting.mappings ?? {}).some((to) => to.endsWith("$2.$1"));
  expect(prefixes(predicted)).toEqual(
    isSwapped ? reaching(keysOf).map((subject) => `${subject} `) : prefixes(keysOf),
  );
});

test("subjects that name a bucket, or reach none, are not aliases", () => {
  const setting = { mappings: { "a.*": "b.$1" }, imports: { "$KV.x.>": "$KV.y.>" } };
  expect(search(setting)).toMatchObject({ aliases: [], isComplete: true });
});

test("the search ends at its limit, which does not apply without a bucket", () => {
  const many = Object.fromEntries(Array.from({ length: 9000 }, (_, at) => [`a.${at}`, "b"]));
  expect(search({ mappings: many }).isComplete).toBe(true);
  expect(search({ mappings: { ...many, c: "$KV.x.y" } }).isComplete).toBe(false);
});
