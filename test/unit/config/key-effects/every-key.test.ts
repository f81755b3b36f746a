// Every key of the configuration schema must have a demonstrated effect, or tell the user that it
// has none. A new key needs a probe in this directory or a row in tested-elsewhere.ts.

import { describe, expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { loadOptionsFromText } from "../../../../src/config/load.ts";
import { validateOptions } from "../../../../src/config/validate.ts";
import { fileName, memoryPorts } from "../loading.ts";
import { clientProbes } from "./client-probes.ts";
import { allTables, behaviourOf, blocks, decode, keysIn, tableAt } from "./config-keys.ts";
import { jetStreamProbes } from "./jetstream-probes.ts";
import { linkProbes } from "./link-probes.ts";
import { type Probe, withKeys, withoutKeys } from "./probe.ts";
import { programProbes } from "./program-probes.ts";
import { resolverProbes } from "./resolver-probes.ts";
import { pointers } from "./tested-elsewhere.ts";

const probes = [
  ...clientProbes,
  ...linkProbes,
  ...jetStreamProbes,
  ...resolverProbes,
  ...programProbes,
];

/** Keys whose effect is to permit a configuration that is otherwise rejected. */
const permits: readonly Omit<Probe<null>, "observe">[] = [
  { keys: "websocket: no_tls", config: "websocket { port: 1, «no_tls: true» }", effect: /TLS/ },
  {
    keys: "tls: allow_insecure_cipher_suites",
    config:
      "tls { cert_file: c, key_file: k, cipher_suites: [TLS_RSA_WITH_AES_128_CBC_SHA], «allow_insecure_cipher_suites: true» }",
    effect: /insecure cipher suites/,
  },
];

/** Keys that no test can exercise here, and why. */
const untested: Readonly<Record<string, string>> = {
  syslog: "it writes to the system log of the machine that runs the tests",
};

function parse(keys: string): readonly [block: string, keys: readonly string[]] {
  const [block, names] = keys.includes(": ") ? keys.split(": ") : ["", keys];
  return [block ?? "", names?.split(" ") ?? []];
}

const demonstrated = [...probes, ...permits]
  .map(({ keys }) => keys)
  .concat(
    pointers.map(([keys]) => keys),
    Object.keys(untested),
  )
  .map(parse);

test("every table of keys in the schema is examined", () => {
  expect(Object.keys(blocks).slice(1).map(tableAt).toSorted()).toEqual(allTables.toSorted());
});

test.each(Object.keys(blocks))(
  "every key in block '%s' has an effect or says that it has none",
  (block) => {
    const shown = demonstrated.flatMap(([where, keys]) => (where === block ? keys : []));
    const pathOf = (key: string): string => (block === "" ? key : `${block}.${key}`);
    const all = keysIn(block);
    const innerTables = all
      .map(pathOf)
      .filter((path) => path in blocks)
      .map(tableAt);
    const spellings = shown
      .map((key) => behaviourOf(block, key))
      .filter(({ fields }) => fields.length > 0);
    const isAccountedFor = (key: string): boolean => {
      // The keys inside a block show the effect of the block.
      if (shown.includes(key) || innerTables.includes(tableAt(pathOf(key)))) {
        return true;
      }
      const { fingerprint, fields, errors, notes } = behaviourOf(block, key);
      const isRejected =
        fields.length === 0 && errors.some((error) => error.includes("is not supported"));
      // The keys of `tls` that only some blocks ignore must show their effect in another block.
      const isIgnored =
        block !== "tls" && notes.some((note) => note.includes(`"${key}" has no effect`));
      return (
        isRejected || isIgnored || spellings.some((other) => other.fingerprint === fingerprint)
      );
    };
    expect(shown.filter((key) => !all.includes(key))).toEqual([]);
    expect(all.filter((key) => !isAccountedFor(key))).toEqual([]);
  },
);

test("every probe sets its keys in the part that the control run leaves out", () => {
  const missing = [...probes, ...permits].flatMap(({ keys, config }) => {
    const words = (config.match(/«[^«»]*»/g) ?? []).join().split(/\W/);
    return parse(keys)[1].filter((key) => !words.includes(key));
  });
  expect(missing).toEqual([]);
});

test.each(permits.map((permit) => [permit.keys, permit] as const))(
  "%s permits what is otherwise rejected",
  (_keys, { config, effect }) => {
    const load = (text: string): void =>
      validateOptions(loadOptionsFromText(text, fileName, memoryPorts({})).options);
    expect(() => load(withKeys(config))).not.toThrow();
    expect(() => load(withoutKeys(config))).toThrow(effect);
  },
);

test.each(pointers)("%s is set by %s", (keys, file, name) => {
  const source = readFileSync(join(import.meta.dir, "../../..", `${file}.test.ts`), "utf8");
  const words = new Set(source.split(/\W/));
  const [block, names] = parse(keys);
  const isSet = (key: string): boolean =>
    words.has(key) || behaviourOf(block, key).fields.some((field) => words.has(field));
  expect(source.includes(`"${name}`)).toBe(true);
  expect(names.filter((key) => !isSet(key))).toEqual([]);
});

describe("a key that does not apply to its block says so", () => {
  const files = "cert_file: c, key_file: k";
  test.each([
    ["insecure", `tls { ${files}, insecure: true }`],
    ["connection_rate_limit", `http_gateway { tls { ${files}, connection_rate_limit: 5 } }`],
    ["timeout", `http_gateway { tls { ${files}, timeout: 5 } }`],
    ["handshake_first", `cluster { tls { ${files}, handshake_first: true } }`],
    [
      "connection_rate_limit",
      'leafnodes { remotes: [{ url: "tls://h:1", tls { connection_rate_limit: 1 } }] }',
    ],
    [
      "permissions",
      "gateway { authorization { user: u, password: p, permissions { publish: a } } }",
    ],
    ["ocsp_peer", `cluster { tls { ${files}, ocsp_peer: true } }`],
    ["ocsp_peer", "resolver_tls { ocsp_peer: true }"],
    ["prof_port", "prof_port: 65432"],
    ["prof_block_rate", "prof_block_rate: 1"],
    ["proxy_required", "cluster { authorization { user: u, password: p, proxy_required: true } }"],
  ])("%s", (key, config) => {
    const { notes, warnings } = decode(config).diagnostics;
    expect([notes, warnings]).toEqual([[expect.stringContaining(`"${key}" has no effect: `)], []]);
  });
});
