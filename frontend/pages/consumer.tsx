// Renders the page of one consumer: its configuration, its progress, and the messages that it has
// not finished with.

import type { JSX } from "preact";
import { pathOf } from "../api/http.ts";
import type { ConsumerInfo, StreamInfo } from "../api/responses.ts";
import { messagesOf } from "../api/stored-messages.ts";
import { useFetched, useFollowed } from "../api/use-fetched.ts";
import { usePolled } from "../api/use-polled.ts";
import { AssetGraphs } from "../jetstream/asset-graphs.tsx";
import { BlockedKeys, backloggedCount, blockedKeyCount } from "../jetstream/blocked-keys.tsx";
import { ConsumerActions, filtersOf } from "../jetstream/consumer-actions.tsx";
import { DeadLetters } from "../jetstream/dead-letters.tsx";
import { StreamSettings } from "../jetstream/effects.ts";
import { StoredBody } from "../jetstream/message-body.tsx";
import { Message } from "../jetstream/messages.tsx";
import { Leader, Replicas } from "../jetstream/replicas.tsx";
import { Shown } from "../jetstream/shown-asset.tsx";
import { WaitingKeys } from "../jetstream/waiting-keys.tsx";
import { api, useSession } from "../session/session.ts";
import {
  age,
  ago,
  ConfigJson,
  count,
  countOrBound,
  Details,
  dateTime,
  ErrorText,
  LoginHint,
  Name,
  Panel,
  plural,
  subjectList,
  visible,
} from "../ui/format.tsx";
import { Expandable } from "../ui/message-view.tsx";
import { linkTo, type Route } from "../ui/route.ts";
import { useCursor } from "../ui/table.tsx";

const pendingListed = 10;
const blockedListed = 20;
/** Each filter needs its own requests, and a session may have only so many in progress. */
const maxFilters = 16;

interface ConsumerProps {
  readonly account: string;
  readonly stream: string;
  readonly consumer: ConsumerInfo;
}

function Missed({ messages }: { readonly messages: number }): JSX.Element {
  const removed = <em class="bad">{count(messages)}, removed by the stream's limits</em>;
  return (
    <>
      {messages === 0 ? "none" : removed} since the last restart or change of leader. Removals by a
      limit per subject, a TTL, a rollup or a purge are not counted.
    </>
  );
}

function oldestText(consumer: ConsumerInfo): string {
  const { oldest_unfinished: oldest, num_pending: pending, num_ack_pending: inFlight } = consumer;
  if (oldest === undefined) {
    return pending + inFlight === 0 ? "none" : "not known yet";
  }
  return `${age(oldest.seconds)} old, sequence ${oldest.stream_seq}`;
}

function Summary({ account, stream, consumer }: ConsumerProps): JSX.Element {
  const { config, delivered, cluster, missed } = consumer;
  const limit = Number(config["max_ack_pending"] ?? 0);
  const blocked = blockedKeyCount(consumer);
  const push = consumer.push_bound === true ? "a subscriber is bound" : "no subscriber";
  return (
    <Details
      rows={{
        Stream: (
          <a href={linkTo("stream", account, stream)}>
            <Name text={stream} />
          </a>
        ),
        Filter: <Name text={subjectList(filtersOf(config)) || "all subjects"} />,
        Clients:
          config["deliver_subject"] === undefined
            ? plural(consumer.num_waiting, "waiting pull")
            : push,
        Pending: `${countOrBound(consumer.num_pending, consumer.counting)}${consumer.paused === true ? `, paused until ${dateTime(String(config["pause_until"]))}` : ""}`,
        Unacknowledged: `${count(consumer.num_ack_pending)}${limit > 0 ? ` of at most ${count(limit)}` : ""}`,
        "Oldest unfinished message": oldestText(consumer),
        ...(blocked === 0 ? {} : { Blocked: <em class="bad">{plural(blocked, "key")}</em> }),
        Missed: <Missed messages={missed} />,
        Redelivered: count(consumer.num_redelivered),
        Delivered: `up to ${delivered.stream_seq}${delivered.last_active ? `, last ${ago(delivered.last_active)}` : ""}`,
        Acknowledged: `up to ${consumer.ack_floor.stream_seq}`,
        Leader: cluster === undefined ? "this server" : <Leader cluster={cluster} />,
        Replicas: <Replicas cluster={cluster} />,
      }}
    />
  );
}

function Unacknowledged({ account, stream, consumer }: ConsumerProps): JSX.Element {
  const { unacknowledged = [], num_ack_pending: total } = consumer;
  const isOwn = useSession()?.account === account;
  const blocked = blockedKeyCount(consumer);
  const note =
    unacknowledged.length < total
      ? `the oldest ${unacknowledged.length} of ${count(total)} in flight`
      : `${count(total)} in flight`;
  return (
    <Panel title="Unacknowledged messages" note={note}>
      {blocked === 0 ? null : (
        <p class="error">
          {plural(
            blocked,
            "message has failed and blocks its key",
            "messages have failed and block their keys",
          )}
          .
        </p>
      )}
      {total + blocked === 0 ? (
        <p class="quiet">No message is waiting for an acknowledgement.</p>
      ) : null}
      <ol class="messages">
        {unacknowledged.map(({ seq, deliveries, time }) => (
          <li key={seq}>
            <Expandable
              summary={
                <>
                  <b>{seq}</b>{" "}
                  {deliveries > 1 ? (
                    <em class="bad">redelivered, {deliveries} deliveries</em>
                  ) : (
                    "delivered once"
                  )}
                  <small>{ago(time)}</small>
                </>
              }
            >
              {isOwn ? <StoredBody stream={stream} seq={seq} /> : <LoginHint account={account} />}
            </Expandable>
          </li>
        ))}
      </ol>
    </Panel>
  );
}

