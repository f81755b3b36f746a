// Renders the Connections page, which lists the clients of the whole cluster. The server sorts
// them, by default with the most pending bytes first.

import type { JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { pathOf } from "../api/http.ts";
import type {
  ConnectionRow,
  Connections as ConnectionsPage,
  ServerRow,
  Subscription,
} from "../api/responses.ts";
import { usePolled } from "../api/use-polled.ts";
import { request, useOnlyAccount, useSession } from "../session/session.ts";
import { ActionButton } from "../ui/action-button.tsx";
import {
  ago,
  bytes,
  Count,
  count,
  duration,
  ErrorText,
  Name,
  Panel,
  plural,
  serverName,
} from "../ui/format.tsx";
import { type Route, setQuery } from "../ui/route.ts";
import { SearchField } from "../ui/search-field.tsx";
import { typedSubjectProblem } from "../ui/subject-input.tsx";
import { type Column, emptyText, Pager, Table } from "../ui/table.tsx";

const limit = 50;
/**
 * With more clients than this, sorting is expensive for the server, so the page polls less often.
 */
const manyClients = 5000;

const protocols: Readonly<Record<string, string>> = { mqtt: "MQTT", websocket: "WebSocket" };

function nameOf({ mqtt_client: id, name }: ConnectionRow): string {
  return id ?? name ?? "";
}

function protocolOf({ kind, type = "" }: ConnectionRow): string {
  return kind === "Leafnode" ? "leaf node" : (protocols[type] ?? "NATS");
}

function addressOf({ ip, port }: ConnectionRow): string {
  return ip === "" ? "inside" : `${ip}:${port}`;
}

function columnsOf(
  isClosed: boolean,
  onOpen: (connection: ConnectionRow) => void,
): readonly Column<ConnectionRow>[] {
  return [
    {
      title: "Client",
      sort: "cid",
      isAscending: true,
      render: (one) => (
        <button type="button" class="link" onClick={() => onOpen(one)}>
          {one.cid} <Name text={nameOf(one)} />
        </button>
      ),
    },
    { title: "Server", render: (one) => <Name text={serverName(one.server)} /> },
    { title: "Account", isOptional: true, render: (one) => <Name text={one.account ?? "$G"} /> },
    { title: "User", isOptional: true, render: (one) => <Name text={one.authorized_user ?? ""} /> },
    {
      title: "Address",
      isOptional: true,
      isNumber: true,
      render: addressOf,
    },
    { title: "Protocol", isOptional: true, render: protocolOf },
    isClosed
      ? {
          title: "Close reason",
          sort: "reason",
          isAscending: true,
          render: (one) => one.reason ?? "",
        }
      : {
          title: "Pending",
          sort: "pending",
          isNumber: true,
          render: (one) => bytes(one.pending_bytes),
        },
    {
      title: "Round trip",
      sort: "rtt",
      isNumber: true,
      isOptional: true,
      render: (one) => duration(one.rtt),
    },
    {
      title: "In",
      sort: "msgs_from",
      isNumber: true,
      render: (one) => <Count value={one.in_msgs} />,
    },
    {
      title: "Out",
      sort: "msgs_to",
      isNumber: true,
      render: (one) => <Count value={one.out_msgs} />,
    },
    {
      title: "Bytes out",
      sort: "bytes_to",
      isNumber: true,
      isOptional: true,
      render: (one) => bytes(one.out_bytes),
    },
    {
      title: "Subs",
      sort: "subs",
      isNumber: true,
      isOptional: true,
      render: (one) => <Count value={one.subscriptions} />,
    },
    isClosed
      ? { title: "Closed", sort: "stop", isNumber: true, render: (one) => ago(one.stop) }
      : {
          title: "Idle",
          sort: "idle",
          isNumber: true,
          isOptional: true,
          render: (one) => one.idle,
        },
    {
      title: "Client library",
      isOptional: true,
      render: (one) => <Name text={[one.lang, one.version].filter(Boolean).join(" ")} />,
    },
  ];
}

interface ConnectionsProps {
  readonly route: Route;
  readonly servers: readonly ServerRow[];
}

function Filters({ route, servers }: ConnectionsProps): JSX.Element {
  const onlyAccount = useOnlyAccount();
  const text = (name: string): string => route.query.get(name) ?? "";
  const set = (changes: Readonly<Record<string, string>>): void =>
    setQuery(route, { ...changes, offset: 0 });
  const filter = (name: string, label: string): JSX.Element => (
    <SearchField label={label} value={text(name)} onSearch={(typed) => set({ [name]: typed })} />
  );
  return (
    <div class="filters">
      {filter("search", "Name, address or MQTT ID")}
      <label>
        State
        <select
          value={text("state") || "open"}
          onChange={(event) => set({ state: event.currentTarget.value, sort: "" })}
        >
          <option value="open">open</option>
          <option value="closed">closed</option>
        </select>
      </label>
      {servers.length < 2 ? null : (
        <label>
          Server
          <select
            value={text("server")}
            onChange={(event) => set({ server: event.currentTarget.value })}
          >
            <option value="">all</option>
            {servers.map(({ name }) => (
              <option key={name} value={name}>
                {serverName(name)}
              </option>
            ))}
          </select>
        </label>
      )}
      {onlyAccount === "" ? filter("acc", "Account") : null}
      {filter("user", "User")}
      {(onlyAccount || text("acc")) === ""
        ? null
        : filter("subject", "Subscribed to subject or topic")}
    </div>
  );
}

export function Connections({ route, servers }: ConnectionsProps): JSX.Element {
  const [opened, setOpened] = useState<Omit<DetailProps, "onClose"> | null>(null);
  const text = (name: string, otherwise = ""): string => route.query.get(name) ?? otherwise;
  const state = text("state", "open");
  const isClosed = state === "closed";
  const sort = text("sort", isClosed ? "stop" : "pending");
  const offset = Number(text("offset", "0")) || 0;
  const account = useOnlyAccount() || text("acc");
  const subject = account === "" ? "" : text("subject");
  // A topic may contain spaces and dots anywhere.
  const subjectWarning = /[/+#]/.test(subject) ? "" : typedSubjectProblem(subject, "pattern");
  const filters = {
    server: text("server"),
    account,
    user: text("user"),
    subject,
    search: text("search"),
  };
  const path = pathOf("dashboard/connections", { state, sort, offset, limit, ...filters });
  const clients = servers.reduce((sum, { stats }) => sum + (stats?.connections ?? 0), 0);
  const { value, error } = usePolled<ConnectionsPage>(path, clients > manyClients ? 15_000 : 3000);
  const { total = 0, max_listed: maxListed = 0 } = value ?? {};
  const cut = total > maxListed ? `, of which the first ${count(maxListed)} are listed` : "";
  return (
    <Panel title="Connections" note={value === null ? "" : `${count(total)} ${state}${cut}`}>
      <Filters route={route} servers={servers} />
      <ErrorText text={error} />
      {subjectWarning === "" ? null : <p class="warning">{subjectWarning}</p>}
      {(value?.missing ?? []).map(({ server, reason }) => (
        <p key={server} class="warning">
          The clients of <Name text={serverName(server)} /> are not listed, because {reason}.
        </p>
      ))}
      {opened?.state === state ? (
        <Detail
          key={`${opened.cid} ${opened.server}`}
          {...opened}
          onClose={() => setOpened(null)}
        />
      ) : null}
      <Table
        label="Connections"
        columns={columnsOf(isClosed, ({ cid, server }) => setOpened({ cid, server, state })).filter(
          ({ title }) => title !== "Server" || servers.length > 1,
        )}
        rows={value?.connections ?? []}
        keyOf={({ cid, server }) => `${cid} ${server}`}
        sort={sort}
        onSort={(next) => setQuery(route, { sort: next, offset: 0 })}
        empty={emptyText(
          { value, error },
          value?.missing.length
            ? "No matching clients on the other servers."
            : "No matching clients.",
          value?.missing.length ? 0 : total,
        )}
      />
      <Pager
        offset={offset}
        limit={limit}
        total={value === null ? undefined : Math.min(total, maxListed)}
        onMove={(next) => setQuery(route, { offset: next })}
      />
    </Panel>
  );
}

/** The topic filter `a/#` also matches `a`, for which it has a second subscription. */
function joinedByTopic(subscriptions: readonly Subscription[]): readonly Subscription[] {
  const rows: Subscription[] = [];
  const bySid = new Map(subscriptions.map((one) => [Number(one.sid), one]));
  const isParent = (one: Subscription | undefined, sid: number): boolean =>
    one !== undefined && bySid.get(sid - 1)?.subject === `${one.subject}.>`;
  for (const [sid, one] of bySid) {
    const next = bySid.get(sid + 1);
    if (!isParent(one, sid)) {
      rows.push({ ...one, msgs: one.msgs + (isParent(next, sid + 1) ? (next?.msgs ?? 0) : 0) });
    }
  }
  return rows;
}

function Subscriptions({ connection }: { readonly connection: ConnectionRow }): JSX.Element {
  const { subscriptions_list_detail: listed = [], subscriptions: total } = connection;
  const isMqtt = connection.type === "mqtt";
  const names: readonly Column<Subscription>[] = isMqtt
    ? [{ title: "Topic filter", render: ({ subject, topic = subject }) => <Name text={topic} /> }]
    : [
        { title: "Subject", render: ({ subject }) => <Name text={subject} /> },
        { title: "Queue group", render: ({ qgroup }) => <Name text={qgroup ?? ""} /> },
      ];
  return (
    <>
      <Table<Subscription>
        label="Subscriptions"
        columns={[
          ...names,
          { title: "Messages", isNumber: true, render: ({ msgs }) => <Count value={msgs} /> },
        ]}
        rows={isMqtt ? joinedByTopic(listed) : listed}
        keyOf={({ sid }) => sid}
        empty="No subscriptions."
      />
      {total > listed.length ? (
        <p class="quiet">
          The first {listed.length} of {count(total)}.
        </p>
      ) : null}
    </>
  );
}

interface DetailProps {
  readonly server: string;
  readonly cid: number;
  readonly state: string;
  onClose(): void;
}

function Detail({ server, cid, state, onClose }: DetailProps): JSX.Element {
  const { value, error } = usePolled<ConnectionsPage>(
    pathOf("dashboard/connections", { server, cid, state }),
    5000,
  );
  const one = value?.connections[0];
  const reason = value?.missing[0]?.reason;
  const absence =
    reason === undefined
      ? "This connection no longer exists."
      : `Its server sent no details, because ${reason}.`;
  const session = useSession();
  const closer = useRef<HTMLButtonElement>(null);
  // For keyboard users, the focus moves into the panel, and returns to the previous element when
  // the panel closes.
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
        Client {cid} <Name text={one ? nameOf(one) : ""} />
      </h3>
      <ErrorText text={error} />
      {one === undefined ? (
        <p class="quiet">{value === null ? error === "" && "Loading…" : absence}</p>
      ) : (
        <>
          <p>
            {protocolOf(one)} from {addressOf(one)}, on <Name text={serverName(server)} /> since{" "}
            {new Date(one.start).toLocaleString("en-GB")},{" "}
            {one.tls_version ? `TLS ${one.tls_version}` : "plaintext"}
            {one.stalls ? `, stalled publishers ${plural(one.stalls, "time")}` : ""}
            {one.throttled_time ? `, throttled for ${one.throttled_time} in total` : ""}
            {one.throttled_by ? `, waiting for the ${one.throttled_by} rate limit` : ""}
          </p>
          {session?.isSystem === true && state === "open" ? (
            <ActionButton
              title="Disconnect"
              description="Closes this client's connection. Most clients reconnect automatically."
              run={async () => {
                await request(`$SYS.REQ.SERVER.${one.server_id}.KICK`, JSON.stringify({ cid }));
                return `Disconnected client ${cid}.`;
              }}
            />
          ) : null}
          <Subscriptions connection={one} />
        </>
      )}
    </div>
  );
}
