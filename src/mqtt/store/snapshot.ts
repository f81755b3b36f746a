// Converts the persistent sessions of an account to the chunks of a snapshot and back. A snapshot
// replaces the log entries before it.

import { unreachable } from "../../base/assert.ts";
import { utf8Length } from "../../base/text.ts";
import { type Delivery, deliveryOf } from "../message/delivery-queue.ts";
import { type Message, messageBytes } from "../message/message.ts";
import type { Subscription, Terms } from "../message/subscription.ts";
import { formatCodec, messageCodec, termsCodec, type Will, willCodec } from "./operations.ts";
import {
  appended,
  type Codec,
  count,
  decode,
  encode,
  flag,
  listOf,
  orNull,
  record,
  text,
  unicode,
  variants,
} from "./record-codec.ts";
import { SessionState } from "./session-state.ts";
import type { SessionFields, StoredSession } from "./stored-session.ts";
import { recoveredMessage } from "./text-recovery.ts";

/** A chunk ends when it has reached about this size. */
const chunkBytes = 256 * 1024;
const recordOverheadBytes = 48;

/** Completes a snapshot, and is written after its chunks. */
export interface SnapshotHead {
  readonly format: 1;
  /** The sequence of the last log message that the snapshot includes. */
  readonly upTo: number;
  /** The subject of the chunks. */
  readonly subject: string;
  readonly chunks: number;
  readonly bytes: number;
  /** Is set from release 1.8.0 on. Other snapshots may need `text-recovery.ts`. */
  readonly hasExactText?: boolean | undefined;
}

export const headCodec: Codec<SnapshotHead> = record({
  format: formatCodec,
  upTo: count,
  subject: text,
  chunks: count,
  bytes: count,
  hasExactText: appended(flag),
});

/**
 * The records after a session belong to it. Messages are numbered in the order of their records.
 */
type SnapshotRecord =
  | {
      readonly kind: "writer";
      readonly server: string;
      readonly number: number;
      readonly atMillis: number;
      /**
       * The record is repeated for each pending will, because release 1.0.0 cannot read a new kind
       * of record.
       */
      readonly pending?: { readonly client: string; readonly will: Will | null } | undefined;
    }
  | { readonly kind: "session"; readonly fields: SessionFields; readonly first: number }
  | {
      readonly kind: "subscription";
      readonly filter: string;
      readonly options: number;
      readonly id: number;
    }
  | { readonly kind: "held"; readonly packetId: number; readonly message: Message }
  | { readonly kind: "message"; readonly message: Message }
  | {
      readonly kind: "delivery";
      readonly message: number;
      readonly terms: Terms;
      readonly isReleased: boolean;
    }
  | { readonly kind: "finished" };

const fieldsCodec: Codec<SessionFields> = record({
  number: count,
  client: text,
  owner: orNull(record({ server: text, serverName: unicode, connection: count })),
  isResumed: flag,
  expirySeconds: count,
  detachedAtMillis: count,
  will: willCodec,
  unsent: count,
  dropped: count,
  user: appended(unicode),
  login: appended(listOf(text)),
});

const chunkCodec: Codec<readonly SnapshotRecord[]> = listOf(
  variants(
    {
      writer: {
        server: text,
        number: count,
        atMillis: count,
        pending: appended(record({ client: text, will: willCodec })),
      },
      session: { fields: fieldsCodec, first: count },
      subscription: { filter: text, options: count, id: count },
      held: { packetId: count, message: messageCodec },
      message: { message: messageCodec },
      delivery: { message: count, terms: termsCodec, isReleased: flag },
      finished: {},
    },
    {
      message: (input) => ({ kind: "message", message: messageCodec.read(input) }),
      delivery: (input) => ({
        kind: "delivery",
        message: count.read(input),
        terms: termsCodec.read(input),
        isReleased: flag.read(input),
      }),
    },
  ),
);

interface FrozenSession {
  readonly fields: SessionFields;
  readonly first: number;
  readonly subscriptions: readonly Subscription[];
  readonly unreleased: readonly (readonly [number, Message])[];
  readonly deliveries: readonly (Delivery | null)[];
}

/**
 * Copies the references of the state now, and encodes one chunk at each step, while the state may
 * change.
 */
