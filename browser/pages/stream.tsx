// Renders the page of one stream: its state, its consumers and its messages.

import type { JSX } from "preact";
import type { ConsumerInfo, Source, StreamInfo } from "../parts/pages.ts";
import { usePolled } from "../parts/polled.ts";
import { type Place, settle } from "../parts/route.ts";
import { pathOf } from "../parts/server.ts";
import { ago, bytes, count, many, Name, Panel, Problem, visible } from "../parts/shown.tsx";
import { type Column, Pager, Table } from "../parts/table.tsx";
import { type Session, useSession } from "../session/session.ts";
import { Bucket } from "../stored/bucket.tsx";
import { Messages } from "../stored/messages.tsx";
import { Objects } from "../stored/objects.tsx";
import { ConsumerActions, StreamActions } from "../stored/stream-actions.tsx";
import { Replicas } from "./streams.tsx";

const limit = 50;
const nanosPerMilli = 1_000_000;

const columns: readonly Column<ConsumerInfo>[] = [
  {
    title: "Consumer",
    show: ({ name, offline, paused = false }) => (
      <>
        <Name text={name} />
        {paused ? <em> paused</em> : null}
        {offline === "" ? null : <em class="bad"> {visible(offline)}</em>}
      </>
    ),
  },
  { title: "Lag", isNumber: true, show: (one) => count(one.num_pending) },
  {
    title: "Unacked",
    isNumber: true,
    show: ({ num_ack_pending: waiting, config }) => {
      const max = Number(config["max_ack_pending"] ?? 0);
      const isFull = max > 0 && waiting >= max;
      return isFull ? (
        <em class="bad" title="Delivery is stalled until some of these messages are acknowledged.">
          {count(waiting)}, full
        </em>
      ) : (
        count(waiting)
      );
    },
  },
  { title: "Redelivered", isNumber: true, show: (one) => count(one.num_redelivered) },
  { title: "Waiting pulls", isNumber: true, isExtra: true, show: (one) => count(one.num_waiting) },
  {
    title: "Acked up to",
    isNumber: true,
    isExtra: true,
    show: (one) => count(one.ack_floor.stream_seq),
  },
  { title: "Last delivery", isNumber: true, show: (one) => ago(one.delivered.last_active) },
  { title: "Filter", isExtra: true, show: ({ config }) => <Name text={filterOf(config)} /> },
];

function filterOf(config: ConsumerInfo["config"]): string {
  const several = config["filter_subjects"];
  return Array.isArray(several) ? several.join(", ") : String(config["filter_subject"] ?? "");
}

function Facts({ info }: { readonly info: StreamInfo }): JSX.Element {
  const { config, state } = info;
  const rows: readonly (readonly [string, JSX.Element | string])[] = [
    ["Subjects", <Name key="subjects" text={(config.subjects ?? []).join(", ")} />],
    [
      "Messages",
      `${count(state.messages)}, ${bytes(state.bytes)}, ${many(state.num_subjects ?? 0, "subject")}`,
    ],
    [
      "Sequences",
      `${state.first_seq} to ${state.last_seq}${state.num_deleted ? `, ${count(state.num_deleted)} deleted` : ""}`,
    ],
    ["Last message", state.last_seq === 0 ? "never" : ago(state.last_ts)],
    [
      "Retention",
      `${config.retention}, in ${config.storage === "file" ? "files" : "memory"}, ${many(config.num_replicas, "replica")}`,
    ],
    ["Leader", <Replicas key="leader" cluster={info.cluster} />],
  ];
  return (
    <dl class="facts">
      {rows.map(([name, value]) => (
        <div key={name}>
          <dt>{name}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}

function Origins({ info }: { readonly info: StreamInfo }): JSX.Element | null {
  const sources = info.mirror === undefined ? (info.sources ?? []) : [info.mirror];
  return sources.length === 0 ? null : (
    <Table<Source>
      label="Sources"
      rows={sources}
      keyOf={({ name }) => name}
      columns={[
        {
          title: info.mirror === undefined ? "Source" : "Mirror of",
          show: ({ name }) => <Name text={name} />,
        },
        { title: "Lag", isNumber: true, show: ({ lag }) => count(lag) },
        {
          title: "Last contact",
          isNumber: true,
          show: ({ active }) => (active < 0 ? "never" : ago(Date.now() - active / nanosPerMilli)),
        },
        { title: "Error", show: ({ error }) => visible(error?.description ?? "") },
      ]}
    />
  );
}

function Content({
  info,
  session,
}: {
  readonly info: StreamInfo;
  readonly session: Session | null;
}): JSX.Element {
  const { name } = info.config;
  if (session?.account !== info.account) {
    return (
      <Panel title="Messages">
        <p>
          What is stored is shown to users of the account <Name text={info.account} />.{" "}
          <a href="#/login">Log in</a>
        </p>
      </Panel>
    );
  }
  const lastSequence = info.state.last_seq;
  return (
    <>
      {name.startsWith("KV_") ? <Bucket stream={name} /> : null}
      {name.startsWith("OBJ_") ? <Objects stream={name} lastSequence={lastSequence} /> : null}
      <Messages
        stream={name}
        lastSequence={lastSequence}
        isEditable={info.config["deny_delete"] !== true}
      />
    </>
  );
}

export function Stream({ place }: { readonly place: Place }): JSX.Element {
  const [account = "", name = ""] = place.names;
  const offset = Number(place.query.get("offset") ?? "0") || 0;
  const path = pathOf("dashboard/stream", { account, name, offset, limit });
  const { value, error } = usePolled<StreamInfo>(path, 3000);
  const session = useSession();
  const isOwn = session?.account === account;
  const shownColumns = isOwn
    ? [
        ...columns,
        {
          title: "",
          show: (one: ConsumerInfo) => <ConsumerActions stream={name} consumer={one} />,
        },
      ]
    : columns;
  return (
    <>
      <Panel title={`Stream ${visible(name)}`} note={visible(account)}>
        <Problem text={error || (value?.offline ?? "")} />
        {value === null && error === "" ? <p class="quiet">Loading…</p> : null}
        {value === null ? null : <Facts info={value} />}
        {value === null ? null : <Origins info={value} />}
        {value === null ? null : (
          <details>
            <summary>Configuration</summary>
            <pre>{visible(JSON.stringify(value.config, null, 2))}</pre>
          </details>
        )}
        {value !== null && isOwn ? <StreamActions info={value} /> : null}
      </Panel>
      {value === null ? null : (
        <Panel title="Consumers" note={count(value.state.consumer_count)}>
          <Table
            label="Consumers"
            columns={shownColumns}
            rows={value.consumers}
            keyOf={(one) => one.name}
            empty="No consumers."
          />
          <Pager
            offset={offset}
            limit={limit}
            total={value.state.consumer_count}
            onMove={(next) => settle(place, { offset: next })}
          />
        </Panel>
      )}
      {value === null ? null : <Content info={value} session={session} />}
    </>
  );
}
