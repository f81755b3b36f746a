// Probes of the JetStream keys of the server and of accounts, on simulated servers.

import { ip } from "../../../simulation/cluster/configured-servers.ts";
import {
  all,
  connect,
  logAfter,
  type Observe,
  type Probe,
  pub,
  type Step,
  start,
  talk,
} from "./probe.ts";

const server = (inner: string): string => `jetstream { store_dir: /data, ${inner} }\n`;
const account = (inner: string): string =>
  `${server("")}no_auth_user: a\naccounts { A { users: [{ user: a, password: a }], jetstream { ${inner} } } }`;
const clustered = (inner: string): string => `${server(inner)}cluster { name: c, port: 6222 }\n`;
const member = (index: number, more = ""): Observe =>
  start(
    index,
    `${server("")}cluster { name: c, port: 6222, routes: ["nats://${ip(0)}:6222"] }\n${more}`,
    1000,
  );

/** Sends the steps as a client that subscribes to `r`, after JetStream has started. */
function client(...steps: readonly Step[]): Observe {
  return all(logAfter(500), talk(`${connect()}SUB r 1\r\n`, ...steps, 300));
}

function stream(name: string, config: object = {}): string {
  return pub(`$JS.API.STREAM.CREATE.${name}`, { name, ...config }, "r");
}

function consumer(name: string, config: object = {}): string {
  const request = {
    stream_name: "S",
    config: { durable_name: name, ack_policy: "explicit", ...config },
  };
  return pub(`$JS.API.CONSUMER.CREATE.S.${name}`, request, "r");
}

function batched(subject: string, id: string, sequence: number, more = ""): string {
  const headers = `NATS/1.0\r\nNats-Batch-Id: ${id}\r\nNats-Batch-Sequence: ${sequence}\r\n${more}\r\n`;
  return `HPUB ${subject} r ${headers.length} ${headers.length}\r\n${headers}\r\n`;
}

const atomic = (name: string): string => stream(name, { allow_atomic: true });
const commit = "Nats-Batch-Commit: 1\r\n";
const info = pub("$JS.API.INFO", "", "r");
const error = /"error"/;

const files: Observe = async (servers) => {
  await client(stream("S"), 200, pub("S", "PLAINTEXT", "r"))(servers);
  const stored = [...servers.simulation.machine(ip(0)).disk.files()];
  return stored
    .map(([path, bytes]) => `${path} ${Buffer.from(bytes).includes("PLAINTEXT")}`)
    .join();
};

/**
 * Whether a message that was acknowledged just before a power failure is still there, in five
 * tries.
 */
const survivesPowerLoss: Observe = async (servers) => {
  await client(stream("S"))(servers);
  for (let round = 0; round < 5; round++) {
    await talk(connect(), pub("S", "x").repeat(2))(servers);
    servers.losePower(0);
    servers.start(0);
    await servers.run(500);
  }
  return client(pub("$JS.API.STREAM.INFO.S", "", "r"))(servers);
};

/**
 * Whether the first publish to each of many streams is acknowledged within the time of a few syncs.
 * Later ones would share a sync.
 */
const acknowledgedAtOnce: Observe = async (servers) => {
  const names = Array.from({ length: 100 }, (_, index) => `S${index}`);
  const publishes = names.map((name) => pub(name, "x", "r")).join("");
  await client(names.map((name) => stream(name)).join(""), 3000)(servers);
  const replies = await talk(`${connect()}SUB r 1\r\n`, publishes)(servers);
  return replies.match(/"seq":1/g)?.length === names.length ? "all" : "some";
};

/** The server's turn counts as spent, so that API requests are queued. */
function flooded(request: string): Observe {
  return all((servers) => {
    const { clock } = servers.at(0).host;
    const now = clock.monotonicMillis.bind(clock);
    let spent = 0;
    clock.monotonicMillis = () => now() + ++spent;
    return client(request.repeat(100))(servers);
  }, logAfter(0));
}

