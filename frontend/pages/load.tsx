// Renders the Load page: how busy each server's event loop is, and which kinds of work, accounts,
// connections and streams cause that.

import type { JSX } from "preact";
import { useEffect, useMemo, useState } from "preact/hooks";
import { usePolled } from "../api/use-polled.ts";
import { useSession } from "../session/session.ts";
import { ErrorText, Name, Panel, serverName } from "../ui/format.tsx";
import { Graph } from "../ui/graph.tsx";
import { linkTo, type Route, setQuery } from "../ui/route.ts";
import { type Column, emptyText, Table } from "../ui/table.tsx";

interface Entry {
  readonly name: string;
  readonly share: number;
  readonly remainder?: boolean;
  readonly name_tag?: string;
  readonly account?: string;
  readonly kind?: string;
  readonly cid?: number;
  readonly user?: string;
  readonly address?: string;
  readonly server?: string;
}

interface ServerLoad {
  readonly server_name: string;
  readonly window_seconds: number;
  readonly account?: string;
  readonly busy: number;
  readonly kinds: readonly Entry[];
  readonly accounts: readonly Entry[];
  readonly connections: readonly Entry[];
  readonly streams: readonly Entry[];
}

interface ClusterLoad {
  readonly servers: readonly ServerLoad[];
  readonly missing: readonly { readonly server: string; readonly reason: string }[];
}

interface Sample {
  readonly seconds: number;
  /** By server: the busy share, and that of its busiest account. */
  readonly shares: ReadonlyMap<string, readonly [number, number]>;
}

const intervalMillis = 2000;
const maxSamples = 1800;

function percent(share: number): string {
  return `${(share * 100).toFixed(1)} %`;
}

const shareColumn: Column<Entry> = {
  title: "Share",
  isNumber: true,
  render: ({ share }) => (
    <>
      {percent(share)} <meter value={share} aria-hidden="true" />
    </>
  ),
};

const accountColumn: Column<Entry> = {
  title: "Account",
  render: ({ account = "" }) => <Name text={account} />,
};

function nameColumn(title: string, linkOf?: (entry: Entry) => string): Column<Entry> {
  return {
    title,
    render: (entry) => {
      const name = <Name text={entry.name_tag ?? (entry.name || "–")} />;
      if (entry.remainder) {
        return <span class="quiet">{entry.name}</span>;
      }
      return linkOf === undefined ? name : <a href={linkOf(entry)}>{name}</a>;
    },
  };
}

const tables: readonly (readonly [
  title: string,
  list: "kinds" | "accounts" | "connections" | "streams",
  columns: readonly Column<Entry>[],
])[] = [
  ["Kinds of work", "kinds", [nameColumn("Kind")]],
  [
    "Accounts",
    "accounts",
    [nameColumn("Account", ({ name }) => `#/connections?acc=${encodeURIComponent(name)}`)],
  ],
  [
    "Connections",
    "connections",
    [
      nameColumn("Name"),
      { title: "Type", isOptional: true, render: ({ kind = "" }) => <Name text={kind} /> },
      {
        title: "ID",
        render: ({ cid = "", server }) => (
          <Name text={server === undefined ? `${cid}` : `${cid} on ${serverName(server)}`} />
        ),
      },
      { title: "User", isOptional: true, render: ({ user = "" }) => <Name text={user} /> },
      { ...accountColumn, isOptional: true },
      { title: "Address", isOptional: true, render: ({ address = "" }) => <Name text={address} /> },
    ],
  ],
  [
    "Streams",
    "streams",
    [
      nameColumn("Stream", ({ account = "", name }) => linkTo("stream", account, name)),
      accountColumn,
    ],
  ],
];

/** Collects the responses since the page was opened, or since the user changed. */
function useSamples(load: ClusterLoad | null): readonly Sample[] {
  const session = useSession();
  const [samples, setSamples] = useState<readonly Sample[]>([]);
  useEffect(() => setSamples([]), [session]);
  useEffect(() => {
    if (load !== null) {
      const shares = new Map(
        load.servers.map(({ server_name, busy, accounts }) => {
          const largest = accounts.find(({ remainder }) => !remainder)?.share ?? 0;
          return [server_name, [busy, largest]] as const;
        }),
      );
      setSamples((old) => [...old.slice(-maxSamples), { seconds: Date.now() / 1000, shares }]);
    }
  }, [load]);
  return samples;
}

function LoadGraph({
  server,
  samples,
}: {
  readonly server: string;
  readonly samples: readonly Sample[];
}): JSX.Element {
  const times = useMemo(() => samples.map(({ seconds }) => seconds), [samples, server]);
  const valuesAt = (index: number): readonly (number | null)[] =>
    samples.map(({ shares }) => shares.get(server)?.[index] ?? null);
  return (
    <Graph
      title="Event loop"
      times={times}
      render={percent}
      lines={[
        { label: "busy", values: valuesAt(0) },
        { label: "busiest account", values: valuesAt(1) },
      ]}
    />
  );
}

export function Load({ route }: { readonly route: Route }): JSX.Element {
  const { value, error } = usePolled<ClusterLoad>("dashboard/load", intervalMillis);
  const samples = useSamples(value);
  const servers = value?.servers ?? [];
  const wanted = route.query.get("server") ?? servers[0]?.server_name;
  const shown = servers.find(({ server_name }) => server_name === wanted);
  const scope = shown?.account === undefined ? "" : ` with account ${shown.account}`;
  const note =
    shown && `busy${scope} for ${percent(shown.busy)} of the last ${shown.window_seconds} seconds`;
  return (
    <>
      <Panel title="Load" note={note ?? ""}>
        {servers.length > 1 || (value !== null && shown === undefined) ? (
          <div class="filters">
            <label>
              Server
              <select
                value={wanted}
                onChange={(event) => setQuery(route, { server: event.currentTarget.value })}
              >
                {servers.map(({ server_name, busy }) => (
                  <option key={server_name} value={server_name}>
                    {serverName(server_name)}: {percent(busy)}
                  </option>
                ))}
              </select>
            </label>
          </div>
        ) : null}
        <ErrorText text={error} />
        {value?.missing.map(({ server, reason }) => (
          <p key={server} class="warning">
            <Name text={serverName(server)} /> sent no report, because {reason}.
          </p>
        ))}
        <LoadGraph server={wanted ?? ""} samples={samples} />
      </Panel>
      {tables.map(([title, list, columns]) => (
        <Panel key={list} title={title}>
          <Table<Entry>
            label={title}
            rows={shown?.[list] ?? []}
            keyOf={(entry) => JSON.stringify({ ...entry, share: 0 })}
            columns={[...columns, shareColumn]}
            empty={emptyText({ value, error }, shown ? "No load." : "This server sent no report.")}
          />
        </Panel>
      ))}
    </>
  );
}
