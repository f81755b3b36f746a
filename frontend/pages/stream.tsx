// Renders the page of one stream, bucket or object store: a summary, and tabs for its contents,
// consumers, graphs and configuration.

import type { JSX } from "preact";
import { useState } from "preact/hooks";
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
import { hasSearch, Messages } from "../jetstream/messages.tsx";
import { Objects } from "../jetstream/objects.tsx";
import { hasProtection } from "../jetstream/protection.ts";
import { Leader, Replicas } from "../jetstream/replicas.tsx";
import { Shown } from "../jetstream/shown-asset.tsx";
import { StreamActions } from "../jetstream/stream-actions.tsx";
import { kindOf, ownName, plainStream } from "../jetstream/stream-forms.tsx";
import { Subjects } from "../jetstream/subjects.tsx";
import { TierDetails } from "../jetstream/tier-details.tsx";
import { useSession } from "../session/session.ts";
import {
  ago,
  bytes,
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
import { type Tab, Tabs } from "../ui/tabs.tsx";

const limit = 50;
const nanosPerMilli = 1_000_000;

function nameColumn(account: string, stream: string): Column<ConsumerInfo> {
  return {
    title: "Consumer",
    render: (consumer) => {
      const { name, offline, paused = false, missed } = consumer;
      const blocked = blockedKeyCount(consumer);
      return (
        <>
          <a href={linkTo("stream", account, stream, name)}>
            <Name text={name} />
          </a>
          {paused ? <em> paused</em> : null}
          {offline === "" ? null : <em class="bad"> {visible(offline)}</em>}
          {blocked === 0 ? null : <em class="bad"> {plural(blocked, "key")} blocked</em>}
          {missed === 0 ? null : (
            <em
              class="bad"
              title="The stream's limits removed these messages before the consumer had finished them."
            >
              {" "}
              {count(missed)}&nbsp;missed
            </em>
          )}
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
    Messages:
      state.messages === 0
        ? "none"
        : `${count(state.messages)} on ${plural(state.num_subjects ?? 0, "subject")}`,
    Size: bytes(state.bytes),
    Sequences:
      state.messages === 0
        ? `next is ${state.last_seq + 1}`
        : `${state.first_seq} to ${state.last_seq}${state.num_deleted ? ` (${count(state.num_deleted)} deleted)` : ""}`,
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
        ...(cluster?.replicas?.length ? { Replicas: <Replicas cluster={cluster} /> } : {}),
      }}
    />
  );
}

interface DigestProps {
  readonly info: StreamInfo;
  readonly isOpen: boolean;
  onToggle(): void;
}

/** On a phone, this line replaces the summary, so that the tabs are on the first screen. */
function Digest({ info: { state }, isOpen, onToggle }: DigestProps): JSX.Element {
  return (
    <p class="digest">
      <span>{state && `${plural(state.messages, "message")}, ${bytes(state.bytes)}`}</span>
      <button type="button" aria-expanded={isOpen} onClick={onToggle}>
        {isOpen ? "Hide details" : "Details and actions"}
      </button>
    </p>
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

interface TabProps {
  readonly route: Route;
  readonly info: StreamInfo;
  readonly state: NonNullable<StreamInfo["state"]>;
}

function offsetIn({ query }: Route): number {
  return Number(query.get("offset") ?? "0") || 0;
}

function Consumers({ route, info, state }: TabProps): JSX.Element {
  const [account = "", name = ""] = route.names;
  const isOwn = useSession()?.account === account;
  return (
    <Panel title="Consumers" note={count(state.consumer_count)}>
      <Table
        label="Consumers"
        columns={[nameColumn(account, name), ...columns]}
        rows={info.consumers}
        keyOf={(one) => one.name}
        empty={state.consumer_count > 0 ? "Loading…" : "No consumers."}
      />
      <Pager
        offset={offsetIn(route)}
        limit={limit}
        total={state.consumer_count}
        onMove={(next) => setQuery(route, { tab: "consumers", offset: next })}
      />
      <div class="buttons">{isOwn ? <CreateConsumerButton stream={name} /> : null}</div>
    </Panel>
  );
}

/** Returns the tabs that show stored data, which only a user of the account may read. */
function contentTabs({ route, info, state }: TabProps): readonly Tab[] {
  const { config } = info;
  const { prefix } = kindOf(config.name);
  const props = { stream: config.name, lastSequence: state.last_seq };
  const messages: Tab = {
    name: "messages",
    title: "Messages",
    render: () => (
      <>
        {prefix === "OBJ_" ? null : <DeadLetters stream={config.name} state={state} />}
        <Messages
          stream={config.name}
          state={state}
          route={route}
          isEditable={config["deny_delete"] !== true}
        />
        <Subjects account={route.names[0] ?? ""} stream={config.name} />
      </>
    ),
  };
  const keys = (): JSX.Element => <Bucket info={info} />;
  const objects = (): JSX.Element => (
    <Objects
      {...props}
      subjects={state.num_subjects ?? 0}
      isMirror={config["mirror"] !== undefined}
    />
  );
  return [
    ...(prefix === "KV_" ? [{ name: "keys", title: "Keys", render: keys }] : []),
    ...(prefix === "OBJ_" ? [{ name: "objects", title: "Objects", render: objects }] : []),
    messages,
  ];
}

function tabsOf(route: Route, info: StreamInfo, isOwn: boolean): readonly Tab[] {
  const { config, state, history } = info;
  const tabs: Tab[] = [];
  if (state !== undefined) {
    tabs.push(...(isOwn ? contentTabs({ route, info, state }) : []), {
      name: "consumers",
      title: "Consumers",
      note: count(state.consumer_count),
      render: () => <Consumers route={route} info={info} state={state} />,
    });
    if (history !== undefined) {
      tabs.push({
        name: "graphs",
        title: "Graphs",
        render: () => <AssetGraphs history={history} />,
      });
    }
  }
  const configuration = (): JSX.Element => (
    <Panel title="Configuration">
      <pre>{visible(JSON.stringify(config, null, 2))}</pre>
    </Panel>
  );
  return [...tabs, { name: "configuration", title: "Configuration", render: configuration }];
}

/**
 * A link that names no tab opens the one that its other parameters belong to. A work queue opens on
 * its consumers, because its messages leave as fast as they are processed.
 */
function openTabIn(route: Route, { config }: StreamInfo): string {
  const implied = offsetIn(route) > 0 || config.retention === "workqueue" ? "consumers" : "";
  return route.query.get("tab") ?? (hasSearch(route) ? "messages" : implied);
}

export function Stream({ route }: { readonly route: Route }): JSX.Element {
  const [account = "", name = ""] = route.names;
  const path = pathOf("dashboard/stream", { account, name, offset: offsetIn(route), limit });
  const { value, error } = usePolled<StreamInfo>(path, 2000);
  const isOwn = useSession()?.account === account;
  const [isOpen, setOpen] = useState(false);
  const noun = kindOf(name).noun.replace(/^./, (first) => first.toUpperCase());
  const note = visible(account) + (hasProtection(value?.config ?? null) ? ", protected" : "");
  return (
    <>
      <Panel title={`${noun} ${visible(ownName(name))}`} note={note}>
        <ErrorText text={error || (value?.offline ?? "")} />
        {value === null && error === "" ? <p class="quiet">Loading…</p> : null}
        {value === null ? null : (
          <>
            <Digest info={value} isOpen={isOpen} onToggle={() => setOpen(!isOpen)} />
            <div class={isOpen ? "" : "optional"}>
              <Summary info={value} />
              {value.tiered_storage && <TierDetails status={value.tiered_storage} />}
              <Origins info={value} />
              {isOwn ? (
                <Shown account={account} stream={{ name, created: value.created }}>
                  <StreamActions info={value} />
                </Shown>
              ) : (
                <LoginHint account={account} />
              )}
            </div>
          </>
        )}
      </Panel>
      {value === null ? null : (
        <StreamSettings.Provider value={value.config}>
          <Shown account={account} stream={{ name, created: value.created }}>
            <Tabs route={route} tabs={tabsOf(route, value, isOwn)} open={openTabIn(route, value)} />
          </Shown>
        </StreamSettings.Provider>
      )}
    </>
  );
}
