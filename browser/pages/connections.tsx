// Renders the Connections page. The server sorts the clients, by default with the most pending bytes first.

import type { JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import type { Connection, Connz } from "../parts/pages.ts";
import { usePolled } from "../parts/polled.ts";
import { type Place, settle } from "../parts/route.ts";
import { pathOf } from "../parts/server.ts";
import { ago, bytes, count, duration, Name, Panel, Problem } from "../parts/shown.tsx";
import { type Column, Pager, Table } from "../parts/table.tsx";
import { Act } from "../session/act.tsx";
import { request, useSession } from "../session/session.ts";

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
      show: (one) => (
        <button type="button" class="link" onClick={() => onOpen(one.cid)}>
          {one.cid} <Name text={one.name ?? ""} />
        </button>
      ),
    },
    { title: "Account", show: (one) => <Name text={one.account ?? "$G"} /> },
    { title: "User", isExtra: true, show: (one) => <Name text={one.authorized_user ?? ""} /> },
    {
      title: "Address",
      isExtra: true,
      isNumber: true,
      show: (one) => (one.ip === "" ? "inside" : `${one.ip}:${one.port}`),
    },
    isClosed
      ? { title: "Close reason", sort: "reason", show: (one) => one.reason ?? "" }
      : {
          title: "Pending",
          sort: "pending",
          isNumber: true,
          show: (one) => bytes(one.pending_bytes),
        },
    { title: "Round trip", sort: "rtt", isNumber: true, show: (one) => duration(one.rtt) },
    { title: "In", sort: "msgs_from", isNumber: true, show: (one) => count(one.in_msgs) },
    { title: "Out", sort: "msgs_to", isNumber: true, show: (one) => count(one.out_msgs) },
    {
      title: "Bytes out",
      sort: "bytes_to",
      isNumber: true,
      isExtra: true,
      show: (one) => bytes(one.out_bytes),
    },
    { title: "Subs", sort: "subs", isNumber: true, show: (one) => count(one.subscriptions) },
    isClosed
      ? { title: "Closed", sort: "stop", isNumber: true, show: (one) => ago(one.stop) }
      : { title: "Idle", sort: "last", isNumber: true, show: (one) => one.idle },
    {
      title: "Client library",
      isExtra: true,
      show: (one) => <Name text={[one.lang, one.version].filter(Boolean).join(" ")} />,
    },
  ];
}

export function Connections({
  place,
  clients,
}: {
  readonly place: Place;
  readonly clients: number;
}): JSX.Element {
  const [opened, setOpened] = useState({ cid: 0, state: "" });
  const text = (name: string, otherwise = ""): string => place.query.get(name) ?? otherwise;
  const state = text("state", "open");
  const isClosed = state === "closed";
  const sort = text("sort", isClosed ? "stop" : "pending");
  const offset = Number(text("offset", "0")) || 0;
  const wanted = { acc: text("acc"), user: text("user"), filter_subject: text("subject") };
  const path = pathOf("connz", { auth: 1, state, sort, offset, limit, ...wanted });
  const { value, error } = usePolled<Connz>(path, clients > manyClients ? 15_000 : 3000);
  const filter = (name: string, label: string): JSX.Element => (
    <label>
      {label}
      <input
        type="search"
        value={text(name)}
        onChange={(event) => settle(place, { [name]: event.currentTarget.value.trim(), offset: 0 })}
      />
    </label>
  );
  return (
    <Panel title="Connections" note={value === null ? "" : `${count(value.total)} ${state}`}>
      <div class="filters">
        <label>
          State
          <select
            value={state}
            onChange={(event) =>
              settle(place, { state: event.currentTarget.value, sort: "", offset: 0 })
            }
          >
            <option value="open">open</option>
            <option value="closed">closed</option>
          </select>
        </label>
        {filter("acc", "Account")}
        {filter("user", "User")}
        {wanted.acc === "" ? null : filter("subject", "Subscribed to")}
      </div>
      <Problem text={error} />
      {opened.cid === 0 || opened.state !== state ? null : (
        <Detail key={opened.cid} {...opened} onClose={() => setOpened({ cid: 0, state })} />
      )}
      <Table
        label="Connections"
        columns={columnsOf(isClosed, (cid) => setOpened({ cid, state }))}
        rows={value?.connections ?? []}
        keyOf={({ cid }) => cid}
        sort={sort}
        onSort={(next) => settle(place, { sort: next, offset: 0 })}
        empty={value === null ? "Loading…" : "No matching clients."}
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
            <Act
              title="Disconnect"
              what="Closes this client's connection. Most clients reconnect automatically."
              act={() =>
                request(`$SYS.REQ.SERVER.${value?.server_id}.KICK`, JSON.stringify({ cid }))
              }
            />
          ) : null}
          <Table
            label="Subscriptions"
            columns={[
              { title: "Subject", show: ({ subject }) => <Name text={subject} /> },
              { title: "Queue group", show: ({ qgroup }) => <Name text={qgroup ?? ""} /> },
              { title: "Messages", isNumber: true, show: ({ msgs }) => count(msgs) },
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