/** `removed` is the number of messages that have left the stream. */
function Pending({
  stream,
  consumer,
  removed,
}: ConsumerProps & { readonly removed: number }): JSX.Element {
  const from = consumer.delivered.stream_seq + 1;
  const filters = filtersOf(consumer.config);
  const backlogged = backloggedCount(consumer);
  const wanted = Math.min(pendingListed, consumer.num_pending);
  const { value, error } = useFollowed(
    `${stream} ${filters}`,
    `${from} ${wanted} ${removed}`,
    async () => {
      const subjects = filters.length === 0 ? [""] : filters;
      if (subjects.length > maxFilters) {
        throw new Error(
          `Messages are not listed for a consumer with more than ${maxFilters} filters.`,
        );
      }
      const pages =
        wanted === 0
          ? []
          : subjects.map((subject) => messagesOf(stream, { subject, from, count: wanted }));
      return (await Promise.all(pages))
        .flat()
        .sort((one, other) => one.seq - other.seq)
        .slice(0, wanted);
    },
  );
  const total = countOrBound(consumer.num_pending, consumer.counting);
  const isFair = consumer.fair !== undefined;
  return (
    <Panel
      title="Pending messages"
      note={isFair || value === null ? total : `the next ${value.length} of ${total}`}
    >
      {isFair && wanted > 0 ? (
        <p class="quiet">
          A fair consumer delivers by key instead of in order. Only messages after sequence{" "}
          {from - 1} are listed.
        </p>
      ) : null}
      {backlogged === 0 ? null : (
        <p class="quiet">
          {plural(
            backlogged,
            "message is held back by its key",
            "messages are held back by their keys",
          )}
          .
        </p>
      )}
      <ErrorText text={error} />
      <ol class="messages">
        {(value ?? []).map((message) => (
          <Message key={message.seq} message={message} stream={stream} isEditable={false} />
        ))}
      </ol>
    </Panel>
  );
}

/** Finds the stream that stores the dead letter subject. */
function ConsumerDeadLetters({
  account,
  subject,
}: {
  readonly account: string;
  readonly subject: string;
}): JSX.Element {
  const { value, error } = useFetched(
    subject,
    async () => {
      const { streams } = await api<{ streams: readonly string[] | null }>("STREAM.NAMES", {
        subject,
      });
      const [stream] = streams ?? [];
      if (stream === undefined) {
        throw new Error(`No stream stores the dead letter subject ${subject}.`);
      }
      return { name: stream, ...(await api<Required<StreamInfo>>(`STREAM.INFO.${stream}`)) };
    },
    5000,
  );
  return value === null ? (
    <ErrorText text={error} />
  ) : (
    <Shown account={account} stream={value}>
      <DeadLetters stream={value.name} state={value.state} subject={subject} />
    </Shown>
  );
}

export function Consumer({ route }: { readonly route: Route }): JSX.Element {
  const [account = "", stream = "", name = ""] = route.names;
  const cursor = useCursor();
  const { value, error } = usePolled<StreamInfo>(
    pathOf("dashboard/stream", {
      account,
      name: stream,
      consumer: name,
      blocked_from: cursor.position ?? 1,
      limit: blockedListed,
    }),
    2000,
  );
  const isOwn = useSession()?.account === account;
  const [consumer] = value?.consumers ?? [];
  const title = `Consumer ${visible(name)}`;
  if (value === null || consumer === undefined) {
    return (
      <Panel title={title} note={visible(account)}>
        <ErrorText text={error || (value === null ? "" : value.offline || "consumer not found")} />
      </Panel>
    );
  }
  const props = { account, stream, consumer };
  const { last_seq: last = 0, messages = 0 } = value.state ?? {};
  const metadata = (consumer.config["metadata"] ?? {}) as Readonly<Record<string, string>>;
  const deadLetterSubject = metadata["midge.dead_letter.subject"] ?? "";
  return (
    <StreamSettings.Provider value={value.config}>
      <Shown
        account={account}
        stream={{ name: stream, created: value.created }}
        consumer={consumer}
      >
        <Panel title={title} note={visible(account)}>
          <ErrorText text={error || consumer.offline || (consumer.dead_letters?.problem ?? "")} />
          <Summary {...props} />
          <ConfigJson config={consumer.config} />
          {isOwn ? <ConsumerActions {...props} /> : <LoginHint account={account} />}
        </Panel>
        {consumer.fair && <WaitingKeys account={account} status={consumer.fair} />}
        <BlockedKeys {...props} cursor={cursor} />
        {value.history === undefined ? null : <AssetGraphs history={value.history} />}
        <Unacknowledged {...props} />
        {isOwn ? <Pending {...props} removed={last - messages} /> : null}
        {isOwn && deadLetterSubject !== "" ? (
          <ConsumerDeadLetters account={account} subject={deadLetterSubject} />
        ) : null}
      </Shown>
    </StreamSettings.Provider>
  );
}
