// Renders the MQTT page, which lists the persistent sessions and the retained messages of the
// logged-in user's account.

import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { headerOf, messagesOf, type StoredMessage } from "../api/stored-messages.ts";
import { useFetched } from "../api/use-fetched.ts";
import { api, request, useSession } from "../session/session.ts";
import { ActionButton } from "../ui/action-button.tsx";
import { ago, bytes, count, dateTime, ErrorText, LoginHint, Name, Panel } from "../ui/format.tsx";
import { Expandable } from "../ui/message-view.tsx";
import { Payload, preview } from "../ui/payload.tsx";
import { type Column, CursorPager, emptyText, Pager, Table, useCursor } from "../ui/table.tsx";

const limit = 50;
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

const columns: readonly Column<MqttSession>[] = [
  { title: "Client ID", render: (one) => <Name text={one.client_id} /> },
  {
    title: "State",
    render: (one) => (
      <Name
        text={
          one.connected
            ? `connected to ${one.server}`
            : `disconnected ${one.disconnected_at ? ago(one.disconnected_at) : ""}`
        }
      />
    ),
  },
  {
    title: "Subscriptions",
    isOptional: true,
    render: (one) => (
      <Name
        text={
          one.subscriptions.map(({ filter, qos }) => `${filter} (QoS ${qos})`).join(", ") +
          (one.num_subscriptions > one.subscriptions.length
            ? `, … (${count(one.num_subscriptions)} in total)`
            : "")
        }
      />
    ),
  },
  { title: "Queued", isNumber: true, render: (one) => count(one.queued_messages) },
  {
    title: "Dropped",
    isNumber: true,
    isOptional: true,
    render: (one) => count(one.dropped_messages),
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

function Sessions(): JSX.Element {
  const [query, setQuery] = useState({ prefix: "", offset: 0 });
  const { value, error, reload } = useFetched(
    JSON.stringify(query),
    () => listSessions({ ...query, limit }),
    intervalMillis,
  );
  const actions: Column<MqttSession> = {
    title: "Actions",
    render: ({ client_id: id, connected, disconnected_at: since }) => (
      <div class="buttons">
        <ActionButton
          title="Delete session"
          isDestructive
          description={`Permanently deletes the session of ${id}, with its subscriptions and queued messages${connected ? ", and disconnects the client" : ""}.`}
          run={async (_, { confirm }) => {
            const [now] = (await listSessions({ prefix: id, limit: 1 })).sessions;
            if (now?.client_id === id && now.disconnected_at !== since) {
              confirm(
                `${id} has connected or disconnected since it was listed. Delete its session anyway?`,
              );
            }
            await request("$MQTT.API.SESSION.DELETE", JSON.stringify({ client_id: id }));
            return `Deleted the session of ${id}.`;
          }}
          onDone={reload}
        />
      </div>
    ),
  };
  return (
    <Panel title="Persistent sessions" note={value === null ? "" : count(value.total)}>
      <div class="filters">
        <label>
          Client ID begins with
          <input
            type="search"
            value={query.prefix}
            onInput={(event) => setQuery({ prefix: event.currentTarget.value, offset: 0 })}
          />
        </label>
      </div>
      <ErrorText text={error.startsWith("no responders") ? "" : error} />
      <Table
        label="Sessions"
        rows={value?.sessions ?? []}
        keyOf={(one) => one.client_id}
        columns={[...columns, actions]}
        empty={
          error.startsWith("no responders")
            ? "This account does not use MQTT."
            : emptyText({ value, error }, "No sessions.")
        }
      />
      <Pager
        offset={query.offset}
        limit={limit}
        total={value?.total ?? 0}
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
  const isUnused = /^(?:stream not found|no responders)/.test(error);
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
