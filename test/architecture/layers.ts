// Lists the modules of src/ and their allowed imports. A module may import only modules listed
// before it. ARCHITECTURE.md shows the same table, and layers.test.ts enforces it.

export interface Layer {
  readonly name: string;
  readonly mayImport: readonly string[];
  readonly responsibility: string;
  /** Packages and runtime modules that this module may import. */
  readonly packages?: readonly string[];
}

const outside: readonly string[] = [
  "bun",
  "bun:ffi",
  "node:*",
  "@noble/ciphers/chacha.js",
  "@peculiar/asn1-schema",
  "@peculiar/asn1-x509",
  "asn1js",
  "aws4fetch",
  "hpke",
  "jose/errors",
  "jose/jwks/local",
  "jose/jws/compact/verify",
  "pkijs",
  "pprof-format",
  "tweetnacl",
];

/** Planned modules are listed too, so that their position is fixed in advance. */
export const layers: readonly Layer[] = [
  {
    name: "base",
    mayImport: [],
    responsibility: "branded types, units, errors and small containers",
    packages: ["damerau-levenshtein"],
  },
  {
    name: "ports",
    mayImport: ["base"],
    responsibility: "interfaces to the outside world, as types only",
  },
  {
    name: "formats",
    mayImport: ["base", "ports"],
    responsibility:
      "encodings that several modules share: JSON, times, addresses, nkeys, varints and S2",
    packages: ["ipaddr.js"],
  },
  {
    name: "wasm",
    mayImport: ["base", "formats"],
    responsibility: "the TypeScript interface to the WASM modules and their memory",
  },
  {
    name: "raft",
    mayImport: ["base", "formats"],
    responsibility: "the Raft algorithm as a pure state machine",
  },
  {
    name: "subjects",
    mayImport: ["base", "wasm"],
    responsibility: "subject validation, wildcards and transforms",
  },
  {
    name: "protocol",
    mayImport: ["base", "formats", "wasm"],
    responsibility: "the protocol outside the hot path: CONNECT, INFO, errors, headers",
  },
  {
    name: "client",
    mayImport: ["base", "ports", "formats", "protocol"],
    responsibility: "a small NATS client for dashboard sessions and commands",
  },
  {
    name: "migrate",
    mayImport: ["base", "ports", "formats", "subjects", "protocol", "client"],
    responsibility: "moves streams and consumers between running deployments, as a client of both",
  },
  {
    name: "backup",
    mayImport: ["base", "ports", "formats", "subjects", "protocol", "client"],
    responsibility: "saves an account's streams in a directory and restores them, as a client",
  },
  {
    name: "storage",
    mayImport: ["base", "ports", "formats", "wasm"],
    responsibility: "append-only, checksummed segment files",
  },
  {
    name: "replication",
    mayImport: ["base", "ports", "formats", "raft", "storage"],
    responsibility: "runs Raft groups against the journal and the peers",
  },
  {
    name: "config",
    mayImport: ["base", "ports", "formats", "subjects"],
    responsibility: "parses the configuration into Options and compares two of them",
  },
  {
    name: "definitions",
    mayImport: ["base", "ports", "formats", "client", "config"],
    responsibility:
      "reads and writes definitions files, and creates or updates their streams through the API",
  },
  {
    name: "accounts",
    mayImport: ["base", "ports", "subjects", "config"],
    responsibility: "permissions, limits, mappings, imports and exports",
  },
  {
    name: "auth",
    mayImport: ["base", "ports", "formats", "subjects", "protocol", "config", "accounts"],
    responsibility: "turns credentials into an Identity or a rejection",
  },
  {
    name: "broker",
    mayImport: [
      "base",
      "ports",
      "formats",
      "wasm",
      "subjects",
      "protocol",
      "config",
      "accounts",
      "auth",
    ],
    responsibility: "connections, sessions, routing and delivery",
  },
  {
    name: "tls",
    mayImport: ["base", "ports", "formats", "protocol", "config", "broker"],
    responsibility: "certificates and TLS settings",
  },
  {
    name: "system",
    mayImport: ["base", "ports", "formats", "subjects", "protocol", "config", "accounts", "broker"],
    responsibility: "the system account: events, requests and statistics",
  },
  {
    name: "websocket",
    mayImport: ["base", "ports", "formats", "protocol", "config", "broker", "tls"],
    responsibility: "presents a WebSocket as an ordinary socket",
  },
  {
    name: "links",
    mayImport: [
      "base",
      "ports",
      "formats",
      "wasm",
      "subjects",
      "protocol",
      "config",
      "accounts",
      "auth",
      "broker",
      "tls",
    ],
    responsibility: "routes, gateways and leaf nodes",
  },
  {
    name: "jetstream",
    mayImport: [
      "base",
      "ports",
      "formats",
      "subjects",
      "protocol",
      "storage",
      "replication",
      "config",
      "accounts",
      "broker",
    ],
    responsibility: "streams, consumers, their API and their clustering",
    packages: ["@msgpack/msgpack"],
  },
  {
    name: "resolver",
    mayImport: [
      "base",
      "ports",
      "formats",
      "protocol",
      "config",
      "accounts",
      "auth",
      "broker",
      "system",
      "jetstream",
    ],
    responsibility: "operator mode: fetches, stores and applies account JWTs",
  },
  {
    name: "mqtt",
    mayImport: [
      "base",
      "ports",
      "formats",
      "wasm",
      "subjects",
      "protocol",
      "config",
      "accounts",
      "auth",
      "broker",
    ],
    packages: ["@msgpack/msgpack"],
    responsibility: "MQTT clients, their sessions and retained messages",
  },
  {
    name: "monitor",
    mayImport: [
      "base",
      "ports",
      "formats",
      "wasm",
      "subjects",
      "replication",
      "config",
      "accounts",
      "auth",
      "broker",
      "system",
      "links",
      "jetstream",
      "mqtt",
    ],
    responsibility: "read-only HTTP monitoring endpoints and metrics",
  },
  {
    name: "dashboard",
    mayImport: [
      "base",
      "ports",
      "formats",
      "subjects",
      "protocol",
      "client",
      "broker",
      "jetstream",
      "mqtt",
      "system",
      "monitor",
    ],
    responsibility: "serves the dashboard and its login sessions",
  },
  {
    name: "http-gateway",
    mayImport: ["base", "ports", "formats", "subjects", "protocol", "client"],
    responsibility: "serves HTTP and SSE callers as ordinary clients",
    packages: ["hono/router/trie-router"],
  },
  {
    name: "server",
    mayImport: [
      "base",
      "ports",
      "formats",
      "wasm",
      "raft",
      "subjects",
      "protocol",
      "storage",
      "replication",
      "config",
      "definitions",
      "accounts",
      "auth",
      "broker",
      "tls",
      "system",
      "websocket",
      "links",
      "jetstream",
      "resolver",
      "mqtt",
      "monitor",
      "dashboard",
      "http-gateway",
    ],
    responsibility: "creates and connects the modules; start, reload and shutdown",
  },
  {
    name: "doctor",
    mayImport: ["base", "ports", "formats", "storage", "config", "jetstream", "monitor", "server"],
    responsibility: "diagnoses a store directory or a running server",
  },
  {
    name: "host",
    mayImport: ["base", "ports", "formats"],
    responsibility: "the ports on Bun; the only module that uses runtime APIs",
    packages: outside,
  },
  {
    name: "embedded",
    mayImport: ["base", "ports", "formats", "config", "definitions", "server", "host"],
    responsibility: "servers and local clusters inside a program",
  },
  {
    name: "cli",
    mayImport: [
      "base",
      "ports",
      "formats",
      "protocol",
      "client",
      "migrate",
      "backup",
      "config",
      "definitions",
      "auth",
      "monitor",
      "server",
      "doctor",
      "host",
      "embedded",
    ],
    responsibility: "arguments, signals and exit codes",
    packages: ["node:readline", "node:util"],
  },
  {
    name: "index.ts",
    mayImport: ["base", "embedded"],
    responsibility: "the embedding API",
  },
  {
    name: "node",
    mayImport: ["index.ts"],
    responsibility: "the command and midge/node, for users who have only Node.js",
    packages: ["node:*"],
  },
];

/** Files outside src/ that a module may import. */
export const outsideFiles: Readonly<Record<string, readonly string[]>> = {
  dashboard: ["frontend-bundle/dashboard.txt"],
  host: [
    "package.json",
    ...["checksum", "cipher", "compression", "fabric", "masking"].flatMap((name) => [
      `wasm/${name}.wasm`,
      `wasm/${name}.scalar.wasm`,
    ]),
  ],
  definitions: ["types/index.d.ts"],
  embedded: ["types/index.d.ts"],
  "index.ts": ["types/index.d.ts"],
  protocol: ["package.json"],
};

/**
 * The import order within a large module. A directory may import its module's top-level files and
 * the directories listed here. JetStream has a table of its own, jetstream-parts.ts.
 */
export const innerLayers: Readonly<Record<string, Readonly<Record<string, readonly string[]>>>> = {
  mqtt: {
    packet: [],
    message: ["packet"],
    store: ["packet", "message"],
    session: ["packet", "message", "store"],
  },
  links: {
    route: [],
    gateway: [],
    leafnode: [],
  },
};
