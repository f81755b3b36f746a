// Converts the positions in a mirror or sources that a backup or a migration carries to the state
// of an `origins` journal. Both come from a client, so they are validated here.

import { bigNanosPerMicro } from "../../../base/time-units.ts";
import { omitEmpty } from "../../../formats/go-json.ts";
import { parseJson } from "../../../formats/json-fields.ts";
import {
  decodeText,
  type Kind,
  listOf,
  plainText,
  sequence,
  shape,
} from "../../../formats/json-kinds.ts";
import { isMigrationCopy, migrationSourcesKey } from "../../../protocol/migration-copy.ts";
import type { StreamConfig, StreamSourceConfig } from "../config/stream-config.ts";
import { sourceKind } from "../config/stream-config-json.ts";
import { withReservations } from "../work-queue/reserved-filters.ts";
import { mirrorState, positionIn } from "./mirror-position.ts";
import { OriginHistory } from "./origin-history.ts";
import { type HashOf, sourceIndexName } from "./source-header.ts";
import { startOf } from "./source-start.ts";
import { detailsOf, newPosition, type Position, positionsState } from "./stored-position.ts";

/** An identity is written into headers. */
const identityForm = /^\w{0,64}$/;
/** Later times do not fit into 64 bits as nanoseconds. */
const timeRangeMillis = 9e12;

/** The field `midge_origins` of a backup's state. */
export interface BackedUpOrigins {
  readonly mirror_offset: number;
  readonly mirror_history: string;
  readonly reserved_filters: readonly string[];
  readonly sources: readonly {
    readonly name: string;
    readonly seq: number;
    readonly identity: string;
    readonly seen_ms: number;
    readonly start_us: number;
    /** JSON text. */
    readonly details: string;
  }[];
}

export const backedUpOriginsKind: Kind<BackedUpOrigins> = shape("BackedUpOrigins", {
  mirror_offset: sequence,
  mirror_history: plainText,
  reserved_filters: listOf(plainText),
  sources: listOf(
    shape("SourcePosition", {
      name: plainText,
      seq: sequence,
      identity: plainText,
      seen_ms: sequence,
      start_us: sequence,
      details: plainText,
    }),
  ),
});

const migratedKind = shape("SourcePositions", {
  up_to: sequence,
  positions: listOf(shape("SourcePosition", { source: sourceKind, seq: sequence })),
});

export function backedUpSource(indexName: string, position: Position): object {
  const { sequence: seq, identity, seenMillis, startMicros } = position;
  return {
    name: indexName,
    seq,
    identity,
    seen_ms: omitEmpty(seenMillis),
    start_us: omitEmpty(startMicros),
    details: JSON.stringify(detailsOf(position)),
  };
}

/** Returns null if the backup has nothing that applies to this configuration. */
export function restoredOrigins(
  backedUp: BackedUpOrigins,
  config: StreamConfig,
  lastSequence: number,
): readonly unknown[] | null {
  const positions = restoredPositions(backedUp, config, lastSequence);
  const reservations = backedUp.reserved_filters.map((pattern) => [0, pattern] as const);
  return config.retention === "workqueue" && reservations.length > 0
    ? withReservations(positions ?? [], reservations)
    : positions;
}

function restoredPositions(
  { mirror_offset: offset, mirror_history: samples, sources }: BackedUpOrigins,
  config: StreamConfig,
  lastSequence: number,
): readonly unknown[] | null {
  if (config.mirror !== null) {
    const history = new OriginHistory(samples).upTo(lastSequence - offset);
    const applies = (offset > 0 || history.lastMicros > 0) && offset <= lastSequence;
    return applies ? mirrorState({ ...positionIn([]), offset, history }) : null;
  }
  const positions = new Map<string, Position>();
  for (const {
    name,
    seq,
    identity,
    seen_ms: seenMillis,
    start_us: startMicros,
    details,
  } of sources) {
    if (
      identityForm.test(identity) &&
      [seq, startMicros].every(Number.isSafeInteger) &&
      seenMillis < timeRangeMillis
    ) {
      const parsed = parseJson(details);
      const position = newPosition(seq, identity, parsed.ok ? parsed.value : null);
      positions.set(name, {
        ...position,
        history: position.history.upTo(seq),
        seenMillis,
        startMicros,
      });
    }
  }
  return positions.size > 0 ? positionsState(positions, lastSequence) : null;
}

/**
 * The time at which a restored source without any position starts, or 0 for its configured start.
 * The stream may have removed all messages of that source, so nats-server starts at the stream's
 * last message under the same conditions.
 */
export function restoredStartMicros(
  { optStartSequence, optStartTimeNanos }: StreamSourceConfig,
  firstSequence: number,
  lastMicros: number,
): number {
  if (optStartSequence > 0n || !Number.isSafeInteger(lastMicros)) {
    return 0;
  }
  if (optStartTimeNanos !== null) {
    return optStartTimeNanos < BigInt(lastMicros) * bigNanosPerMicro ? lastMicros : 0;
  }
  return firstSequence > 1 ? lastMicros : 0;
}

/**
 * The positions from which the copy of a migration reads its sources when it opens. Null unless its
 * metadata has them.
 */
export function migratedOrigins(
  { metadata }: StreamConfig,
  hashOf: HashOf,
): readonly unknown[] | null {
  const text = isMigrationCopy(metadata) ? metadata?.[migrationSourcesKey] : undefined;
  const decoded = text === undefined ? null : decodeText(text, migratedKind);
  if (!decoded?.ok) {
    return null;
  }
  const positions = new Map<string, Position>();
  for (const { source, seq } of decoded.value.positions) {
    positions.set(sourceIndexName(source, hashOf), {
      ...newPosition(seq),
      starts: [startOf(source)],
    });
  }
  return positionsState(positions, decoded.value.up_to);
}
