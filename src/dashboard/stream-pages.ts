// Provides the dashboard's paginated stream list, and the details of one stream with its consumers. Like /jsz, it exposes
// statistics and configurations but no message contents.

import { byteTextOf, readableText } from "../base/byte-text.ts";
import { FirstInOrder } from "../base/first-in-order.ts";
import type { Gradual } from "../base/gradual.ts";
import { GradualList, GradualValue } from "../base/gradual-json.ts";
import type { ApiStream } from "../jetstream/api/api-context.ts";
import { consumerInfoJson } from "../jetstream/api/consumer-info.ts";
import { streamInfoJson, timeOf } from "../jetstream/api/stream-info.ts";
import type { JetStreamView } from "../monitor/server-view.ts";

const maxRows = 200;
const scanBatchSize = 100;
/** For a stream with more consumers than this, the list omits their progress, which would take too long to compute. */
const maxSummedConsumers = 50;

export interface StreamsQuery {
  /** "" selects all accounts. */
  readonly account: string;
  /** A substring of the name; "" matches all. */
  readonly search: string;
  readonly sort: string;
  readonly offset: number;
  readonly limit: number;
}

type Key = (stream: ApiStream) => number;

/** Sort keys, largest first. Any other value sorts by name. */
const orders: Readonly<Record<string, Key>> = {
  messages: ({ access }) => access.store.state.messages,
  bytes: ({ access }) => access.store.state.bytes,
  consumers: (stream) => stream.consumerCount,
  last: ({ access }) => access.store.state.lastTimeMicros,
};

export function streamsPage(jetStream: JetStreamView, wanted: StreamsQuery): object {
  return new GradualValue(() => pageOf(jetStream, wanted));
}

function* pageOf(jetStream: JetStreamView, wanted: StreamsQuery): Gradual<object> {
  const key = Object.hasOwn(orders, wanted.sort) ? orders[wanted.sort] : undefined;
  const { offset } = wanted;
  const limit = Math.min(wanted.limit, maxRows);
  const first = new FirstInOrder<Found>(inOrder, offset + limit);
  const part = wanted.search.toLowerCase();
  let total = 0;
  let looked = 0;
  for (const stream of streamsOf(jetStream, wanted.account)) {
    const { name, account } = stream.access;
    if (part === "" || readableText(name).toLowerCase().includes(part)) {
      first.add({ stream, name, account, size: key?.(stream) ?? 0 });
      total += 1;
    }
    looked += 1;
    if (looked % scanBatchSize === 0) {
      yield;
    }
  }
  const listed = first.items().slice(offset);
  return { total, streams: new GradualList(listed, ({ stream }) => row(jetStream, stream)) };
}

interface Found {
  readonly stream: ApiStream;
  readonly name: string;
  readonly account: string;
  readonly size: number;
}

function inOrder(one: Found, other: Found): number {
  if (one.size !== other.size) {
    return other.size - one.size;
  }
  if (one.name !== other.name) {
    return one.name < other.name ? -1 : 1;
  }
  return one.account < other.account ? -1 : 1;
}

export interface ConsumersQuery {
  readonly account: string;
  readonly stream: string;
  readonly offset: number;
  readonly limit: number;
}

/** Returns null if the stream does not exist. */
export function streamPage(jetStream: JetStreamView, wanted: ConsumersQuery): object | null {
  const stream = jetStream.account(wanted.account)?.stream(byteTextOf(wanted.stream)) ?? null;
  if (stream === null) {
    return null;
  }
  const consumers = [...stream.consumers()].sort((one, other) => (one.name < other.name ? -1 : 1));
  const listed = consumers.slice(wanted.offset, wanted.offset + Math.min(wanted.limit, maxRows));
  const { context } = jetStream;
  return {
    account: wanted.account,
    offline: stream.offlineReason,
    ...streamInfoJson(context, stream, { form: "info" }),
    consumers: new GradualList(listed, (consumer) => ({
      offline: consumer.offlineReason,
      ...consumerInfoJson(context, stream, consumer, true),
    })),
  };
}

/** "" selects all accounts. */
function* streamsOf(jetStream: JetStreamView, only: string): Iterable<ApiStream> {
  for (const account of jetStream.accounts) {
    if (account.isEnabled && (only === "" || only === account.name)) {
      yield* account.streams();
    }
  }
}

function row({ context }: JetStreamView, stream: ApiStream): object {
  const { access, consumerCount, offlineReason } = stream;
  const { state } = access.store;
  const { config } = access;
  return {
    account: access.account,
    name: readableText(access.name),
    offline: offlineReason,
    subjects: config.subjects,
    storage: config.storage,
    replicas: config.replicas,
    cluster: context.cluster?.status.shown(access.account, access.name) ?? {
      leader: context.serverName,
    },
    messages: state.messages,
    bytes: state.bytes,
    last: state.lastSequence === 0 ? null : timeOf(state.lastTimeMicros, state.lastRestNanos),
    consumers: consumerCount,
    ...(consumerCount > maxSummedConsumers ? {} : sums(stream)),
  };
}

/** Over all consumers of the stream: the largest pending count, and the totals of unacknowledged and redelivered messages. */
function sums(stream: ApiStream): object {
  let pending = 0;
  let unacknowledged = 0;
  let redelivered = 0;
  for (const consumer of stream.consumers()) {
    const status = consumer.status();
    pending = Math.max(pending, status.pending);
    unacknowledged += status.ackPending;
    redelivered += status.redelivered;
  }
  return { pending, unacknowledged, redelivered };
}
