// Renders the Overview page: the health and the servers of the cluster, then this server's metrics
// and graphs. A user of an account sees the metrics of that account instead.

import type { ComponentChildren, JSX } from "preact";
import type { Accounts, ClusterStatus, Varz } from "../api/responses.ts";
import { type Polled, usePolled } from "../api/use-polled.ts";
import { Welcome } from "../jetstream/first-steps.tsx";
import { Health } from "../overview/health.tsx";
import { HistoryGraphs } from "../overview/history-graphs.tsx";
import { Servers } from "../overview/servers.tsx";
import { Topology } from "../overview/topology.tsx";
import { useOnlyAccount } from "../session/session.ts";
import { bytes, Count, count, ErrorText, Panel, rate } from "../ui/format.tsx";
import { linkTo } from "../ui/route.ts";

const accountMillis = 2000;

interface MetricProps {
  readonly name: string;
  readonly value: ComponentChildren;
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

function AccountMetrics(): JSX.Element {
  const { value, error } = usePolled<Accounts>("dashboard/accounts", accountMillis);
  const [account] = value?.accounts ?? [];
  return (
    <>
      <h2 class="section">Your account on this server</h2>
      <ErrorText text={error} />
      {account === undefined ? null : (
        <div class="metrics">
          <Metric name="Connections" value={count(account.conns)} href={linkTo("connections")} />
          <Metric name="Subscriptions" value={<Count value={account.num_subscriptions} />} />
          <Metric
            name="Messages in"
            value={<Count value={account.received.msgs} />}
            more={bytes(account.received.bytes)}
          />
          <Metric
            name="Messages out"
            value={<Count value={account.sent.msgs} />}
            more={bytes(account.sent.bytes)}
          />
        </div>
      )}
    </>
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
  const servers = status.value && status.error === "" ? <Servers status={status.value} /> : null;
  // Without configured accounts, the server does not narrow the view.
  if (useOnlyAccount() !== "" && status.value?.account !== "") {
    return (
      <>
        {config === undefined ? null : <Welcome />}
        <Health {...status} />
        {servers}
        <AccountMetrics />
      </>
    );
  }
  return (
    <>
      {config !== undefined && stored === 0 ? <Welcome /> : null}
      <div class="pair">
        <Health {...status} />
        <Topology name={varz.server_name} servers={status.value?.servers ?? []} />
      </div>
      {servers}
      <h2 class="section">This server</h2>
      <div class="metrics">
        <Metric
          name="Connections"
          value={count(varz.connections)}
          more={`${count(varz.total_connections)} since startup`}
          href={linkTo("connections")}
        />
        <Metric name="Subscriptions" value={<Count value={varz.subscriptions} />} />
        <Metric
          name="Messages in"
          value={<Count value={varz.in_msgs} />}
          more={bytes(varz.in_bytes)}
        />
        <Metric
          name="Messages out"
          value={<Count value={varz.out_msgs} />}
          more={bytes(varz.out_bytes)}
        />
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
