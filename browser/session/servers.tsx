// Lists all servers that respond in the system account. Only users of that account may request this.

import type { JSX } from "preact";
import { useEffect } from "preact/hooks";
import type { Varz } from "../parts/pages.ts";
import { bytes, count, duration, Name, Panel, Problem, rate, serverName } from "../parts/shown.tsx";
import { Table } from "../parts/table.tsx";
import { useAsked } from "../stored/asked.ts";
import { Act } from "./act.tsx";
import { type Answer, api, asUser, textOf } from "./session.ts";

interface VarzReply {
  readonly server: { readonly name: string; readonly id: string };
  readonly data?: Varz;
}

async function servers(): Promise<readonly Varz[]> {
  const body = { subject: "$SYS.REQ.SERVER.PING.VARZ", all: true };
  const { answers } = await asUser<{ answers: readonly Answer[] }>("request", body);
  return answers
    .flatMap(({ data }) => (JSON.parse(textOf(data)) as VarzReply).data ?? [])
    .sort((one, other) => (one.server_name < other.server_name ? -1 : 1));
}

const everyMillis = 15_000;

/** Whether any server runs clustered JetStream, in which case there is a meta leader. */
function hasStreamCluster(all: readonly Varz[]): boolean {
  return all.some(({ cluster, jetstream }) => cluster.name && jetstream.config !== undefined);
}

export function Servers(): JSX.Element {
  const { value, problem, again } = useAsked("servers", servers);
  useEffect(() => {
    const timer = window.setInterval(() => document.hidden || again(), everyMillis);
    return () => window.clearInterval(timer);
  }, []);
  return (
    <Panel title="All servers" note={value === null ? "" : count(value.length)}>
      <Problem text={problem} />
      <Table<Varz>
        label="Servers"
        rows={value ?? []}
        keyOf={(one) => one.server_id}
        empty={value === null ? "Loading…" : "No server responded."}
        columns={[
          { title: "Server", show: (one) => <Name text={serverName(one.server_name)} /> },
          { title: "Cluster", show: (one) => <Name text={one.cluster.name ?? ""} /> },
          { title: "Version", isExtra: true, show: (one) => one.version },
          { title: "Clients", isNumber: true, show: (one) => count(one.connections) },
          { title: "In", isNumber: true, show: (one) => count(one.in_msgs) },
          { title: "Out", isNumber: true, show: (one) => count(one.out_msgs) },
          { title: "Slow", isNumber: true, show: (one) => count(one.slow_consumers) },
          {
            title: "CPU",
            isNumber: true,
            isExtra: true,
            show: (one) => `${rate(one.cpu)} %`,
          },
          { title: "Memory", isNumber: true, isExtra: true, show: (one) => bytes(one.mem) },
          { title: "Uptime", isNumber: true, show: (one) => duration(one.uptime) },
        ]}
      />
      {hasStreamCluster(value ?? []) ? (
        <p class="buttons">
          <Act
            title="Move the meta leader"
            what="Transfers meta leadership to another server. Requests to create or update streams may be delayed briefly."
            act={() => api("META.LEADER.STEPDOWN")}
          />
        </p>
      ) : null}
    </Panel>
  );
}
