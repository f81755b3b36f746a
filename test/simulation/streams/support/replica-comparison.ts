// Compares the replicas of a stream: their state and consumers as /jsz reports them, and their
// messages one by one.

import { MessageView } from "../../../../src/jetstream/store/message-view.ts";
import type { Stream } from "../../../../src/jetstream/stream/stream.ts";
import type { StreamCluster } from "./stream-cluster.ts";

const timeoutMillis = 40_000;
const pauseMillis = 500;

interface ConsumerDetail {
  readonly name: string;
  readonly delivered: object;
  readonly ack_floor: object;
  readonly num_ack_pending: number;
  readonly num_pending: number;
}

interface StreamDetail {
  readonly name: string;
  readonly state: { readonly lost?: { readonly msgs: readonly number[] } };
  readonly consumer_detail?: readonly ConsumerDetail[];
}

interface Page {
  readonly server: { readonly name: string };
  readonly data: { readonly account_details?: readonly { stream_detail?: StreamDetail[] }[] };
}

/** Returns each server's state of the stream, or null if not all servers report it yet. */
async function replicasOf(
  cluster: StreamCluster,
  stream: string,
): Promise<ReadonlyMap<string, string> | null> {
  const servers = cluster.alive.length;
  const options = JSON.stringify({ accounts: true, streams: true, consumer: true });
  const count = { answers: 0 };
  const answers = await cluster
    .administrator(cluster.alive[0] ?? 0)
    .requestMany("$SYS.REQ.SERVER.PING.JSZ", options, () => {
      count.answers++;
      return count.answers === servers;
    });
  const found = new Map<string, string>();
  for (const { body } of answers ?? []) {
    const { server, data } = JSON.parse(body) as Page;
    const streams = data.account_details?.flatMap(({ stream_detail = [] }) => stream_detail);
    const here = streams?.find(({ name }) => name === stream);
    if (here !== undefined) {
      found.set(server.name, told(here));
    }
  }
  return answers === null ? null : found;
}

function told({ state, consumer_detail = [] }: StreamDetail): string {
  const consumers = consumer_detail.map((consumer) => {
    const { name, delivered, ack_floor: floor, num_ack_pending: open } = consumer;
    return { name, delivered: sequencesOf(delivered), floor: sequencesOf(floor), open };
  });
  consumers.sort((one, other) => one.name.localeCompare(other.name));
  const { lost, ...others } = state;
  // Ignore damage that affected no message.
  const isLost = lost !== undefined && lost.msgs.length > 0;
  return JSON.stringify({ state: isLost ? state : others, consumers });
}

function sequencesOf(place: object): readonly unknown[] {
  const { consumer_seq: own, stream_seq: of } = place as Record<string, unknown>;
  return [own, of];
}

/** Returns a summary of the state of the three replicas, if they agree. */
export async function agreedReplica(cluster: StreamCluster, stream: string): Promise<string> {
  const [replica = ""] = await untilAll(
    cluster,
    stream,
    "the replicas differ",
    (replicas) => replicas.length === 3 && replicas.every((one) => one === replicas[0]),
  );
  const { state, consumers } = JSON.parse(replica) as {
    readonly state: Record<string, number>;
    readonly consumers: readonly { readonly floor: readonly number[]; readonly open: number }[];
  };
  const range = `${state["messages"]} messages, ${state["first_seq"]} to ${state["last_seq"]}`;
  const floors = consumers.map(
    ({ floor, open }) => `; acknowledged up to ${floor[1]}, ${open} open`,
  );
  return `${range}${floors.join("")}`;
}

/**
 * Waits until all replicas have the same state, consumers and messages, and returns the messages.
 * Every message is read from each server's own store. Reading may uncover damage, which the server
 * then has time to repair.
 */
export async function untilReplicasAgree(
  cluster: StreamCluster,
  stream: string,
): Promise<readonly StoredMessage[]> {
  let difference: string | null = null;
  const areEqual = (replicas: readonly string[]): boolean => {
    difference = firstDifference(cluster, stream);
    return difference === null && replicas.every((one) => one === replicas[0]);
  };
  try {
    await untilAll(cluster, stream, `the replicas of ${stream} differ`, areEqual);
  } catch (failure) {
    throw difference === null ? failure : new Error(difference, { cause: failure });
  }
  const [first] = localReplicas(cluster, stream).values();
  return first === undefined ? [] : messagesOf(first);
}

export interface StoredMessage {
  readonly sequence: number;
  readonly subject: string;
  readonly timeNanos: bigint;
  readonly headers: string;
  readonly body: string;
}

/** The replicas of a stream on the running servers, by server index. */
export function localReplicas(cluster: StreamCluster, name: string): ReadonlyMap<number, Stream> {
  const found = new Map<number, Stream>();
  for (const at of cluster.alive) {
    const stream = cluster.server(at)?.jetStream.engine?.account("$G")?.stream(name)?.stream;
    if (stream) {
      found.set(at, stream);
    }
  }
  return found;
}

export function messagesOf({ store }: Stream): readonly StoredMessage[] {
  const messages: StoredMessage[] = [];
  const view = new MessageView();
  const { firstSequence, lastSequence } = store.state;
  for (let sequence = Math.max(1, firstSequence); sequence <= lastSequence; sequence++) {
    if (store.read(sequence, view)) {
      const { subject, timeNanos } = view;
      const [headers, body] = [textOf(view.headers), textOf(view.body)];
      messages.push({ sequence, subject, timeNanos, headers, body });
    }
  }
  return messages;
}

function textOf({ buffer, byteOffset, length }: Uint8Array): string {
  return Buffer.from(buffer, byteOffset, length).toString("latin1");
}

function firstDifference(cluster: StreamCluster, stream: string): string | null {
  const [first, ...others] = [...localReplicas(cluster, stream)].map(([at, replica]) => ({
    at,
    messages: messagesOf(replica),
  }));
  const shown = (message: StoredMessage | undefined): string =>
    message === undefined ? "nothing" : `${message.sequence} "${message.body.slice(0, 30)}"`;
  for (const { at, messages } of others) {
    for (let index = 0; index < Math.max(messages.length, first?.messages.length ?? 0); index++) {
      const [one, other] = [first?.messages[index], messages[index]];
      if (!Bun.deepEquals(one, other)) {
        return `the messages of ${stream} differ: server ${first?.at} has ${shown(one)} where server ${at} has ${shown(other)}`;
      }
    }
  }
  return null;
}

/** Waits until no replica reports lost messages. */
export async function untilNothingIsLost(cluster: StreamCluster, stream: string): Promise<void> {
  await untilAll(cluster, stream, "messages are lost", () => true);
}

async function untilAll(
  cluster: StreamCluster,
  stream: string,
  fault: string,
  areRight: (replicas: readonly string[]) => boolean,
): Promise<readonly string[]> {
  let last: ReadonlyMap<string, string> | null = null;
  for (let left = timeoutMillis; left > 0; left -= pauseMillis) {
    await cluster.pause(pauseMillis);
    last = (await replicasOf(cluster, stream)) ?? last;
    const replicas = [...(last?.values() ?? [])];
    const isWhole = replicas.every((one) => !one.includes('"lost"'));
    if (replicas.length > 0 && isWhole && areRight(replicas)) {
      return replicas;
    }
  }
  const lines = [...(last ?? [])].map(([server, text]) => `${server}: ${text}`);
  throw new Error(`${fault}:\n${lines.join("\n")}`);
}
