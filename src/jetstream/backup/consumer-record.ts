// Converts a consumer's configuration and state to and from their backup formats: JSON in version 2
// archives, and nats-server's own files in version 1 backups.

import { concatBytes, utf8Text } from "../../base/bytes.ts";
import { atOnce, type Gradual } from "../../base/gradual.ts";
import { SequenceSet } from "../../base/sequence-set.ts";
import { utf8Bytes } from "../../base/text.ts";
import { bigNanosPerMilli, millisPerSecond } from "../../base/time-units.ts";
import { parseJsonText } from "../../formats/exact-json.ts";
import { atMostInt64, goJson } from "../../formats/go-json.ts";
import {
  bits64,
  decodeText,
  type Kind,
  maybe,
  plainText,
  sequence,
  shape,
  timeNanos,
} from "../../formats/json-kinds.ts";
import type { ConsumerConfig } from "../consumer/config/consumer-config.ts";
import { consumerConfigJson, consumerConfigKind } from "../consumer/config/consumer-config-json.ts";
import { keyOrderOf } from "../consumer/config/key-order-config.ts";
import type { BackedUpPending, ConsumerBackup } from "../consumer/state/consumer-backup.ts";
import {
  dumpFilterChange,
  loadFilterChange,
  maxLoadedSetBytes,
} from "../consumer/state/order-state.ts";
import { BackupError } from "./backup-error.ts";
import type { FieldReader } from "./field-reader.ts";

const stateMagic = 22;
/** The most backlogged messages that a backup lists as pending for nats-server. */
const maxBackloggedAsPending = 10_000;
/** One step encodes this many pending or redelivered messages, in about a millisecond. */
const maxMembersPerStep = 4096;

export interface ConsumerRecord {
  readonly config: ConsumerConfig;
  readonly state: ConsumerBackup;
}

/**
 * nats-server's format has no backlogged messages. A consumer that has any gets an additional
 * `midge_state` or `midge_fair_state` with the exact state. nats-server ignores that, and also
 * `midge_tracked_from`, which only the consumer of a work queue has, and `midge_initial_up_to`,
 * which a `last_per_subject` consumer has until it has delivered its initial messages, and a
 * fair consumer's `midge_filter_change`.
 */
export function* consumerRecordParts(
  { config, state }: ConsumerRecord,
  isOfQueue: boolean,
): Gradual<readonly Uint8Array[]> {
  // The sets belong to the consumer, so they are read before the first pause.
  const { backlogged, filterChange } = state;
  const backlogText = backlogged?.size ? backlogged.dump().toBase64() : undefined;
  const standard = withoutBacklogged(state, config);
  const others = goJson({
    config: consumerConfigJson(config),
    midge_tracked_from: isOfQueue ? state.trackedFrom : undefined,
    midge_initial_up_to: state.resume,
    midge_held_back: backlogText,
    midge_filter_change: filterChange && dumpFilterChange(filterChange).toBase64(),
  });
  const parts = [utf8Bytes(others.slice(0, -1))];
  yield* writeState(parts, "state", standard);
  if (backlogText !== undefined) {
    // For any other consumer, release 2.0 would take the position in `midge_state`, but drop the
    // backlog.
    const keepsBacklog = isOfQueue || keyOrderOf(config)?.isStrict === true;
    yield* writeState(parts, keepsBacklog ? "midge_state" : "midge_fair_state", state);
  }
  parts.push(utf8Bytes("}"));
  return parts;
}

/** Encodes the record in one step, so the caller must limit its lists. */
export function consumerRecordJson(record: ConsumerRecord, isOfQueue = false): Uint8Array {
  return concatBytes(atOnce(consumerRecordParts(record, isOfQueue)));
}

/**
 * Lists the backlogged messages as pending. If there are too many, or a pending message is never
 * delivered again, delivery restarts at the ack floor instead.
 */
