// Renders the Overview page: the health and the servers of the cluster, then this server's metrics
// and graphs.

import type { JSX } from "preact";
import type { ClusterStatus, Varz } from "../api/responses.ts";
import type { Polled } from "../api/use-polled.ts";
import { Welcome } from "../jetstream/first-steps.tsx";
import { Health } from "../overview/health.tsx";
import { HistoryGraphs } from "../overview/history-graphs.tsx";
import { Servers } from "../overview/servers.tsx";
import { Topology } from "../overview/topology.tsx";
import { bytes, count, Panel, rate } from "../ui/format.tsx";
import { linkTo } from "../ui/route.ts";

interface MetricProps {
  readonly name: string;
  readonly value: string;
  readonly more?: string;
  readonly href?: string;
}

function Metric({ name, value, more = "", href }: MetricProps): JSX.Element {
  const content = (
    <>
      <span>{name}</span>
      <b>{value}</b>
      <small>{more}</small>
    </>
  );
  return href === undefined ? (
    <div class="metric">{content}</div>
  ) : (
    <a class="metric" href={href}>
      {content}
    </a>
  );
}

export function Overview({
  varz,
  status,
}: {
  readonly varz: Varz;
  readonly status: Polled<ClusterStatus>;
}): JSX.Element {
  const { config, stats } = varz.jetstream;
  const stored = (stats?.storage ?? 0) + (stats?.memory ?? 0);
  const capacity = (config?.max_storage ?? 0) + (config?.max_memory ?? 0);
  return (
    <>
      {config !== undefined && stored === 0 ? <Welcome /> : null}
      <div class="pair">
        <Health {...status} />
        <Topology name={varz.server_name} servers={status.value?.servers ?? []} />
      </div>
      {status.value === null || status.error !== "" ? null : <Servers status={status.value} />}
      <h2 class="section">This server</h2>
      <div class="metrics">
        <Metric
          name="Connections"
          value={count(varz.connections)}
          more={`${count(varz.total_connections)} since startup`}
          href={linkTo("connections")}
        />
        <Metric name="Subscriptions" value={count(varz.subscriptions)} />
        <Metric name="Messages in" value={count(varz.in_msgs)} more={bytes(varz.in_bytes)} />
        <Metric name="Messages out" value={count(varz.out_msgs)} more={bytes(varz.out_bytes)} />
        {config === undefined ? (
          <Metric name="Streams" value="off" more="start with -js" />
        ) : (
          <Metric
            name="Stored"
            value={bytes(stored)}
            more={`of ${bytes(capacity)}`}
            href={linkTo("streams")}
          />
        )}
        <Metric name="Memory" value={bytes(varz.mem)} more={`${rate(varz.cpu)} % CPU`} />
      </div>
      <Panel title="Last hour">
        <HistoryGraphs />
      </Panel>
    </>
  );
}
