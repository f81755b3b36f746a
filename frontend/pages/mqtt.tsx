// Renders the MQTT page, which lists the persistent sessions and the retained messages of the
// logged-in user's account.

import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { hasNoResponders } from "../api/plain-errors.ts";
import { headerOf, messagesOf, type StoredMessage } from "../api/stored-messages.ts";
import { useFetched } from "../api/use-fetched.ts";
import { api, request, useSession } from "../session/session.ts";
import { ActionButton } from "../ui/action-button.tsx";
import { unchanged } from "../ui/action-dialog.tsx";
import { lossesText } from "../ui/consent.ts";
import {
  ago,
  bytes,
  Count,
  count,
  dateTime,
  ErrorText,
  LoginHint,
  Name,
  Panel,
  serverName,
} from "../ui/format.tsx";
import { Expandable } from "../ui/message-view.tsx";
import { Payload, preview } from "../ui/payload.tsx";
import { SearchField } from "../ui/search-field.tsx";
import { type Column, CursorPager, emptyText, Pager, Table, useCursor } from "../ui/table.tsx";

const limit = 50;
const maxFilters = 5;
const intervalMillis = 5000;
const retainedStream = "$MQTT_rmsgs";

interface MqttSession {
  readonly client_id: string;
  readonly connected: boolean;
  readonly server?: string;
  readonly disconnected_at?: string;
  readonly expires_at?: string;
  readonly subscriptions: readonly { readonly filter: string; readonly qos: number }[];
  readonly num_subscriptions: number;
  readonly queued_messages: number;
  readonly dropped_messages: number;
}

function State({ session }: { readonly session: MqttSession }): JSX.Element {
  const { connected, server = "", disconnected_at: since } = session;
  return connected ? (
    <Name text={`connected to ${serverName(server)}`} />
  ) : (
    <>disconnected {since ? ago(since) : ""}</>
  );
}

function Filters({ session }: { readonly session: MqttSession }): JSX.Element {
  const { subscriptions, num_subscriptions: total } = session;
  return (
    <>
      {subscriptions.slice(0, maxFilters).map(({ filter, qos }) => (
        <div key={filter}>
          <Name text={`${filter} (QoS ${qos})`} />
        </div>
      ))}
      {total > maxFilters ? `and ${count(total - maxFilters)} more` : null}
    </>
  );
}

const columns: readonly Column<MqttSession>[] = [
  {
    title: "Client ID",
    render: (one) => (
      <>
        <Name text={one.client_id} />
        <div class="narrow quiet">
          <State session={one} />
          <Filters session={one} />
        </div>
      </>
    ),
  },
  { title: "State", isOptional: true, render: (one) => <State session={one} /> },
  { title: "Subscriptions", isOptional: true, render: (one) => <Filters session={one} /> },
  { title: "Queued", isNumber: true, render: (one) => <Count value={one.queued_messages} /> },
  {
    title: "Dropped",
    isNumber: true,
    isOptional: true,
    render: (one) => <Count value={one.dropped_messages} />,
  },
  {
    title: "Expires",
    isNumber: true,
    isOptional: true,
    render: (one) => (one.expires_at ? dateTime(one.expires_at) : "–"),
  },
];

function listSessions(query: object): Promise<{ total: number; sessions: readonly MqttSession[] }> {
  return request("$MQTT.API.SESSION.LIST", JSON.stringify(query));
}

function DeleteSessionButton(props: {
  readonly session: MqttSession;
  onDone(): void;
}): JSX.Element {
  const { client_id: id, connected, disconnected_at: since } = props.session;
  const read = async (): Promise<MqttSession> => {
    const [now] = (await listSessions({ prefix: id, limit: 1 })).sessions;
    if (now?.client_id !== id) {
      throw new Error(`the session of ${id} has ended`);
    }
    return now;
  };
  const contentsOf = ({ num_subscriptions: subscription, queued_messages }: MqttSession) => ({
    subscription,
    "queued message": queued_messages,
  });
  const effect = {
    description: `Permanently deletes the session of ${id}, with its subscriptions and queued messages${connected ? ", and disconnects the client" : ""}.`,
    isDestructive: true,
  };
  return (
    <ActionButton
      title="Delete session"
      {...effect}
      reload={async () => {
        const losses = contentsOf(await read());
        return { ...effect, figures: `It has ${lossesText(losses)}.`, losses };
      }}
      run={async (_, { confirm }) => {
        const now = await read().catch(unchanged);
        if (now.disconnected_at !== since) {
          confirm(
            `${id} has connected or disconnected since it was listed. Delete its session anyway?`,
          );
        }
        await request("$MQTT.API.SESSION.DELETE", JSON.stringify({ client_id: id }));
        return `Deleted the session of ${id} with ${lossesText(contentsOf(now))}.`;
      }}
      onDone={props.onDone}
    />
  );
}

