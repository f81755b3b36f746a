// Renders the Accounts page, which lists accounts with their traffic, busiest first.

import type { JSX } from "preact";
import { pathOf } from "../api/http.ts";
import type { Accounts as AccountsPage } from "../api/responses.ts";
import { usePolled } from "../api/use-polled.ts";
import { bytes, Count, count, ErrorText, Name, Panel } from "../ui/format.tsx";
import { type Route, setQuery } from "../ui/route.ts";
import { SearchField } from "../ui/search-field.tsx";
import { emptyText, Pager, Table } from "../ui/table.tsx";

type Account = AccountsPage["accounts"][number];

const limit = 50;

export function Accounts({ route }: { readonly route: Route }): JSX.Element {
  const offset = Number(route.query.get("offset") ?? "0") || 0;
  const search = route.query.get("search") ?? "";
  const path = pathOf("dashboard/accounts", { search, offset, limit });
  const { value, error } = usePolled<AccountsPage>(path, 5000);
  return (
    <Panel
      title="Accounts"
      note={value === null ? "" : `${count(value.total)}, with the traffic of this server`}
    >
      <div class="filters">
        <SearchField
          label="Name contains"
          value={search}
          onSearch={(text) => setQuery(route, { search: text, offset: 0 })}
        />
      </div>
      <ErrorText text={error} />
      <Table<Account>
        label="Accounts"
        rows={value?.accounts ?? []}
        keyOf={({ acc }) => acc}
        empty={emptyText({ value, error }, "No matching accounts.", value?.total)}
        columns={[
          {
            title: "Account",
            render: ({ acc, name = acc }) => (
              <a href={`#/connections?acc=${encodeURIComponent(acc)}`}>
                <Name text={name} />
              </a>
            ),
          },
          { title: "Clients", isNumber: true, render: ({ conns }) => count(conns) },
          {
            title: "Leaf nodes",
            isNumber: true,
            isOptional: true,
            render: ({ leafnodes }) => count(leafnodes),
          },
          {
            title: "Subs",
            isNumber: true,
            render: (one) => <Count value={one.num_subscriptions} />,
          },
          {
            title: "In",
            isNumber: true,
            render: ({ received }) => <Count value={received.msgs} />,
          },
          { title: "Out", isNumber: true, render: ({ sent }) => <Count value={sent.msgs} /> },
          {
            title: "Bytes in",
            isNumber: true,
            isOptional: true,
            render: ({ received }) => bytes(received.bytes),
          },
          {
            title: "Bytes out",
            isNumber: true,
            isOptional: true,
            render: ({ sent }) => bytes(sent.bytes),
          },
          { title: "Slow", isNumber: true, render: (one) => count(one.slow_consumers) },
          {
            title: "Streams",
            render: ({ acc }) => <a href={`#/streams?account=${encodeURIComponent(acc)}`}>show</a>,
          },
        ]}
      />
      <Pager
        offset={offset}
        limit={limit}
        total={value?.total}
        onMove={(next) => setQuery(route, { offset: next })}
      />
    </Panel>
  );
}
