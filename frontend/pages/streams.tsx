// Renders the Streams page, which lists the streams of the whole cluster. The server sorts them.

import type { ComponentChildren, JSX } from "preact";
import { pathOf } from "../api/http.ts";
import type { StreamRow, Streams as StreamsPage } from "../api/responses.ts";
import { usePolled } from "../api/use-polled.ts";
import { DefinitionButton } from "../jetstream/definition.tsx";
import { FirstSteps } from "../jetstream/first-steps.tsx";
import { Leader, Replicas } from "../jetstream/replicas.tsx";
import { CreateButtons, kindOf, ownName, plainStream } from "../jetstream/stream-forms.tsx";
import { useOnlyAccount } from "../session/session.ts";
import {
  ago,
  bytes,
  Count,
  count,
  ErrorText,
  Name,
  Panel,
  subjectList,
  visible,
} from "../ui/format.tsx";
import { linkTo, type Route, setQuery } from "../ui/route.ts";
import { SearchField } from "../ui/search-field.tsx";
import { type Column, emptyText, Pager, Table } from "../ui/table.tsx";

const limit = 50;
const maxSubjects = 3;

export function numberCell(
  value: number | undefined,
  format: (value: number) => ComponentChildren = (known) => <Count value={known} />,
): ComponentChildren {
  return value === undefined ? "–" : format(value);
}

export function StreamLink({ row }: { readonly row: StreamRow }): JSX.Element {
  const { account, name, offline } = row;
  return (
    <>
      <a href={linkTo("stream", account, name)}>
        <Name text={ownName(name)} />
      </a>
      {offline === "" ? null : <em class="bad"> {visible(offline)}</em>}
    </>
  );
}

const columns: readonly Column<StreamRow>[] = [
  {
    title: "Stream",
    sort: "name",
    isAscending: true,
    render: (row) => (
      <>
        <StreamLink row={row} />
        {kindOf(row.name) === plainStream ? null : <em> {kindOf(row.name).noun}</em>}
      </>
    ),
  },
  { title: "Account", isOptional: true, render: ({ account }) => <Name text={account} /> },
  {
    title: "Subjects",
    isOptional: true,
    render: ({ subjects }) => {
      const more = subjects.length - maxSubjects;
      return (
        <>
          <Name text={subjectList(subjects.slice(0, maxSubjects))} />
          {more > 0 ? ` and ${more} more` : ""}
        </>
      );
    },
  },
  {
    title: "Messages",
    sort: "messages",
    isNumber: true,
    render: (row) => numberCell(row.messages),
  },
  {
    title: "Size",
    sort: "bytes",
    isNumber: true,
    isOptional: true,
    render: (row) => numberCell(row.bytes, bytes),
  },
  {
    title: "Consumers",
    sort: "consumers",
    isNumber: true,
    isOptional: true,
    render: (row) => numberCell(row.consumers),
  },
  { title: "Lag", isNumber: true, render: (row) => numberCell(row.pending) },
  {
    title: "Unacked",
    isNumber: true,
    isOptional: true,
    render: (row) => numberCell(row.unacknowledged),
  },
  {
    title: "Redelivered",
    isNumber: true,
    isOptional: true,
    render: (row) => numberCell(row.redelivered),
  },
  { title: "Leader", render: ({ cluster }) => <Leader cluster={cluster} /> },
  { title: "Replicas", isOptional: true, render: ({ cluster }) => <Replicas cluster={cluster} /> },
  {
    title: "Last message",
    sort: "last",
    isNumber: true,
    isOptional: true,
    render: ({ last }) => (last === undefined ? "–" : ago(last)),
  },
];

/** Renders the inputs that filter a list of streams by name and account, and then the children. */
export function ListFilters({
  route,
  children,
}: {
  readonly route: Route;
  readonly children: ComponentChildren;
}): JSX.Element {
  const onlyAccount = useOnlyAccount();
  return (
    <div class="filters">
      {(onlyAccount === "" ? ["search", "account"] : ["search"]).map((name) => (
        <SearchField
          key={name}
          label={name === "search" ? "Name contains" : "Account"}
          value={route.query.get(name) ?? ""}
          onSearch={(text) => setQuery(route, { [name]: text, offset: 0 })}
        />
      ))}
      {children}
    </div>
  );
}

export function Streams({ route }: { readonly route: Route }): JSX.Element {
  const text = (name: string, otherwise = ""): string => route.query.get(name) ?? otherwise;
  const onlyAccount = useOnlyAccount();
  const sort = text("sort", "name");
  const offset = Number(text("offset", "0")) || 0;
  const query = { account: text("account"), search: text("search"), sort, offset, limit };
  const { value, error } = usePolled<StreamsPage>(pathOf("dashboard/streams", query), 3000);
  const isEmpty = value?.total === 0 && query.search === "" && query.account === "";
  return (
    <Panel title="Streams" note={value === null ? "" : count(value.total)}>
      <ListFilters route={route}>
        {onlyAccount === "" ? null : <CreateButtons account={onlyAccount} />}
        {onlyAccount === "" || isEmpty ? null : <DefinitionButton />}
      </ListFilters>
      <ErrorText text={error} />
      {isEmpty ? (
        <FirstSteps kind={plainStream} />
      ) : (
        <Table
          label="Streams"
          columns={columns}
          rows={value?.streams ?? []}
          keyOf={({ account, name }) => `${account} ${name}`}
          sort={sort}
          onSort={(next) => setQuery(route, { sort: next, offset: 0 })}
          empty={emptyText({ value, error }, "No matching streams.", value?.total)}
        />
      )}
      <Pager
        offset={offset}
        limit={limit}
        total={value?.total}
        onMove={(next) => setQuery(route, { offset: next })}
      />
    </Panel>
  );
}
