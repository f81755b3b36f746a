// Renders the Buckets page, which lists the key-value buckets and the object stores of the whole
// cluster under their own names.

import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import { pathOf } from "../api/http.ts";
import type { StreamRow, Streams } from "../api/responses.ts";
import { usePolled } from "../api/use-polled.ts";
import { FirstSteps } from "../jetstream/first-steps.tsx";
import { Leader, Replicas } from "../jetstream/replicas.tsx";
import { bucketKinds, CreateButtons, type StreamKind } from "../jetstream/stream-forms.tsx";
import { useOnlyAccount } from "../session/session.ts";
import { ago, bytes, count, ErrorText, Name, Panel } from "../ui/format.tsx";
import type { Route } from "../ui/route.ts";
import { type Column, emptyText, Pager, Table } from "../ui/table.tsx";
import { ListFilters, numberCell, StreamLink } from "./streams.tsx";

const limit = 50;

function columnsOf({ prefix }: StreamKind): readonly Column<StreamRow>[] {
  const revisions: Column<StreamRow> = {
    title: "Revisions",
    sort: "messages",
    isNumber: true,
    render: (row) => numberCell(row.messages),
  };
  return [
    { title: "Name", sort: "name", isAscending: true, render: (row) => <StreamLink row={row} /> },
    { title: "Account", isOptional: true, render: ({ account }) => <Name text={account} /> },
    { title: "Storage", isOptional: true, render: ({ storage }) => storage },
    { title: "Leader", isOptional: true, render: ({ cluster }) => <Leader cluster={cluster} /> },
    { title: "Replicas", isOptional: true, render: (row) => <Replicas cluster={row.cluster} /> },
    ...(prefix === "KV_" ? [revisions] : []),
    { title: "Size", sort: "bytes", isNumber: true, render: (row) => numberCell(row.bytes, bytes) },
    {
      title: "Last change",
      sort: "last",
      isNumber: true,
      render: ({ last }) => (last === undefined ? "–" : ago(last)),
    },
  ];
}

function List({ kind, route }: { readonly kind: StreamKind; readonly route: Route }): JSX.Element {
  const { prefix, noun } = kind;
  const [search, account] = [route.query.get("search") ?? "", route.query.get("account") ?? ""];
  const [offset, setOffset] = useState(0);
  const [sort, setSort] = useState("name");
  useEffect(() => setOffset(0), [search, account, sort]);
  const path = pathOf("dashboard/streams", { prefix, account, search, sort, offset, limit });
  const { value, error } = usePolled<Streams>(path, 3000);
  const title = prefix === "KV_" ? "Key-value buckets" : "Object stores";
  return (
    <Panel title={title} note={value === null ? "" : count(value.total)}>
      <ErrorText text={error} />
      {value?.total === 0 && search === "" && account === "" ? (
        <FirstSteps kind={kind} />
      ) : (
        <Table
          label={title}
          columns={columnsOf(kind)}
          rows={value?.streams ?? []}
          keyOf={(row) => `${row.account} ${row.name}`}
          sort={sort}
          onSort={setSort}
          empty={emptyText({ value, error }, `No matching ${noun}s.`, value?.total)}
        />
      )}
      <Pager offset={offset} limit={limit} total={value?.total} onMove={setOffset} />
    </Panel>
  );
}

export function Buckets({ route }: { readonly route: Route }): JSX.Element {
  const account = useOnlyAccount();
  return (
    <>
      <Panel title="Buckets">
        <ListFilters route={route}>
          {account === "" ? null : <CreateButtons account={account} kinds={bucketKinds} />}
        </ListFilters>
      </Panel>
      {bucketKinds.map((kind) => (
        <List key={kind.prefix} kind={kind} route={route} />
      ))}
    </>
  );
}
