// Asks src/config/diff/changes.ts which options a reload can change. Each of them must be varied by
// a row of reload-settings.ts, or be listed here with the reason why it is not.

import { expect, test } from "bun:test";
import { changesBetween } from "../../../src/config/diff/changes.ts";
import { sameValue } from "../../../src/config/diff/same-value.ts";
import { loadOptionsFromText } from "../../../src/config/load.ts";
import type { Options } from "../../../src/config/options/options.ts";
import { memoryPorts } from "../../unit/config/loading.ts";
import { settings } from "./reload-settings.ts";

/** Options that count as one setting, whatever they contain. */
const wholes =
  /(?:[pP]ermissions|rateLimits|compression|callout|preload|certificates|routes|urls)$/;

const omitted: readonly (readonly [paths: RegExp, reason: string])[] = [
  [
    /^config(?:File|Digest)$|\.location$|^(?:httpFollowsClientHost|hostlessListeners|emptySecrets|isConfigEmpty)\b/,
    "not a setting",
  ],
  [
    /^(?:https?|operatorMode|cluster|gateway|\w+\.listen|leafnodes\.authorization)$/,
    "a reload cannot add these blocks",
  ],
  [
    /^(?:log\.|jetStream\.|max|lameDuck|ping|write|server(?:Tags|Metadata)|pidFile|portsFileDir|clientAdvertise|noFast|\w+ErrorReports|featureFlags|mappings)/,
    "not about links, TLS or logins",
  ],
  [
    /^accounts\.(?:nkey|exports|imports|mappings|limits|messageTrace|jetStream)/,
    "the topology generator reloads accounts",
  ],
  [/^mqtt\.(?!tls)/, "settings of MQTT sessions"],
  [
    /^(?:oidc|httpAuth|httpGateway|ocspCache)|\.ocspPeer$|^operatorMode\.resolverTls$/,
    "needs HTTP, so real servers test it",
  ],
  [/^cluster\.connect(?:Retries|Backoff)$/, "changes only the pace of retries"],
  [
    /^(?:websocket|mqtt|cluster|gateway|gateway\.gateways)\.tls\.(?:handshakeFirst|fallbackMillis)$/,
    "TLS always comes first there",
  ],
  [/^leafnodes\.remotes\.tls\.fallbackMillis$/, "only a listener falls back"],
  [
    /^(?:cluster|gateway|gateway\.gateways|leafnodes\.remotes)\.tls\.verifies/,
    "links always verify",
  ],
  [
    /^(?:gateway\.gateways|leafnodes\.remotes)\.tls\.(?:mapsUsers|connectionRateLimit)$/,
    "only for listeners",
  ],
];

type Path = readonly string[];

/** An item of a list has the path of the list. `at` also has the indexes. */
function* leavesOf(
  value: unknown,
  at: Path = [],
): Iterable<readonly [name: string, at: Path, value: unknown]> {
  const name = at.filter((key) => !/^\d+$/.test(key)).join(".");
  const isPlainList = Array.isArray(value) && value.every((item) => typeof item !== "object");
  if (typeof value !== "object" || value === null || isPlainList || wholes.test(name)) {
    yield [name, at, value];
    return;
  }
  for (const [key, inner] of Object.entries(value)) {
    yield* leavesOf(inner, [...at, key]);
  }
}

/** Returns a copy with another value at the path. */
function altered<Value>(value: Value, [key, ...rest]: Path): Value {
  const copy = structuredClone(value);
  if (key !== undefined) {
    return Object.assign(copy as object, {
      [key]: altered(Reflect.get(value as object, key), rest),
    }) as Value;
  }
  const others: Readonly<Record<string, unknown>> = {
    boolean: !value,
    number: Number(value) + 1,
    string: `${value}x`,
  };
  const other = Array.isArray(value) ? [...value, value[0] ?? "x"] : others[typeof value];
  return (other ?? (value === null ? "x" : { ...value, mode: "x" })) as Value;
}

function isReloadable(options: Options, at: Path): boolean {
  try {
    return changesBetween(options, altered(options, at)).unsupported.length === 0;
  } catch {
    // An absent block was replaced by a string, and the comparison has looked inside it.
    return true;
  }
}

function optionsOf(text: string): Options {
  return loadOptionsFromText(text, "/server.conf", memoryPorts({})).options;
}

const reloadable = new Map<string, boolean>();
const varied = new Set<string>();
for (const { scene, values } of settings) {
  const steps = values.map((value) => scene.configs(value).map(optionsOf));
  for (const [index, first] of (steps[0] ?? []).entries()) {
    const all = steps.map((step) => step[index] ?? first);
    const leaves = all.map((options) => [...leavesOf(options)]);
    const byPath = leaves.map((some) => new Map(some.map(([, at, value]) => [at.join(), value])));
    for (const [step, options] of all.entries()) {
      for (const [name, at, value] of leaves[step] ?? []) {
        reloadable.getOrInsertComputed(name, () => isReloadable(options, at));
        // A block that appears or disappears does not count for the settings inside it.
        const isOptional = /needsProxy$|rateLimits$/.test(name);
        const differs = (other: Map<string, unknown>): boolean =>
          other.has(at.join())
            ? !sameValue(other.get(at.join()), value)
            : isOptional || [...other.keys()].some((path) => path.startsWith(`${at.join()},`));
        if (byPath.some(differs)) {
          varied.add(name);
        }
      }
    }
  }
}

test("every reloadable option of links, TLS and logins is compared with a restart", () => {
  const names = [...reloadable.keys()].filter((name) => reloadable.get(name));
  const isOmitted = (name: string): boolean => omitted.some(([paths]) => paths.test(name));
  expect(names.filter((name) => !varied.has(name) && !isOmitted(name))).toEqual([]);
  expect(omitted.filter(([paths]) => !names.some((name) => paths.test(name)))).toEqual([]);
});
