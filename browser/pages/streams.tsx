// Renders the Streams page, which lists this server's streams. The server sorts them.

import type { JSX } from "preact";
import type { Cluster, StreamRow, Streams as StreamsPage } from "../parts/pages.ts";
import { usePolled } from "../parts/polled.ts";
import { linkTo, type Place, settle } from "../parts/route.ts";
import { pathOf } from "../parts/server.ts";
import { ago, bytes, count, Name, Panel, Problem, serverName, visible } from "../parts/shown.tsx";
import { type Column, Pager, Table } from "../parts/table.tsx";

const limit = 50;
const subjectsShown = 3;

/** Shows the leader, and any replicas that are down or lagging. */
export function Replicas({ cluster }: { readonly cluster: Cluster | undefined }): JSX.Element {
  const others = cluster?.replicas ?? [];
  const behind = others.filter(({ current, offline = false }) => offline || !current);
  return (
    <>
      <Name text={serverName(cluster?.leader || "no leader")} />
      {others.length === 0 ? null : ` +${others.length}`}
      {behind.map(({ name, offline = false, lag = 0 }) => (
        <em key={name} class="bad">
          {` ${visible(serverName(name))} ${offline ? "is down" : `is ${count(lag)} behind`}`}
        </em>
      ))}
    </>
  );
}

const unknown = "–";

const columns: readonly Column<StreamRow>[] = [
  {
    title: "Stream",
    sort: "name",
    show: ({ account, name, offline }) => (
      <>
        <a href={linkTo("stream", account, name)}>
          <Name text={name} />
        </a>
        {offline === "" ? null : <em class="bad"> {visible(offline)}</em>}
      </>
    ),
  },
  { title: "Account", isExtra: true, show: ({ account }) => <Name text={account} /> },
  {
    title: "Subjects",
    isExtra: true,
    show: ({ subjects }) => {
      const more = subjects.length - subjectsShown;
      return (
        <>
          <Name text={subjects.slice(0, subjectsShown).join(", ")} />
          {more > 0 ? ` and ${more} more` : ""}
        </>
      );
    },
  },
  { title: "Messages", sort: "messages", isNumber: true, show: ({ messages }) => count(messages) },
  { title: "Size", sort: "bytes", isNumber: true, show: (one) => bytes(one.bytes) },
  {
    title: "Consumers",
    sort: "consumers",
    isNumber: true,
    show: ({ consumers }) => count(consumers),
  },
  {
    title: "Lag",
    isNumber: true,
    show: ({ pending }) => (pending === undefined ? unknown : count(pending)),
  },
  {
    title: "Unacked",
    isNumber: true,
    isExtra: true,
    show: ({ unacknowledged }) => (unacknowledged === undefined ? unknown : count(unacknowledged)),
  },
  {
    title: "Redelivered",
    isNumber: true,
    isExtra: true,
    show: ({ redelivered }) => (redelivered === undefined ? unknown : count(redelivered)),
  },
  { title: "Leader", isExtra: true, show: ({ cluster }) => <Replicas cluster={cluster} /> },
  { title: "Last message", sort: "last", isNumber: true, show: ({ last }) => ago(last) },
];

/** Omits the Leader column if no listed stream is replicated. */
function columnsFor(rows: readonly StreamRow[]): readonly Column<StreamRow>[] {
  const hasOthers = rows.some(({ cluster }) => cluster.replicas !== undefined);
  return hasOthers ? columns : columns.filter(({ title }) => title !== "Leader");
}

export function Streams({ place }: { readonly place: Place }): JSX.Element {
  const text = (name: string, otherwise = ""): string => place.query.get(name) ?? otherwise;
  const sort = text("sort", "name");
  const offset = Number(text("offset", "0")) || 0;
  const query = { account: text("account"), search: text("search"), sort, offset, limit };
  const { value, error } = usePolled<StreamsPage>(pathOf("dashboard/streams", query), 3000);
  return (
    <Panel title="Streams" note={value === null ? "" : `${count(value.total)} on this server`}>
      <div class="filters">
        {["search", "account"].map((name) => (
          <label key={name}>
            {name === "search" ? "Name contains" : "Account"}
            <input
              type="search"
              value={text(name)}
              onInput={(event) =>
                settle(place, { [name]: event.currentTarget.value.trim(), offset: 0 })
              }
            />
          </label>
        ))}
      </div>
      <Problem text={error} />
      <Table
        label="Streams"
        columns={columnsFor(value?.streams ?? [])}
        rows={value?.streams ?? []}
        keyOf={({ account, name }) => `${account} ${name}`}
        sort={sort}
        onSort={(next) => settle(place, { sort: next, offset: 0 })}
        empty={value === null ? "Loading…" : "No matching streams."}
      />
      <Pager
        offset={offset}
        limit={limit}
        total={value?.total ?? 0}
        onMove={(next) => settle(place, { offset: next })}
      />
    </Panel>
  );
}
