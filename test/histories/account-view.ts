// Reads the whole contents of an account's streams, and the state of each consumer as the
// deliveries that it still makes.

import { createInbox, type Msg } from "@nats-io/transport-node";
import type { ApiSession, Json } from "../support/nats-stores/api-session.ts";
import { waitUntil, within } from "../support/wait-until.ts";

export type View = Record<string, Json>;

/** More than any stream of a history contains, and no more than the default `max_ack_pending`. */
const maxMessages = 1000;
const silenceMillis = 2000;

/** Keyed by stream and aspect. It changes the streams and consumers. */
export async function viewOf(session: ApiSession): Promise<View> {
  const view: View = {};
  for (const name of (await session.require("STREAM.NAMES")).streams ?? []) {
    const { config, state } = await session.require(`STREAM.INFO.${name}`, {
      subjects_filter: ">",
    });
    const messages = await messagesOf(session, name);
    view[`${name} config`] = settingsOf(config);
    view[`${name} state`] = [state.messages, state.bytes, state.last_seq, state.subjects ?? {}];
    view[`${name} messages`] = messages.map(
      ({ seq, subject, time, hdrs, data }) =>
        `${seq} ${subject} ${time} ${Bun.hash(`${hdrs} ${data}`)}`,
    );
    const sequences = messages.map(({ seq }) => seq);
    const consumers: string[] = (await session.require(`CONSUMER.NAMES.${name}`)).consumers ?? [];
    for (const consumer of consumers.sort()) {
      view[`${name} consumer ${consumer}`] = await consumerView(session, name, consumer, sequences);
    }
    view[`${name} next sequence`] = (
      await session.publish(`${name}.next`, "", { "Nats-Msg-Id": "next" })
    ).seq;
  }
  return view;
}

async function messagesOf(session: ApiSession, stream: string): Promise<Json[]> {
  const messages: Json[] = [];
  for (;;) {
    const request = { seq: (messages.at(-1)?.seq ?? 0) + 1, next_by_subj: ">" };
    const { message } = await session.api(`STREAM.MSG.GET.${stream}`, request);
    if (message === undefined) {
      return messages;
    }
    messages.push(message);
  }
}

/**
 * The API does not list unacknowledged messages. A NAK of every stored message makes the consumer
 * deliver exactly those again.
 */
async function consumerView(
  session: ApiSession,
  stream: string,
  name: string,
  sequences: readonly number[],
): Promise<Json> {
  const { config, delivered } = await session.require(`CONSUMER.INFO.${stream}.${name}`);
  const ackSubject = (sequence: number): string =>
    `$JS.ACK.${stream}.${name}.1.${sequence}.${delivered.consumer_seq}.0.0`;
  const naks = sequences.filter((sequence) => sequence <= delivered.stream_seq);
  for (const sequence of naks) {
    session.connection.publish(ackSubject(sequence), "-NAK");
  }
  if (naks.length > 0) {
    // An unknown kind of acknowledgement changes nothing. Its reply shows that the NAKs before it
    // were handled.
    await session.connection.request(ackSubject(delivered.stream_seq), "?", { timeout: 20_000 });
  }
  const deliveries = (await pull(session, stream, name, maxMessages))
    .map(({ reply = "" }) => reply.split(".").slice(-5).map(Number))
    .sort(([, one = 0], [, other = 0]) => one - other)
    .map(([count, sequence]) => `${sequence} #${count}`);
  return { config: settingsOf(config), delivered: delivered.consumer_seq, deliveries };
}

/** Returns the messages that the consumer can deliver now, up to `batch`. */
export async function pull(
  session: ApiSession,
  stream: string,
  consumer: string,
  batch: number,
): Promise<Msg[]> {
  const { connection } = session;
  const subject = `$JS.API.CONSUMER.MSG.NEXT.${stream}.${consumer}`;
  // A stalled server may reply to an earlier attempt, so every inbox stays subscribed.
  using inboxes = new DisposableStack();
  const messages: Msg[] = [];
  const attempt = async (): Promise<Msg[] | null> => {
    const { promise: ended, resolve } = Promise.withResolvers<number>();
    const inbox = connection.subscribe(createInbox(), {
      callback: (_, message) => {
        if (!message.reply || messages.push(message) >= batch) {
          resolve(message.headers?.code ?? 0);
        }
      },
    });
    inboxes.defer(() => inbox.unsubscribe());
    const reply = inbox.getSubject();
    connection.publish(subject, JSON.stringify({ batch, no_wait: true }), { reply });
    let status = await within(subject, ended, silenceMillis).catch(() => null);
    if (status === null) {
      // 2.9 keeps a request waiting if it has miscounted the remaining messages. A request is lost
      // during an election.
      const { num_waiting } = await session.require(`CONSUMER.INFO.${stream}.${consumer}`);
      status = await within(subject, ended, silenceMillis).catch(() => (num_waiting > 0 ? 0 : 503));
    }
    return status === 503 && messages.length === 0 ? null : messages;
  };
  return await waitUntil(subject, attempt, 40_000);
}

/**
 * Leaves out what depends on the server's version: its own metadata, and settings that are reported
 * although they are unset.
 */
function settingsOf({ metadata: _, ...config }: Json): Json {
  const unset = ["false", "0", '""', '"none"', "{}", "null"];
  return Object.fromEntries(
    Object.entries(config).filter(([, value]) => !unset.includes(JSON.stringify(value))),
  );
}

/** One line for each aspect that differs. */
export function differences(expected: View, found: View): string[] {
  return [...new Set([...Object.keys(expected), ...Object.keys(found)])]
    .filter((key) => !Bun.deepEquals(expected[key], found[key]))
    .flatMap((key) => {
      const [one, other] = [expected[key], found[key]];
      if (one?.constructor === Object && other?.constructor === Object) {
        return differences(one, other).map((line) => `${key} ${line}`);
      }
      const isList = typeof one?.[0] === "string" || typeof other?.[0] === "string";
      const only = (own: Json, rest: Json): string =>
        JSON.stringify(
          isList && Array.isArray(own) ? own.filter((item) => !rest?.includes(item)) : own,
        )?.slice(0, 300);
      return `${key}: nats-server ${only(one, other)}, Midge ${only(other, one)}`;
    });
}
