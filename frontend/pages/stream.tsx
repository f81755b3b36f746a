// Renders the page of one stream, bucket or object store: its state, its consumers and its
// messages.

import type { JSX } from "preact";
import { pathOf } from "../api/http.ts";
import type { ConsumerInfo, Source, StreamInfo } from "../api/responses.ts";
import { usePolled } from "../api/use-polled.ts";
import { AssetGraphs } from "../jetstream/asset-graphs.tsx";
import { blockedKeyCount } from "../jetstream/blocked-keys.tsx";
import { Bucket } from "../jetstream/bucket.tsx";
import { CreateConsumerButton, filtersOf } from "../jetstream/consumer-actions.tsx";
import { DeadLetters } from "../jetstream/dead-letters.tsx";
import { durationText } from "../jetstream/durations.ts";
import { historyOf, StreamSettings } from "../jetstream/effects.ts";
import { Messages } from "../jetstream/messages.tsx";
import { Objects } from "../jetstream/objects.tsx";
import { Leader, Replicas } from "../jetstream/replicas.tsx";
import { StreamActions } from "../jetstream/stream-actions.tsx";
import { kindOf, ownName, plainStream } from "../jetstream/stream-forms.tsx";
import { Subjects } from "../jetstream/subjects.tsx";
import { TierDetails } from "../jetstream/tier-details.tsx";
import { useSession } from "../session/session.ts";
import {
  ago,
  bytes,
  ConfigJson,
  count,
  countOrBound,
  Details,
  ErrorText,
  LoginHint,
  Name,
  Panel,
  plural,
  subjectList,
  visible,
} from "../ui/format.tsx";
import { linkTo, type Route, setQuery } from "../ui/route.ts";
import { type Column, Pager, Table } from "../ui/table.tsx";

const limit = 50;
const nanosPerMilli = 1_000_000;

function nameColumn(account: string, stream: string): Column<ConsumerInfo> {
  return {
    title: "Consumer",
    render: (consumer) => {
      const { name, offline, paused = false } = consumer;
      const blocked = blockedKeyCount(consumer);
      return (
        <>
          <a href={linkTo("stream", account, stream, name)}>
            <Name text={name} />
          </a>
          {paused ? <em> paused</em> : null}
          {offline === "" ? null : <em class="bad"> {visible(offline)}</em>}
          {blocked === 0 ? null : <em class="bad"> {plural(blocked, "key")} blocked</em>}
        </>
      );
    },
  };
}

const columns: readonly Column<ConsumerInfo>[] = [
  { title: "Lag", isNumber: true, render: (one) => countOrBound(one.num_pending, one.counting) },
  {
    title: "Unacked",
    isNumber: true,
    render: ({ num_ack_pending: waiting, config }) => {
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
  {
    title: "Redelivered",
    isNumber: true,
    isOptional: true,
    render: (one) => count(one.num_redelivered),
  },
  {
    title: "Waiting pulls",
    isNumber: true,
    isOptional: true,
    render: (one) => count(one.num_waiting),
  },
  {
    title: "Acked up to",
    isNumber: true,
    isOptional: true,
    render: (one) => count(one.ack_floor.stream_seq),
  },
  { title: "Last delivery", isNumber: true, render: (one) => ago(one.delivered.last_active) },
  {
    title: "Leader",
    isOptional: true,
    render: ({ cluster }) => (cluster === undefined ? "–" : <Leader cluster={cluster} />),
  },
  { title: "Replicas", isOptional: true, render: ({ cluster }) => <Replicas cluster={cluster} /> },
  {
    title: "Filter",
    isOptional: true,
    render: ({ config }) => <Name text={subjectList(filtersOf(config))} />,
  },
];

/** Returns the details that a bucket or an object store has in addition to those of its stream. */
function bucketDetails({ config }: StreamInfo): Readonly<Record<string, JSX.Element | string>> {
  const kind = kindOf(config.name);
  if (kind === plainStream) {
    return {};
  }
  const history = historyOf(config);
  const revisions = Number.isFinite(history) ? plural(history, "revision") : "unlimited";
  return {
    Stream: <Name text={config.name} />,
    ...(kind.prefix === "KV_" ? { "History per key": revisions } : {}),
    "Maximum age": config["max_age"] ? durationText(config["max_age"]) : "unlimited",
  };
}

function Summary({ info }: { readonly info: StreamInfo }): JSX.Element {
  const { config, state, cluster } = info;
  const stored = state && {
    Messages: `${count(state.messages)}, ${bytes(state.bytes)}, ${plural(state.num_subjects ?? 0, "subject")}`,
    Sequences: `${state.first_seq} to ${state.last_seq}${state.num_deleted ? `, ${count(state.num_deleted)} deleted` : ""}`,
    "Last message": state.last_seq === 0 ? "never" : ago(state.last_ts),
  };
  return (
    <Details
      rows={{
        ...bucketDetails(info),
        Subjects: <Name text={subjectList(config.subjects ?? [])} />,
        ...stored,
        Retention: `${config.retention}, in ${config.storage === "file" ? "files" : "memory"}, ${plural(config.num_replicas, "replica")}`,
        Leader: <Leader cluster={cluster} />,
        Replicas: <Replicas cluster={cluster} />,
      }}
    />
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
          render: ({ name }) => <Name text={name} />,
        },
        { title: "Lag", isNumber: true, render: ({ lag }) => count(lag) },
        {
          title: "Last contact",
          isNumber: true,
          render: ({ active }) => (active < 0 ? "never" : ago(Date.now() - active / nanosPerMilli)),
        },
        { title: "Error", render: ({ error }) => visible(error?.description ?? "") },
      ]}
    />
  );
}