function withoutBacklogged(state: ConsumerBackup, { maxDeliver }: ConsumerConfig): ConsumerBackup {
  const { backlogged, deliveredStream, deliveredConsumer, floorStream, floorConsumer } = state;
  if (backlogged === undefined) {
    return state;
  }
  if (
    backlogged.countBetween(0, deliveredStream) > (maxDeliver === 1 ? 0 : maxBackloggedAsPending)
  ) {
    const delivered = { deliveredStream: floorStream, deliveredConsumer: floorConsumer };
    return { ...state, ...delivered, pending: [], redelivered: new Map() };
  }
  const pending = [...state.pending];
  backlogged.eachRun((first, last) => {
    for (let at = first; at <= Math.min(last, deliveredStream); at++) {
      pending.push({ sequence: at, consumerSequence: deliveredConsumer, timeMillis: 0 });
    }
    return last < deliveredStream;
  });
  return { ...state, pending };
}

/** Appends a member to an object that already has one. */
function* writeState(parts: Uint8Array[], key: string, state: ConsumerBackup): Gradual<void> {
  const positions = goJson({
    delivered: pairJson(state.deliveredConsumer, state.deliveredStream),
    ack_floor: pairJson(state.floorConsumer, state.floorStream),
  });
  parts.push(utf8Bytes(`,"${key}":${positions.slice(0, -1)}`));
  yield* writeBySequence(parts, "pending", state.pending, (pending) => {
    const nanos = atMostInt64(BigInt(pending.timeMillis) * bigNanosPerMilli);
    return `"${pending.sequence}":{"Sequence":${pending.consumerSequence},"Timestamp":${nanos}}`;
  });
  yield* writeBySequence(parts, "redelivered", state.redelivered, ([at, n]) => `"${at}":${n}`);
  parts.push(utf8Bytes("}"));
}

