// Renders the Health panel, which lists the server's problems with advice on each.

import type { JSX } from "preact";
import type { Healthz, Jsz, Varz } from "./pages.ts";
import { usePolled } from "./polled.ts";
import { count, Panel, serverName, share, visible } from "./shown.tsx";

interface Advice {
  /** "bad" means that something is not working; "warning" means that it may fail soon. */
  readonly level: "bad" | "warning";
  readonly what: string;
  readonly todo: string;
}

const nearlyFull = 0.85;
const dayMillis = 86_400_000;
const renewDays = 14;

const errorsToAdvice: readonly (readonly [RegExp, string])[] = [
  [
    /could not be recovered/,
    "The server log names the damaged file. Restore the stream from a backup or a replica; its files have not been modified.",
  ],
  [
    /write error|no space/i,
    "A disk write failed. Free disk space or replace the disk, then restart the server. Acknowledged messages are preserved.",
  ],
  [
    /still recovering/,
    "The server is recovering streams from disk and will accept clients when it has finished.",
  ],
  [
    /not accepting client/,
    "The server is starting or shutting down. If this persists, check the end of its log.",
  ],
  [
    /JetStream not enabled/,
    "JetStream stopped after an error. Find the cause in the log, fix it, then restart the server.",
  ],
  [
    /leader|quorum/i,
    "A quorum (more than half) of the replicas must be running. Start the servers that are down.",
  ],
];

function ofHealth(health: Healthz | null): readonly Advice[] {
  return (health?.errors ?? []).map(({ error }) => ({
    level: "bad",
    what: error,
    todo:
      errorsToAdvice.find(([pattern]) => pattern.test(error))?.[1] ??
      "See the server log for details.",
  }));
}

function ofCluster(jsz: Jsz | null): readonly Advice[] {
  const cluster = jsz?.meta_cluster;
  if (cluster === undefined) {
    return [];
  }
  const down = (cluster.replicas ?? []).filter(({ offline = false }) => offline);
  const advice: Advice[] = down.map(({ name }) => ({
    level: "warning",
    what: `${serverName(name)} is down`,
    todo: "Replicated streams continue without it. Restart it. If it is permanently lost, start a replacement with the same name, or remove it with nats server cluster peer-remove.",
  }));
  if (!cluster.leader) {
    advice.push({
      level: "bad",
      what: "JetStream has no meta leader",
      todo: "Streams cannot be created or updated until more than half of the JetStream servers are running and can reach each other.",
    });
  }
  return advice;
}

function ofLimits(varz: Varz): readonly Advice[] {
  const { config, stats } = varz.jetstream;
  const limits: readonly (readonly [string, number, number, string])[] = [
    [
      "connections",
      varz.connections,
      varz.max_connections,
      "Raise max_connections, or find out which clients open so many connections.",
    ],
    [
      "stream storage",
      stats?.storage ?? 0,
      config?.max_storage ?? 0,
      "Raise max_file_store, or give streams a max_age or max_bytes.",
    ],
    [
      "stream memory",
      stats?.memory ?? 0,
      config?.max_memory ?? 0,
      "Raise max_memory_store, or use file storage.",
    ],
  ];
  return limits
    .filter(([, used, max]) => max > 0 && used >= max * nearlyFull)
    .map(([name, used, max, todo]) => ({
      level: used >= max ? "bad" : "warning",
      what: `${share(used, max)} of the allowed ${name} are used`,
      todo,
    }));
}

function ofServer(varz: Varz): readonly Advice[] {
  const advice: Advice[] = [];
  if (varz.slow_consumers > 0) {
    advice.push({
      level: "warning",
      what: `${count(varz.slow_consumers)} slow consumers were disconnected since the server started`,
      todo: "Sort Connections by Pending to find the clients that cannot keep up with their messages. Spread the load with queue groups, or use a stream.",
    });
  }
  const expiry = Date.parse(varz.tls_cert_not_after ?? "");
  const days = Math.floor((expiry - Date.now()) / dayMillis);
  if (days < renewDays) {
    advice.push({
      level: days < 0 ? "bad" : "warning",
      what: days < 0 ? "The certificate has expired" : `The certificate expires in ${days} days`,
      todo: "Replace the file with a renewed certificate. The server loads it within a minute.",
    });
  }
  if (varz.auth_required !== true && !/^(127\.|localhost$|::1$)/.test(varz.host)) {
    advice.push({
      level: "warning",
      what: "This server does not require authentication",
      todo: "Add users under authorization or accounts, or listen on 127.0.0.1 only.",
    });
  }
  return advice;
}

export function Health({ varz }: { readonly varz: Varz }): JSX.Element {
  const { value } = usePolled<Healthz>("healthz?details=1", 5000);
  const isClustered = (varz.cluster.name ?? "") !== "" && varz.jetstream.config !== undefined;
  const jsz = usePolled<Jsz>(isClustered ? "jsz" : null, 15_000).value;
  const advice = [...ofHealth(value), ...ofCluster(jsz), ...ofLimits(varz), ...ofServer(varz)];
  return (
    <Panel title="Health">
      {advice.length === 0 ? (
        <p class="well">No problems found.</p>
      ) : (
        <ul class="advice">
          {advice.map(({ level, what, todo }) => (
            <li key={what} class={level}>
              <strong>{visible(what)}</strong>
              <span>{todo}</span>
            </li>
          ))}
        </ul>
      )}
    </Panel>
  );
}
