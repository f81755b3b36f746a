// Defines the position of one source, and its stored form. A position proves only what was copied:
// these subjects, to these destinations, from this start to this sequence.

import { bytesAsLatin1, textOfLatin1 } from "../../../base/latin1-text.ts";
import { bigNanosPerMicro } from "../../../base/time-units.ts";
import { omitEmpty } from "../../../formats/go-json.ts";
import type { Fields } from "../../../formats/json-fields.ts";
import { SubjectFilter } from "../../store/subject-filter.ts";
import { type MessageStamp, maxSamples, OriginHistory } from "./origin-history.ts";
import { fieldsOf, type OriginRecord, recordIn, recordJson } from "./origin-record.ts";
import { formerSourceIn } from "./source-header.ts";
import { SourceSelection } from "./source-selection.ts";
import { maxStarts, sequenceIn, timeIn } from "./source-start.ts";

/** The most positions kept, including those of sources that were removed from the configuration. */
const maxRemembered = 10_000;
/** The most removed sources whose history is kept and compared with the origin of a source. */
export const maxCandidates = 256;
/**
 * The most earlier positions that one source keeps, in case a restore brings their history back.
 */
const maxFormerPositions = 4;
/** The histories of a stream's sources share this many samples, because a snapshot has them all. */
const maxSharedSamples = 2048;
const minSamples = 6;
/** In place of a row's details: they are those of the previous state. */
const unchangedDetails = 1;

/** Where copying began. */
export interface CopyStart {
  /** The origin sequence, or 0 if the origin has not responded yet. */
  from: number;
  /** If positive, messages from this time count too. Earlier releases stored only that. */
  fromMicros: number;
}

/** Messages of the origin that the stream has stored. */
export interface CopiedRange extends Readonly<CopyStart> {
  readonly selection: SourceSelection;
  readonly upTo: number;
  /** If set, the destination matters only for these subjects, which several sources read. */
  readonly shared: SubjectFilter | null;
}

export interface Position extends OriginRecord, CopyStart {
  /** The last origin sequence taken, or 0 if there is none. */
  sequence: number;
  /** The identity of the origin stream, or "" if it is unknown. */
  identity: string;
  /**
   * From a restore until the origin responds: the wall time at which the backed-up stream last
   * heard from it. Otherwise 0.
   */
  seenMillis: number;
  /**
   * After the restore of a backup without positions: the time from which the origin is read while
   * `sequence` is 0. Otherwise 0.
   */
  startMicros: number;
  /** Null if an earlier release has stored the position. */
  selection: SourceSelection | null;
  /** The configured start with which copying began, and the later ones. Empty if unknown. */
  starts: readonly string[];
  /** The name of the source's consumer on the origin, or "" if it is unknown. */
  consumer: string;
  /** The position belongs to no running source. */
  isRemoved: boolean;
  /** With `isRemoved`: a user removed the source without putting another in its place. */
  isWithdrawn: boolean;
  /** With `isRemoved`, in a stream of jobs: the overlapping filters of the sources beside it. */
  shared: SubjectFilter | null;
  /** The messages after `sequence` that were copied before an edit, in the order of `upTo`. */
  copied: readonly CopiedRange[];
}

export function isAfterStart({ from, fromMicros }: CopyStart, message: MessageStamp): boolean {
  return message.sequence >= from || (fromMicros > 0 && message.timeMicros >= fromMicros);
}

/** `details` is the result of `detailsOf`. Whatever is absent or malformed gets its default. */
export function newPosition(sequence = 0, identity = "", details: unknown = null): Position {
  const fields = fieldsOf(details);
  const copied = fields
    .array("copied")
    .slice(-maxCandidates)
    .map(fieldsOf)
    .map((range) => ({
      selection: SourceSelection.in(range),
      ...startIn(range),
      upTo: range.integer("up_to", 0),
      shared: sharedIn(range),
    }));
  const consumer = fields.string("consumer", "");
  const isRemoved = fields.boolean("removed", false);
  const earlier = fields.array("earlier_starts").filter((one) => typeof one === "string");
  const starts = fields.has("start") ? [...earlier, fields.string("start", "")] : [];
  return {
    sequence,
    identity,
    seenMillis: 0,
    startMicros: 0,
    selection: fields.has("filters") ? SourceSelection.in(fields) : null,
    ...startIn(fields),
    starts: starts.slice(0, maxStarts),
    // The name becomes a token of a subject.
    consumer: /[\s.*>]/.test(consumer) ? "" : consumer,
    isRemoved,
    isWithdrawn: fields.boolean("withdrawn", false),
    // A source that an earlier release removed may have shared any subject.
    shared: sharedIn(fields, isRemoved ? ">" : ""),
    copied,
    ...recordIn(fields),
  };
}