/** Omits an empty object, as nats-server does. */
function* writeBySequence<Item>(
  parts: Uint8Array[],
  key: string,
  items: Iterable<Item>,
  memberOf: (item: Item) => string,
): Gradual<void> {
  let text = "";
  let count = 0;
  for (const item of items) {
    text += `${count === 0 ? `,"${key}":{` : ","}${memberOf(item)}`;
    if (++count % maxMembersPerStep === 0) {
      parts.push(utf8Bytes(text));
      text = "";
      yield;
    }
  }
  if (count > 0) {
    parts.push(utf8Bytes(`${text}}`));
  }
}

function pairJson(consumer: number, stream: number): object {
  return { consumer_seq: consumer, stream_seq: stream };
}

/** Decodes an object whose keys are sequences. */
function bySequence<T>(kind: Kind<T>): Kind<readonly (readonly [number, T])[]> {
  return {
    zero: [],
    typeName: `map[uint64]${kind.typeName}`,
    read(value, state): readonly (readonly [number, T])[] {
      if (!(value instanceof Map)) {
        state.refuseType(value, this.typeName);
        return [];
      }
      return [...value].map(([key, each]) => {
        const at = Number(key);
        if (!Number.isSafeInteger(at) || at <= 0) {
          state.refuseType(key, "uint64");
        }
        return [at, kind.read(each, state)] as const;
      });
    },
  };
}

const pairKind = shape("server.SequencePair", { consumer_seq: sequence, stream_seq: sequence });
const stateKind = shape("server.ConsumerState", {
  delivered: pairKind,
  ack_floor: pairKind,
  pending: bySequence(shape("server.Pending", { sequence, timestamp: bits64 })),
  redelivered: bySequence(sequence),
});
const recordKind = shape("server.SnapshotConsumerState", {
  config: consumerConfigKind,
  state: stateKind,
  midge_state: maybe(stateKind),
  midge_fair_state: maybe(stateKind),
  midge_held_back: plainText,
  midge_filter_change: plainText,
  midge_tracked_from: sequence,
  midge_initial_up_to: sequence,
});

/** Throws BackupError. */
export function readConsumerRecord(name: string, bytes: Uint8Array): ConsumerRecord {
  const text = utf8Text(bytes);
  const decoded = decodeText(text, recordKind);
  const [value] = parseJsonText(text).values;
  if (!decoded.ok) {
    throw new BackupError(`failed to decode consumer "${name}" state: ${decoded.refusal}`);
  }
  for (const part of ["config", "state"]) {
    if (!(value instanceof Map) || !value.has(part)) {
      throw new BackupError(`consumer "${name}" is missing ${part}`);
    }
  }
  const { config, midge_held_back: backlogged, midge_filter_change: change } = decoded.value;
  const exact = decoded.value.midge_state ?? decoded.value.midge_fair_state;
  const state = exact ?? decoded.value.state;
  const resume =
    config.deliverPolicy === "last_per_subject" ? decoded.value.midge_initial_up_to : 0;
  return {
    config,
    state: {
      deliveredConsumer: state.delivered.consumer_seq,
      deliveredStream: state.delivered.stream_seq,
      floorConsumer: state.ack_floor.consumer_seq,
      floorStream: state.ack_floor.stream_seq,
      pending: state.pending.map(([at, pending]) => ({
        sequence: at,
        consumerSequence: pending.sequence,
        timeMillis: Number(pending.timestamp / bigNanosPerMilli),
      })),
      redelivered: new Map(state.redelivered),
      trackedFrom: decoded.value.midge_tracked_from || undefined,
      ...(resume > 0 && { resume }),
      ...(exact !== null && {
        backlogged: readBase64(name, "held-back messages", backlogged, (set) =>
          SequenceSet.load(set, maxLoadedSetBytes),
        ),
      }),
      ...(change !== "" && {
        filterChange: readBase64(name, "filter change", change, loadFilterChange),
      }),
    },
  };
}

function readBase64<T>(
  name: string,
  what: string,
  base64: string,
  load: (bytes: Uint8Array) => T | null,
): T {
  let loaded: T | null = null;
  try {
    loaded = load(Uint8Array.fromBase64(base64));
  } catch {
    // The text is not base64.
  }
  if (loaded === null) {
    throw new BackupError(`failed to decode consumer "${name}" state: invalid ${what}`);
  }
  return loaded;
}

const metaKind = shape("server.FileConsumerInfo", { created: timeNanos });

/** Decodes a consumer's `meta.inf` file. Throws BackupError. */
export function readConsumerMeta(
  name: string,
  bytes: Uint8Array,
): { readonly config: ConsumerConfig; readonly createdNanos: bigint | null } {
  const text = utf8Text(bytes);
  const config = decodeText(text, consumerConfigKind);
  const meta = decodeText(text, metaKind);
  if (!config.ok || !meta.ok) {
    throw new BackupError(`error restoring consumer ["${name}"]: its configuration cannot be read`);
  }
  return { config: config.value, createdNanos: meta.value.created };
}

/** Decodes a consumer's `o.dat` file. Throws the reader's error. */
export function readConsumerState(reader: FieldReader): ConsumerBackup {
  const [magic, version] = [reader.byte(), reader.byte()];
  if (magic !== stateMagic || version < 1 || version > 2) {
    throw reader.malformed();
  }
  // Version 1 of the file stores the next sequences to deliver, relative to the ack floor.
  const isOld = version === 1;
  const delivered = (floor: number): number =>
    reader.exact(reader.number() + (isOld && floor > 1 ? floor - 1 : 0));
  // Differences are stored modulo 2^64, because a sequence may be below the floor.
  const relativeTo = (floor: number): number =>
    reader.exact(Number(BigInt.asUintN(64, reader.wide() + BigInt(floor))));
  const [floorConsumer, floorStream] = [reader.number(), reader.number()];
  const [deliveredConsumer, deliveredStream] = [delivered(floorConsumer), delivered(floorStream)];
  const pending: BackedUpPending[] = [];
  const count = reader.number();
  const base = count > 0 ? Number(reader.signed()) : 0;
  while (pending.length < count) {
    const at = relativeTo(floorStream);
    const consumerSequence = isOld ? 0 : relativeTo(floorConsumer);
    const seconds = Number(reader.signed());
    const timeMillis = Math.max(0, (isOld ? base + seconds : base - seconds) * millisPerSecond);
    pending.push({ sequence: at, consumerSequence, timeMillis });
  }
  const redelivered = new Map<number, number>();
  for (let left = reader.number(); left > 0; left--) {
    redelivered.set(relativeTo(floorStream), reader.number());
  }
  return { floorConsumer, floorStream, deliveredConsumer, deliveredStream, pending, redelivered };
}
