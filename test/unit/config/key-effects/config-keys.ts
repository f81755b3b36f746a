// Lists every key of the configuration schema, and finds out which fields of the options a key
// sets.

import { createAccount, createCurve, createUser } from "@nats-io/nkeys";
import { atOnce } from "../../../../src/base/gradual.ts";
import { configSchema, type Schema } from "../../../../src/config/report/schema.ts";
import { Diagnostics } from "../../../../src/config/sections/diagnostics.ts";
import { decodeTopLevel } from "../../../../src/config/sections/top-level.ts";
import { ConfigSources } from "../../../../src/config/syntax/include.ts";
import { parseText } from "../../../../src/config/syntax/parser.ts";
import { memoryPorts } from "../loading.ts";

const accountKey = "ADMHMDX2LEUJRZQHGVSVRWZEJ2CPNHYO6TB4ZCZ37LXAX5SYNEW252GF";
const userKey = "UDKTV7HZVYJFJN64LLMYQBUR6MTNNYCDC3LAZH4VHURW3GZLL3FULBXV";
const account = (inner: string): string => `accounts { A { ${inner} } }`;
const user = (inner: string): string => account(`users: [{ user: u, ${inner} }]`);
const issuer = (inner: string): string =>
  `oidc { issuer: "https://h", audience: n, rules: [{}], ${inner} }`;
const remote = (inner: string): string => `leafnodes { remotes: [{ url: "ws://h:1", ${inner} }] }`;

/**
 * For each table of keys: the path of one block that it reads, and a valid configuration with `@`
 * inside that block. A table that reads several blocks, such as `tls`, is listed once.
 */
export const blocks: Readonly<Record<string, string>> = {
  "": "@",
  rate_limit: "rate_limit { @ }",
  "rate_limit.per_user": "rate_limit { per_user { messages: 1, bytes: 1, @ } }",
  oidc: issuer("@"),
  "oidc.rules": issuer("rules: [{ @ }]"),
  "oidc.rules.buckets": issuer("rules: [{ buckets { b { @ } } }]"),
  "oidc.rules.limits": issuer("rules: [{ limits { @ } }]"),
  resolver: "resolver { type: full, dir: d, allow_delete: true, @ }",
  accounts: account("@"),
  "accounts.users": user("@"),
  "accounts.users.permissions": user("permissions { @ }"),
  "accounts.users.permissions.publish": user("permissions { publish { @ } }"),
  "accounts.users.permissions.subscribe": user("permissions { subscribe { @ } }"),
  "accounts.users.permissions.allow_responses": user("permissions { allow_responses { @ } }"),
  "accounts.exports": account("exports: [{ service: s, @ }]"),
  "accounts.imports": account("imports: [{ service { account: B, subject: s }, @ }]"),
  "accounts.imports.service": account("imports: [{ service { account: B, subject: s, @ } }]"),
  "accounts.mappings": account("mappings { s: [{ destination: d, weight: 50, @ }] }"),
  "accounts.limits": account("limits { @ }"),
  "accounts.msg_trace": account("msg_trace { dest: d, @ }"),
  "accounts.jetstream": account("jetstream { @ }"),
  authorization: "authorization { @ }",
  "authorization.auth_callout": `authorization { auth_callout { issuer: ${accountKey}, users: [u], @ } }`,
  tls: "cluster { tls { cert_file: c, key_file: k, @ } }",
  "tls.ocsp_peer": "tls { cert_file: c, key_file: k, verify: true, ocsp_peer { verify: true, @ } }",
  ocsp_cache: "ocsp_cache { @ }",
  "tls.certs": "tls { certs: [{ cert_file: c, key_file: k, @ }] }",
  cluster: "cluster { port: 1, @ }",
  "cluster.compression": "cluster { port: 1, compression { mode: s2_auto, @ } }",
  gateway: "gateway { port: 1, @ }",
  "gateway.gateways": "gateway { port: 1, gateways: [{ name: g, @ }] }",
  http_auth: "http_auth { user: u, password: p, @ }",
  jetstream: "jetstream { @ }",
  "jetstream.limits": "jetstream { limits { @ } }",
  "jetstream.limits.batch": "jetstream { limits { batch { @ } } }",
  "jetstream.required_guarantees":
    "jetstream { required_guarantees: [{ streams: S, guarantees: recent_reads, @ }] }",
  "jetstream.tiered_storage": 'jetstream { tiered_storage { url: "s3://b1", @ } }',
  leafnodes: "leafnodes { port: 1, @ }",
  "leafnodes.authorization": "leafnodes { port: 1, authorization { user: u, @ } }",
  "leafnodes.authorization.users":
    "leafnodes { port: 1, authorization { users: [{ user: u, @ }] } }",
  "leafnodes.remotes": remote("deny_exports: [], @"),
  "leafnodes.remotes.jetstream_cluster_migrate": remote("jetstream_cluster_migrate { @ }"),
  "leafnodes.remotes.proxy": remote('proxy { url: "http://p:1", username: u, password: p, @ }'),
  proxies: "proxies { @ }",
  "proxies.trusted": `proxies { trusted: [{ key: ${userKey}, @ }] }`,
  http_gateway: "http_gateway { @ }",
  mqtt: "mqtt { port: 1, @ }",
  websocket: "websocket { port: 1, @ }",
  "websocket.authorization": "websocket { port: 1, authorization { @ } }",
};

