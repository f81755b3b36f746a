// Renders the Accounts page, which lists accounts with their traffic, busiest first.

import type { JSX } from "preact";
import type { Accounts as AccountsPage } from "../parts/pages.ts";
import { usePolled } from "../parts/polled.ts";
import { type Place, settle } from "../parts/route.ts";
import { pathOf } from "../parts/server.ts";
import { bytes, count, Name, Panel, Problem } from "../parts/shown.tsx";
import { Pager, Table } from "../parts/table.tsx";

type Account = AccountsPage["accounts"][number];

const limit = 50;

export function Accounts({ place }: { readonly place: Place }): JSX.Element {
  const offset = Number(place.query.get("offset") ?? "0") || 0;
  const search = place.query.get("search") ?? "";
  const path = pathOf("dashboard/accounts", { search, offset, limit });
  const { value, error } = usePolled<AccountsPage>(path, 5000);
  return (
    <Panel title="Accounts" note={value === null ? "" : count(value.total)}>
      <div class="filters">
        <label>
          Name contains
          <input
            type="search"
            value={search}
            onInput={(event) =>
              settle(place, { search: event.currentTarget.value.trim(), offset: 0 })
            }
          />
        </label>
      </div>
      <Problem text={error} />
      <Table<Account>
        label="Accounts"
        rows={value?.accounts ?? []}
        keyOf={({ acc }) => acc}
        columns={[
          {
            title: "Account",
            show: ({ acc, name = acc }) => (
              <a href={`#/connections?acc=${encodeURIComponent(acc)}`}>
                <Name text={name} />
              </a>
            ),
          },
          { title: "Clients", isNumber: true, show: ({ conns }) => count(conns) },
          {
            title: "Leaf nodes",
            isNumber: true,
            isExtra: true,
            show: ({ leafnodes }) => count(leafnodes),
          },
          { title: "Subs", isNumber: true, show: (one) => count(one.num_subscriptions) },
          { title: "In", isNumber: true, show: ({ received }) => count(received.msgs) },
          { title: "Out", isNumber: true, show: ({ sent }) => count(sent.msgs) },
          {
            title: "Bytes in",
            isNumber: true,
            isExtra: true,
            show: ({ received }) => bytes(received.bytes),
          },
          {
            title: "Bytes out",
            isNumber: true,
            isExtra: true,
            show: ({ sent }) => bytes(sent.bytes),
          },
          { title: "Slow", isNumber: true, show: (one) => count(one.slow_consumers) },
          {
            title: "Streams",
            show: ({ acc }) => <a href={`#/streams?account=${encodeURIComponent(acc)}`}>show</a>,
          },
        ]}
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