export const jetStreamProbes: readonly Probe<Observe>[] = [
  {
    keys: "store_dir",
    config: "jetstream: enabled\n«store_dir: /chosen»",
    observe: files,
    effect: /\/chosen\//,
  },
  {
    keys: "feature_flags",
    config: `${server("")}«feature_flags { js_ack_fc_v2: true }»`,
    observe: client(
      stream("S"),
      200,
      pub("S"),
      consumer("c"),
      200,
      pub("$JS.API.CONSUMER.MSG.NEXT.S.c", "1", "r"),
    ),
    effect: /\$JS\.ACK\._\./,
  },
  {
    keys: "default_js_domain",
    config: `«default_js_domain { "$G": hub }»\nleafnodes { remotes: [{ url: "nats://${ip(1)}:7422" }] }`,
    observe: all(start(1, `${server("domain: hub")}leafnodes { port: 7422 }`, 1500), client(info)),
    effect: /"domain":"hub"/,
  },
  {
    keys: "jetstream: store_dir",
    config: "jetstream { «store_dir: /chosen» }",
    observe: files,
    effect: /\/chosen\//,
  },
  {
    keys: "jetstream: enabled",
    config: server("«enabled: false»"),
    observe: talk(),
    effect: /^INFO (?!.*"jetstream":true)/,
  },
  {
    keys: "jetstream: domain",
    config: server("«domain: d»"),
    observe: client(pub("$JS.d.API.INFO", "", "r")),
    effect: /account_info_response/,
  },
  {
    keys: "jetstream: strict",
    config: server("«strict: false»"),
    observe: client(stream("S", { unknown: 1 })),
    effect: /did_create/,
  },
  {
    keys: "jetstream: key",
    config: server("«key: secret»"),
    observe: files,
    effect: /^(?!.*true)/,
  },
  {
    keys: "jetstream: sync_interval",
    config: server('«sync_interval: "1h"»'),
    observe: survivesPowerLoss,
    effect: /"messages":\d,/,
  },
  {
    keys: "jetstream: max_memory_store",
    config: server("«max_memory_store: 1000»"),
    observe: client(stream("S", { storage: "memory", max_bytes: 2000 })),
    effect: /insufficient memory/,
  },
  {
    keys: "jetstream: max_file_store",
    config: server("«max_file_store: 1000»"),
    observe: client(stream("S", { max_bytes: 2000 })),
    effect: /insufficient storage/,
  },
  {
    keys: "jetstream: max_buffered_msgs",
    config: server("«max_buffered_msgs: 2»"),
    observe: client(stream("S"), 200, pub("S", "x", "r").repeat(20)),
    effect: /429/,
  },
  {
    keys: "jetstream: max_buffered_size",
    config: server("«max_buffered_size: 100»"),
    observe: client(stream("S"), 200, pub("S", "x".repeat(100), "r").repeat(20)),
    effect: /429/,
  },
  {
    keys: "jetstream: max_concurrent_io",
    config: server("«max_concurrent_io: 4»"),
    observe: acknowledgedAtOnce,
    effect: /some/,
  },
  {
    keys: "jetstream: request_queue_limit",
    config: server("«request_queue_limit: 5»"),
    observe: flooded(pub("$JS.API.STREAM.DELETE.S", "", "r")),
    effect: /API queue limit reached/,
  },
  {
    keys: "jetstream: info_queue_limit",
    config: server("«info_queue_limit: 5»"),
    observe: flooded(info),
    effect: /API info queue limit reached/,
  },
  {
    keys: "jetstream: unique_tag",
    config: `server_tags: ["az:1"]\n${clustered('«unique_tag: "az:"»')}`,
    observe: all(member(1, 'server_tags: ["az:1"]'), client(stream("S", { num_replicas: 2 }), 500)),
    effect: /no suitable peers/,
  },
  {
    keys: "jetstream.limits: max_ha_assets",
    config: clustered("limits { «max_ha_assets: 1» }"),
    observe: all(
      member(1),
      client(...["S", "T", "U"].flatMap((name) => [stream(name, { num_replicas: 2 }), 500])),
    ),
    effect: error,
  },
  {
    keys: "jetstream.limits: max_ack_pending",
    config: server("limits { «max_ack_pending: 5» }"),
    observe: client(stream("S"), 200, consumer("c", { max_ack_pending: 6 })),
    effect: error,
  },
  {
    keys: "jetstream.limits: max_request_batch",
    config: server("limits { «max_request_batch: 5» }"),
    observe: client(stream("S"), 200, consumer("c", { max_batch: 6 })),
    effect: error,
  },
  {
    keys: "jetstream.limits: default_max_consumers",
    config: server("limits { «default_max_consumers: 1» }"),
    observe: client(stream("S"), 200, consumer("c"), consumer("d")),
    effect: /maximum consumers/,
  },
  {
    keys: "jetstream.limits: duplicate_window",
    config: server('limits { «duplicate_window: "5s"» }'),
    observe: client(stream("S")),
    effect: /"duplicate_window":5000000000\b/,
  },
  {
    keys: "jetstream.limits.batch: max_inflight_per_stream",
    config: server("limits { batch { «max_inflight_per_stream: 1» } }"),
    observe: client(atomic("S"), 200, batched("S", "a", 1), batched("S", "b", 1)),
    effect: error,
  },
  {
    keys: "jetstream.limits.batch: max_inflight_total",
    config: server("limits { batch { «max_inflight_total: 1» } }"),
    observe: client(atomic("S"), atomic("T"), 200, batched("S", "a", 1), batched("T", "b", 1)),
    effect: error,
  },
  {
    keys: "jetstream.limits.batch: max_msgs",
    config: server("limits { batch { «max_msgs: 1» } }"),
    observe: client(atomic("S"), 200, batched("S", "a", 1), batched("S", "a", 2, commit)),
    effect: error,
  },
  {
    keys: "jetstream.limits.batch: timeout",
    config: server('limits { batch { «timeout: "1s"» } }'),
    observe: client(atomic("S"), 200, batched("S", "a", 1), 3000, batched("S", "a", 2, commit)),
    effect: error,
  },
  {
    keys: "accounts.jetstream: max_memory",
    config: account("«max_memory: 1000»"),
    observe: client(stream("S", { storage: "memory", max_bytes: 2000 })),
    effect: /insufficient memory/,
  },
  {
    keys: "accounts.jetstream: max_store",
    config: account("«max_store: 1000»"),
    observe: client(stream("S", { max_bytes: 2000 })),
    effect: /insufficient storage/,
  },
  {
    keys: "accounts.jetstream: max_streams",
    config: account("«max_streams: 1»"),
    observe: client(stream("S"), stream("T")),
    effect: /maximum number of streams/,
  },
  {
    keys: "accounts.jetstream: max_consumers",
    config: account("«max_consumers: 1»"),
    observe: client(stream("S"), 200, consumer("c"), consumer("d")),
    effect: /maximum consumers/,
  },
  {
    keys: "accounts.jetstream: memory_max_stream_bytes",
    config: account("«memory_max_stream_bytes: 1000»"),
    observe: client(stream("S", { storage: "memory", max_bytes: 2000 })),
    effect: error,
  },
  {
    keys: "accounts.jetstream: store_max_stream_bytes",
    config: account("«store_max_stream_bytes: 1000»"),
    observe: client(stream("S", { max_bytes: 2000 })),
    effect: error,
  },
  {
    keys: "accounts.jetstream: max_ack_pending",
    config: account("«max_ack_pending: 5»"),
    observe: client(stream("S"), 200, consumer("c", { max_ack_pending: 6 })),
    effect: error,
  },
  {
    keys: "accounts.jetstream: max_bytes_required",
    config: account("«max_bytes_required: true»"),
    observe: client(stream("S")),
    effect: /max bytes/,
  },
];