function Sessions(): JSX.Element {
  const [query, setQuery] = useState({ prefix: "", offset: 0 });
  const { value, error, reload } = useFetched(
    JSON.stringify(query),
    () => listSessions({ ...query, limit }),
    intervalMillis,
  );
  const actions: Column<MqttSession> = {
    title: "Actions",
    render: (session) => (
      <div class="buttons">
        <DeleteSessionButton session={session} onDone={reload} />
      </div>
    ),
  };
  return (
    <Panel title="Persistent sessions" note={value === null ? "" : count(value.total)}>
      <div class="filters">
        <SearchField
          label="Client ID begins with"
          value={query.prefix}
          onSearch={(prefix) => setQuery({ prefix, offset: 0 })}
        />
      </div>
      <ErrorText text={hasNoResponders(error) ? "" : error} />
      <Table
        label="Sessions"
        rows={value?.sessions ?? []}
        keyOf={(one) => one.client_id}
        columns={[...columns, actions]}
        empty={
          hasNoResponders(error)
            ? "This account does not use MQTT."
            : emptyText(
                { value, error },
                query.prefix === "" ? "No sessions." : "No matching sessions.",
                value?.total,
              )
        }
      />
      <Pager
        offset={query.offset}
        limit={limit}
        total={value?.total}
        onMove={(offset) => setQuery({ ...query, offset })}
      />
    </Panel>
  );
}

/** Flags that begin with "-" mark a deleted message. */
function isCurrent(message: StoredMessage): boolean {
  const expiryMillis = Number(headerOf(message, "Nmqtt-RExpires")) || Number.POSITIVE_INFINITY;
  return !headerOf(message, "Nmqtt-RFlags").startsWith("-") && expiryMillis > Date.now();
}

function Retained(): JSX.Element {
  const cursor = useCursor();
  const from = cursor.position ?? 1;
  const { value, error, reload } = useFetched(
    `${from}`,
    () => messagesOf(retainedStream, { from, count: limit }),
    intervalMillis,
  );
  const retained = (value ?? []).filter(isCurrent);
  const isUnused = error === "stream not found" || hasNoResponders(error);
  return (
    <Panel title="Retained messages">
      <ErrorText text={isUnused ? "" : error} />
      {retained.length === 0 ? (
        <p class="quiet">
          {emptyText(
            isUnused ? { value: [], error: "" } : { value, error },
            from === 1 && value?.length !== limit
              ? "No retained messages."
              : "No retained messages on this page.",
          )}
        </p>
      ) : null}
      <ol class="messages">
        {retained.map((message) => {
          const topic = headerOf(message, "Nmqtt-RTopic");
          const qos = (Number.parseInt(headerOf(message, "Nmqtt-RFlags"), 16) >> 1) & 3;
          const summary = (
            <>
              <b>
                <Name text={topic} />
              </b>
              <small>
                QoS {qos}, {dateTime(message.time)}, {bytes(message.size)}
              </small>
              <span class="preview">{preview(message.bytes)}</span>
            </>
          );
          return (
            <li key={message.seq}>
              <Expandable summary={summary}>
                <Payload bytes={message.bytes} isTruncated={message.isTruncated} />
                {message.isTruncated && (
                  <p class="quiet">Only the first {bytes(message.bytes.length)} are shown.</p>
                )}
                <ActionButton
                  title="Delete retained message"
                  isDestructive
                  description={`New subscribers of ${topic} will no longer receive this message.`}
                  run={async () => {
                    await api(`STREAM.MSG.DELETE.${retainedStream}`, { seq: message.seq });
                    return `Deleted the retained message of ${topic}.`;
                  }}
                  onDone={reload}
                />
              </Expandable>
            </li>
          );
        })}
      </ol>
      <CursorPager
        cursor={cursor}
        next={value?.length === limit ? (value.at(-1)?.seq ?? 0) + 1 : null}
      />
    </Panel>
  );
}

export function Mqtt(): JSX.Element {
  return useSession() === null ? (
    <Panel title="MQTT">
      <LoginHint />
    </Panel>
  ) : (
    <>
      <Sessions />
      <Retained />
    </>
  );
}