function sharedIn(fields: Fields, fallback = ""): SubjectFilter | null {
  const patterns = textOfLatin1(fields.string("shared", fallback));
  return patterns === "" ? null : new SubjectFilter(patterns.split(" "));
}

function sharedJson(shared: SubjectFilter | null): string | undefined {
  return shared === null ? undefined : bytesAsLatin1(shared.patterns.join(" "));
}

function startIn(fields: Fields): CopyStart {
  return { from: fields.integer("from", 0), fromMicros: fields.integer("from_us", 0) };
}

function startJson({ from, fromMicros }: CopyStart): object {
  return { from: omitEmpty(from), from_us: omitEmpty(fromMicros) };
}

/**
 * Where copying began. Earlier releases and nats-server did not store that, so it then follows from
 * the configured start and from the first sample. The start may have been edited since, so an
 * origin that deletes confirmed messages relies on the sample alone.
 */
export function copyStartOf(position: Position): CopyStart {
  const { from, fromMicros, sequence, history, isDurable, starts } = position;
  if (from > 0 || sequence === 0) {
    return { from, fromMicros };
  }
  const sampled = history.firstSequence;
  const [start = ""] = starts;
  const nanos = timeIn(start);
  if (nanos !== null) {
    const micros = Math.max(1, Number(nanos / bigNanosPerMicro));
    return { from: sampled || sequence + 1, fromMicros: micros };
  }
  const configured = Math.min(sequenceIn(start), sampled || sequence) || 1;
  return { from: isDurable ? sampled || configured : configured, fromMicros: 0 };
}

/** The parts of a position that releases before 1.8 do not have, as JSON. */
export function detailsOf(position: Position, samples?: number): object {
  const copied = position.copied.map((range) => ({
    ...range.selection.json,
    ...startJson(range),
    up_to: range.upTo,
    shared: sharedJson(range.shared),
  }));
  return {
    ...recordJson(position, samples),
    ...position.selection?.json,
    ...startJson(position),
    start: position.starts.at(-1),
    earlier_starts: omitEmpty(position.starts.slice(0, -1)),
    consumer: omitEmpty(position.consumer),
    removed: omitEmpty(position.isRemoved),
    withdrawn: omitEmpty(position.isRemoved && position.isWithdrawn),
    shared: sharedJson(position.shared) ?? (position.isRemoved ? "" : undefined),
    copied: omitEmpty(copied),
  };
}

/**
 * The state of an `origins` journal. `upTo` is the last sequence of the stream that the positions
 * account for. With `changed`, only those rows have their details. Positions beyond the limits are
 * removed from the map.
 */
export function positionsState(
  positions: Map<string, Position>,
  upTo: number,
  changed: ReadonlySet<string> | null = null,
): readonly unknown[] {
  applyLimits(positions);
  const share = Math.floor(maxSharedSamples / positions.size);
  const samples = Math.max(minSamples, Math.min(share, maxSamples));
  const rows = [...positions].map(([name, position]) => {
    const { sequence, identity, seenMillis, startMicros } = position;
    const details = changed?.has(name) === false ? unchangedDetails : detailsOf(position, samples);
    return [bytesAsLatin1(name), sequence, identity, seenMillis, startMicros, details];
  });
  return [upTo, rows];
}

/** The map is in the order of last change. */
function applyLimits(positions: Map<string, Position>): void {
  const formerCounts = new Map<string, number>();
  let [kept, removed] = [0, 0];
  for (const [name, position] of [...positions].toReversed()) {
    const source = position.isRemoved ? formerSourceIn(name) : null;
    const formerCount = source === null ? 0 : (formerCounts.get(source) ?? 0) + 1;
    if (source !== null) {
      formerCounts.set(source, formerCount);
    }
    if (formerCount > maxFormerPositions || ++kept > maxRemembered) {
      positions.delete(name);
    } else if (position.isRemoved && ++removed > maxCandidates) {
      position.history = new OriginHistory();
    }
  }
}

/** Adds the details that `state` omits as unchanged. Returns `state` itself if it omits none. */
export function completeState(
  state: readonly unknown[],
  previous: readonly unknown[],
): readonly unknown[] {
  const rows = rowsIn(state);
  if (!rows.some((row) => row[5] === unchangedDetails)) {
    return state;
  }
  const details = new Map(rowsIn(previous).map((row) => [row[0], row[5]]));
  const complete = rows.map((row) =>
    row[5] === unchangedDetails ? row.with(5, details.get(row[0]) ?? null) : row,
  );
  return [state[0], complete];
}

export function rowsIn([, rows]: readonly unknown[]): readonly (readonly unknown[])[] {
  return Array.isArray(rows) ? rows.filter(Array.isArray) : [];
}
