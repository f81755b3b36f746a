// Lists the servers of the cluster, including those that are down. A user of the system account
// also sees the servers beyond it, such as leaf nodes.

import type { ComponentChildren, JSX } from "preact";
import type { ClusterStatus, ServerRow, ServerStats, Varz } from "../api/responses.ts";
import { useFetched } from "../api/use-fetched.ts";
import { api, asUser, type Reply, textOf, useSession } from "../session/session.ts";
import { ActionButton } from "../ui/action-button.tsx";
import {
  ago,
  bytes,
  Count,
  count,
  dateTime,
  ErrorText,
  Name,
  Panel,
  rate,
  serverName,
} from "../ui/format.tsx";
import { type Column, Table } from "../ui/table.tsx";

const intervalMillis = 15_000;

async function systemServers(): Promise<readonly ServerRow[]> {
  const body = { subject: "$SYS.REQ.SERVER.PING.VARZ", all: true };
  const { answers } = await asUser<{ answers: readonly Reply[] }>("request", body);
  return answers
    .flatMap(({ data }) => (JSON.parse(textOf(data)) as { readonly data?: Varz }).data ?? [])
    .map((varz) => ({
      name: varz.server_name,
      cluster: varz.cluster.name ?? "",
      state: "up",
      last_seen: 0,
      stats: { ...varz, start: Date.parse(varz.start), is_meta_leader: false },
    }));
}

function State({ server }: { readonly server: ServerRow }): JSX.Element {
  const { state, last_seen: lastSeen, stats } = server;
  if (state === "up") {
    return (
      <>{stats === undefined ? "up, no report" : `up ${ago(stats.start).replace(" ago", "")}`}</>
    );
  }
  return (
    <em class="bad">
      {state}
      {lastSeen === 0 ? "" : ` since ${dateTime(lastSeen)}`}
    </em>
  );
}

function statsColumn(
  title: string,
  format: (stats: ServerStats) => ComponentChildren,
): Column<ServerRow> {
  return {
    title,
    isNumber: true,
    isOptional: title !== "Clients",
    render: ({ stats }) => (stats === undefined ? "–" : format(stats)),
  };
}

const columns: readonly Column<ServerRow>[] = [
  {
    title: "Server",
    render: ({ name, stats }) => (
      <>
        <Name text={serverName(name)} />
        {stats?.is_meta_leader === true ? <em> meta leader</em> : null}
      </>
    ),
  },
  { title: "State", render: (server) => <State server={server} /> },
  { title: "Cluster", isOptional: true, render: ({ cluster }) => <Name text={cluster} /> },
  statsColumn("Version", ({ version }) => version),
];

/** These cover all accounts. */
const totalColumns: readonly Column<ServerRow>[] = [
  statsColumn("Clients", ({ connections }) => count(connections)),
  statsColumn("In", (stats) => <Count value={stats.in_msgs} />),
  statsColumn("Out", (stats) => <Count value={stats.out_msgs} />),
  statsColumn("Stored", ({ stored }) => (stored === undefined ? "–" : bytes(stored))),
  statsColumn("CPU", ({ cpu }) => `${rate(cpu)} %`),
  statsColumn("Memory", ({ mem }) => bytes(mem)),
];

export function Servers({ status }: { readonly status: ClusterStatus }): JSX.Element {
  const isSystem = useSession()?.isSystem === true;
  const { value, error } = useFetched(
    `${isSystem}`,
    async () => (isSystem ? await systemServers() : []),
    intervalMillis,
  );
  const extra = new Map((value ?? []).map((server) => [server.name, server]));
  const listed = status.servers.map((server) =>
    server.state === "up" && server.stats === undefined
      ? (extra.get(server.name) ?? server)
      : server,
  );
  const others = [...extra.values()].filter(({ name }) => !listed.some((one) => one.name === name));
  const rows = [...listed, ...others.sort((one, other) => (one.name < other.name ? -1 : 1))];
  const hasOneCluster = new Set(rows.map(({ cluster }) => cluster)).size === 1;
  const up = rows.filter(({ state }) => state === "up").length;
  return (
    <Panel title="Servers" note={`${up} of ${rows.length} up`}>
      <ErrorText text={error} />
      <Table
        label="Servers"
        rows={rows}
        keyOf={({ name }) => name}
        columns={[
          ...columns.filter(({ title }) => title !== "Cluster" || !hasOneCluster),
          ...(status.account === "" ? totalColumns : []),
        ]}
      />
      {isSystem && rows.some(({ stats }) => stats?.stored !== undefined) && rows.length > 1 ? (
        <div class="buttons">
          <ActionButton
            title="Move the meta leader"
            description="Transfers meta leadership to another server. Requests to create or update streams may be delayed briefly."
            run={() => api("META.LEADER.STEPDOWN").then(() => "The meta leader has stepped down.")}
          />
        </div>
      ) : null}
    </Panel>
  );
}