/** Values that are tried for every key. */
const samples: readonly string[] = [
  ...[
    "true",
    "false",
    "77",
    '"45s"',
    '"a.b"',
    "[a.b]",
    '{ a: "b" }',
    "{ a: true }",
    '"127.0.0.1:9"',
  ],
  ...[
    '["nats://h:9"]',
    '"nats://h:9"',
    '["7ms"]',
    "[STANDARD]",
    "[CurveP256]",
    '"1.3"',
    '"2.10.0"',
  ],
  ...["retry", "json", "aes", "no_extend", "stream", "owner", "s2_best", userKey],
  ...[
    createAccount().getPublicKey(),
    createCurve().getPublicKey(),
    createUser().getPublicKey(),
    new TextDecoder().decode(createUser().getSeed()),
  ],
  ...[
    "{ cert_file: c, key_file: k }",
    "{ user: x, password: y }",
    "[{ user: x }]",
    "{ publish: a }",
  ],
  ...['"udp://h:9"', `["${"0".repeat(64)}"]`, "[TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256]"],
];

const schema: Schema = configSchema();

/** The names of the key tables that read this value, or its items. */
function tablesOf({ $ref, anyOf = [], items, additionalProperties }: Schema): readonly string[] {
  const inner = [
    ...anyOf,
    ...(items ? [items] : []),
    ...(additionalProperties ? [additionalProperties] : []),
  ];
  return $ref === undefined ? inner.flatMap(tablesOf) : [$ref.replace("#/$defs/", "")];
}

export const allTables: readonly string[] = Object.keys(schema.$defs ?? {});

/**
 * The name of the table that reads the block at this path; "" for the top level or if there is
 * none.
 */
export function tableAt(path: string): string {
  let table = "";
  for (const key of path === "" ? [] : path.split(".")) {
    const { properties } = (table === "" ? schema : schema.$defs?.[table]) ?? {};
    table = tablesOf(properties?.[key] ?? {})[0] ?? "";
    if (table === "") {
      break;
    }
  }
  return table;
}

/** `include` belongs to the syntax, not to a block. */
export function keysIn(block: string): readonly string[] {
  const { properties = {} } = (block === "" ? schema : schema.$defs?.[tableAt(block)]) ?? {};
  return Object.keys(properties).filter((key) => key !== "include");
}

export interface Decoded {
  /** Every value of the decoded configuration, by its path. */
  readonly values: ReadonlyMap<string, string>;
  readonly diagnostics: Diagnostics;
}

export function decode(text: string): Decoded {
  const diagnostics = new Diagnostics();
  const sources = new ConfigSources(memoryPorts({}).disk, () => undefined);
  const draft = atOnce(
    decodeTopLevel(atOnce(parseText({ path: "c", text }, sources)), diagnostics),
  );
  const values = new Map<string, string>();
  const collect = (value: unknown, path: string): void => {
    if (typeof value !== "object" || value === null) {
      values.set(path, String(value));
      return;
    }
    for (const [name, inner] of Object.entries(value)) {
      // These only say where in the file something was written.
      if (!name.endsWith("Node") && name !== "location") {
        collect(inner, `${path}.${name}`);
      }
    }
  };
  collect(draft, "");
  return { values, diagnostics };
}

export interface KeyBehaviour {
  /** The names of the option fields that some valid value of the key changes. */
  readonly fields: readonly string[];
  /** Everything that the samples change. Equal for the spellings of one key. */
  readonly fingerprint: string;
  /** What the loader says about the samples. */
  readonly errors: readonly string[];
  readonly notes: readonly string[];
}

export function behaviourOf(block: string, key: string): KeyBehaviour {
  const around = blocks[block] ?? "";
  const before = decode(around.replace("@", "")).values;
  const results = samples.map((sample) => decode(around.replace("@", `${key}: ${sample}`)));
  const changes = results.map(({ values, diagnostics }) =>
    diagnostics.hasErrors ? [] : [...values].filter(([path, value]) => before.get(path) !== value),
  );
  const fields = changes
    .flat()
    .map(([path]) => path.split(".").findLast((name) => name.length > 1) ?? "");
  return {
    fields: [...new Set(fields)],
    fingerprint: JSON.stringify(changes),
    errors: results.flatMap(({ diagnostics }) => diagnostics.errors.map(({ reason }) => reason)),
    notes: results.flatMap(({ diagnostics }) => diagnostics.notes),
  };
}
