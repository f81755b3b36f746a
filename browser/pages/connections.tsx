// Renders the Connections page. The server sorts the clients, by default with the most pending bytes first.

import type { JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { pathOf } from "../api/http.ts";
import type { Connection, Connz } from "../api/responses.ts";
import { usePolled } from "../api/use-polled.ts";
import { request, useSession } from "../session/session.ts";
import { ActionButton } from "../ui/action-button.tsx";
import { ago, bytes, count, duration, ErrorText, Name, Panel } from "../ui/format.tsx";
import { type Route, setQuery } from "../ui/route.ts";
import { type Column, Pager, Table } from "../ui/table.tsx";

const limit = 50;
/** With more clients than this, sorting is expensive for the server, so the page polls less often. */
const manyClients = 5000;

function columnsOf(
  isClosed: boolean,
  onOpen: (cid: number) => void,
): readonly Column<Connection>[] {
  return [
    {
      title: "Client",
      sort: "cid",
      render: (one) => (
        <button type="button" class="link" onClick={() => onOpen(one.cid)}>
          {one.cid} <Name text={one.name ?? ""} />
        </button>
      ),
    },
    { title: "Account", render: (one) => <Name text={one.account ?? "$G"} /> },
    { title: "User", isOptional: true, render: (one) => <Name text={one.authorized_user ?? ""} /> },
    {
      title: "Address",
      isOptional: true,
      isNumber: true,
      render: (one) => (one.ip === "" ? "inside" : `${one.ip}:${one.port}`),
    },
    isClosed
      ? { title: "Close reason", sort: "reason", render: (one) => one.reason ?? "" }
      : {
          title: "Pending",
          sort: "pending",
          isNumber: true,
          render: (one) => bytes(one.pending_bytes),
        },
    { title: "Round trip", sort: "rtt", isNumber: true, render: (one) => duration(one.rtt) },
    { title: "In", sort: "msgs_from", isNumber: true, render: (one) => count(one.in_msgs) },
    { title: "Out", sort: "msgs_to", isNumber: true, render: (one) => count(one.out_msgs) },
    {
      title: "Bytes out",
      sort: "bytes_to",
      isNumber: true,
      isOptional: true,
      render: (one) => bytes(one.out_bytes),
    },
    { title: "Subs", sort: "subs", isNumber: true, render: (one) => count(one.subscriptions) },
    isClosed
      ? { title: "Closed", sort: "stop", isNumber: true, render: (one) => ago(one.stop) }
      : { title: "Idle", sort: "last", isNumber: true, render: (one) => one.idle },
    {
      title: "Client library",
      isOptional: true,
      render: (one) => <Name text={[one.lang, one.version].filter(Boolean).join(" ")} />,
    },
  ];
}

export function Connections({
  route,
  clients,
}: {
  readonly route: Route;
  readonly clients: number;
}): JSX.Element {
  const [opened, setOpened] = useState({ cid: 0, state: "" });
  const text = (name: string, otherwise = ""): string => route.query.get(name) ?? otherwise;
  const state = text("state", "open");
  const isClosed = state === "closed";
  const sort = text("sort", isClosed ? "stop" : "pending");
  const offset = Number(text("offset", "0")) || 0;
  const filters = { acc: text("acc"), user: text("user"), filter_subject: text("subject") };
  const path = pathOf("connz", { auth: 1, state, sort, offset, limit, ...filters });
  const { value, error } = usePolled<Connz>(path, clients > manyClients ? 15_000 : 3000);
  const filter = (name: string, label: string): JSX.Element => (
    <label>
      {label}
      <input
        type="search"
        value={text(name)}
        onChange={(event) =>
          setQuery(route, { [name]: event.currentTarget.value.trim(), offset: 0 })
        }
      />
    </label>
  );
  return (
    <Panel
      title="Connections"
      note={value === null ? "" : `${count(value.total)} ${state} on this server`}
    >
      <div class="filters">
        <label>
          State
          <select
            value={state}
            onChange={(event) =>
              setQuery(route, { state: event.currentTarget.value, sort: "", offset: 0 })
            }
          >
            <option value="open">open</option>
            <option value="closed">closed</option>
          </select>
        </label>
        {filter("acc", "Account")}
        {filter("user", "User")}
        {filters.acc === "" ? null : filter("subject", "Subscribed to")}
      </div>
      <ErrorText text={error} />
      {opened.cid === 0 || opened.state !== state ? null : (
        <Detail key={opened.cid} {...opened} onClose={() => setOpened({ cid: 0, state })} />
      )}
      <Table
        label="Connections"
        columns={columnsOf(isClosed, (cid) => setOpened({ cid, state }))}
        rows={value?.connections ?? []}
        keyOf={({ cid }) => cid}
        sort={sort}
        onSort={(next) => setQuery(route, { sort: next, offset: 0 })}
        empty={value === null ? "Loading…" : "No matching clients."}
      />
      <Pager
        offset={offset}
        limit={limit}
        total={value?.total ?? 0}
        onMove={(next) => setQuery(route, { offset: next })}
      />
    </Panel>
  );
}

interface DetailProps {
  readonly cid: number;
  readonly state: string;
  onClose(): void;
}

function Detail({ cid, state, onClose }: DetailProps): JSX.Element {
  const { value } = usePolled<Connz>(
    pathOf("connz", { cid, state, subs: "detail", auth: 1 }),
    5000,
  );
  const one = value?.connections?.[0];
  const session = useSession();
  const subscriptions = one?.subscriptions_list_detail ?? [];
  const closer = useRef<HTMLButtonElement>(null);
  // For keyboard users, the focus moves into the panel, and returns to the previous element when the panel closes.
  useEffect(() => {
    const opener = document.activeElement;
    closer.current?.focus();
    return () => opener instanceof HTMLElement && opener.focus();
  }, []);
  return (
    <div class="detail">
      <button ref={closer} type="button" class="close" onClick={onClose} aria-label="Close">
        ×
      </button>
      <h3>
        Client {cid} <Name text={one?.name ?? ""} />
      </h3>
      {one === undefined ? (
        <p class="quiet">{value === null ? "Loading…" : "This connection no longer exists."}</p>
      ) : (
        <>
          <p>
            Since {new Date(one.start).toLocaleString("en-GB")},{" "}
            {one.tls_version ? `TLS ${one.tls_version}` : "plaintext"}
            {one.stalls ? `, stalled publishers ${count(one.stalls)} times` : ""}
          </p>
          {session?.isSystem === true && state === "open" ? (
            <ActionButton
              title="Disconnect"
              description="Closes this client's connection. Most clients reconnect automatically."
              run={() =>
                request(`$SYS.REQ.SERVER.${value?.server_id}.KICK`, JSON.stringify({ cid }))
              }
            />
          ) : null}
          <Table
            label="Subscriptions"
            columns={[
              { title: "Subject", render: ({ subject }) => <Name text={subject} /> },
              { title: "Queue group", render: ({ qgroup }) => <Name text={qgroup ?? ""} /> },
              { title: "Messages", isNumber: true, render: ({ msgs }) => count(msgs) },
            ]}
            rows={subscriptions.slice(0, 200)}
            keyOf={({ sid }) => sid}
            empty="No subscriptions."
          />
          {subscriptions.length > 200 ? (
            <p class="quiet">The first 200 of {count(subscriptions.length)}.</p>
          ) : null}
        </>
      )}
    </div>
  );
}