export function snapshotChunks(state: SessionState): Iterator<Uint8Array, undefined> {
  const writers = Array.from(state.writers, ([server, writer]) => ({
    kind: "writer" as const,
    server,
    ...writer,
  }));
  const wills = Array.from(state.pendingWills, ([client, { server, will }]) => ({
    kind: "writer" as const,
    server,
    ...(state.writers.get(server) ?? { number: 0, atMillis: 0 }),
    pending: { client, will },
  }));
  const sessions = Array.from(
    state.sessions.values(),
    ({ queue, subscriptions, unreleased, ...fields }) => ({
      fields,
      first: queue.first,
      subscriptions: [...subscriptions.values()],
      unreleased: [...(unreleased ?? [])],
      deliveries: queue.list(),
    }),
  );
  return chunksOf(recordsOf(writers.concat(wills), sessions));
}

function* recordsOf(
  writers: readonly SnapshotRecord[],
  sessions: readonly FrozenSession[],
): Generator<SnapshotRecord> {
  yield* writers;
  const numbers = new Map<Message, number>();
  for (const { fields, first, subscriptions, unreleased, deliveries } of sessions) {
    yield { kind: "session", fields, first };
    yield* subscriptions.map((subscription) => ({
      kind: "subscription" as const,
      ...subscription,
    }));
    yield* unreleased.map(([packetId, message]) => ({ kind: "held" as const, packetId, message }));
    for (const delivery of deliveries) {
      if (delivery === null) {
        yield { kind: "finished" };
        continue;
      }
      const { message, isReleased } = delivery;
      if (!numbers.has(message)) {
        numbers.set(message, numbers.size);
        yield { kind: "message", message };
      }
      yield { kind: "delivery", message: numbers.get(message) ?? 0, terms: delivery, isReleased };
    }
  }
}

function sizeOf(one: SnapshotRecord): number {
  switch (one.kind) {
    case "writer":
      return one.pending?.will
        ? utf8Length(one.pending.client) + messageBytes(one.pending.will.message)
        : 0;
    case "session":
      return (
        utf8Length(one.fields.client) +
        (one.fields.will === null ? 0 : messageBytes(one.fields.will.message))
      );
    case "subscription":
      return utf8Length(one.filter);
    case "held":
    case "message":
      return messageBytes(one.message);
    default:
      return 0;
  }
}

function* chunksOf(records: Iterable<SnapshotRecord>): Generator<Uint8Array, undefined> {
  let chunk: SnapshotRecord[] = [];
  let bytes = 0;
  for (const one of records) {
    const size = recordOverheadBytes + sizeOf(one);
    if (bytes > 0 && bytes + size > chunkBytes) {
      yield encode(chunkCodec, chunk);
      chunk = [];
      bytes = 0;
    }
    chunk.push(one);
    bytes += size;
  }
  yield encode(chunkCodec, chunk);
}

/** Builds a state from chunks, in order. */
export class SnapshotReader {
  readonly state: SessionState = new SessionState();
  /** The number of chunks that were readable. */
  chunks = 0;
  readonly #messages: Message[] = [];
  readonly #hasExactText: boolean;
  #session: StoredSession | null = null;

  constructor(hasExactText = true) {
    this.#hasExactText = hasExactText;
  }

  add(chunk: Uint8Array): void {
    const records = decode(chunkCodec, chunk);
    this.chunks += records === null ? 0 : 1;
    for (const one of records ?? []) {
      if (one.kind === "writer") {
        const { server, number, atMillis, pending } = one;
        this.state.writers.set(server, { number, atMillis });
        if (pending?.will) {
          this.state.pendingWills.set(pending.client, { server, will: pending.will });
        }
      } else if (one.kind === "session") {
        this.#session = this.state.add(one.fields, one.first);
      } else if (this.#session !== null) {
        this.#addTo(this.#session, one);
      } else {
        this.state.skipped += 1;
      }
    }
  }

  #addTo(
    session: StoredSession,
    one: Exclude<SnapshotRecord, { kind: "writer" | "session" }>,
  ): void {
    switch (one.kind) {
      case "subscription":
        this.state.subscribe(session, one);
        return;
      case "held":
        this.state.addUnreleased(session, one.packetId, one.message);
        return;
      case "message": {
        const message = this.#hasExactText ? one.message : recoveredMessage(one.message);
        this.state.recovery.count += message === one.message ? 0 : 1;
        this.#messages.push(message);
        return;
      }
      case "delivery": {
        const message = this.#messages[one.message];
        this.state.skipped += message === undefined ? 1 : 0;
        this.state.append(
          session,
          message === undefined ? null : deliveryOf(message, one.terms, one.isReleased),
        );
        return;
      }
      case "finished":
        session.queue.add(null);
        return;
      default:
        unreachable(one);
    }
  }
}