interface ContentProps {
  readonly info: StreamInfo;
  readonly lastSequence: number;
}

/**
 * Renders the keys of a key-value bucket or the objects of an object store, and nothing for any
 * other stream.
 */
function BucketContent({ info, lastSequence }: ContentProps): JSX.Element | null {
  const { config } = info;
  const props = { stream: config.name, isMirror: config["mirror"] !== undefined };
  if (config.name.startsWith("KV_")) {
    return <Bucket info={info} />;
  }
  return config.name.startsWith("OBJ_") ? <Objects {...props} lastSequence={lastSequence} /> : null;
}

function Content({
  info: { config },
  lastSequence,
  route,
}: ContentProps & { readonly route: Route }): JSX.Element {
  const props = { stream: config.name, lastSequence };
  return (
    <>
      {config.name.startsWith("OBJ_") ? null : <DeadLetters {...props} />}
      <Subjects account={route.names[0] ?? ""} stream={config.name} />
      <Messages {...props} route={route} isEditable={config["deny_delete"] !== true} />
    </>
  );
}

export function Stream({ route }: { readonly route: Route }): JSX.Element {
  const [account = "", name = ""] = route.names;
  const offset = Number(route.query.get("offset") ?? "0") || 0;
  const path = pathOf("dashboard/stream", { account, name, offset, limit });
  const { value, error } = usePolled<StreamInfo>(path, 2000);
  const isOwn = useSession()?.account === account;
  const noun = kindOf(name).noun.replace(/^./, (first) => first.toUpperCase());
  return (
    <>
      <Panel title={`${noun} ${visible(ownName(name))}`} note={visible(account)}>
        <ErrorText text={error || (value?.offline ?? "")} />
        {value === null && error === "" ? <p class="quiet">Loading…</p> : null}
        {value === null ? null : (
          <>
            <Summary info={value} />
            {value.tiered_storage && <TierDetails status={value.tiered_storage} />}
            <Origins info={value} />
            <ConfigJson config={value.config} />
            {isOwn ? <StreamActions info={value} /> : <LoginHint account={account} />}
          </>
        )}
      </Panel>
      {value?.state === undefined ? null : (
        <StreamSettings.Provider value={value.config}>
          {isOwn ? <BucketContent info={value} lastSequence={value.state.last_seq} /> : null}
          <Panel title="Consumers" note={count(value.state.consumer_count)}>
            <Table
              label="Consumers"
              columns={[nameColumn(account, name), ...columns]}
              rows={value.consumers}
              keyOf={(one) => one.name}
              empty="No consumers."
            />
            <Pager
              offset={offset}
              limit={limit}
              total={value.state.consumer_count}
              onMove={(next) => setQuery(route, { offset: next })}
            />
            <div class="buttons">{isOwn ? <CreateConsumerButton stream={name} /> : null}</div>
          </Panel>
          {value.history === undefined ? null : <AssetGraphs history={value.history} />}
          {isOwn ? (
            <Content route={route} info={value} lastSequence={value.state.last_seq} />
          ) : null}
        </StreamSettings.Provider>
      )}
    </>
  );
}
