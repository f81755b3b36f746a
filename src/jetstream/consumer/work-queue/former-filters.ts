// Records the former filters of a work queue's consumer that has not gone back for the jobs which
// they skipped. Only this record distinguishes those jobs from the acknowledged ones.

import { utf8Length } from "../../../base/text.ts";
import { isValidSubject } from "../../../subjects/subject.ts";
import { SubjectFilter } from "../../store/subject-filter.ts";
import { type ConsumerConfig, filtersOf } from "../config/consumer-config.ts";

/**
 * The record is in the metadata, so that it is stored, replicated and backed up atomically with the
 * new filter, also by earlier releases. Tools ignore keys with this prefix when they compare
 * configurations. Each line has a sequence and the patterns that applied up to it, separated by
 * spaces.
 */
const key = "_nats.midge.former_filters";
/** Beyond this, the oldest filters lose their patterns, so that they match no job. */
const maxFormerFilterBytes = 4096;

export interface FormerFilter {
  /** The last stream sequence that the consumer had passed when the filter was replaced. */
  readonly upTo: number;
  /** Null if the patterns are unknown. */
  readonly filter: SubjectFilter | null;
}

/** A client may have written the record, so invalid parts are tolerated. */
export function formerFiltersOf({ metadata }: ConsumerConfig): readonly FormerFilter[] {
  const lines = metadata?.[key]?.slice(0, maxFormerFilterBytes).split("\n") ?? [];
  return lines.flatMap((line) => {
    const [sequence, ...patterns] = line.split(" ");
    const upTo = Number(sequence);
    const isKnown = patterns.length > 0 && patterns.every((pattern) => isValidSubject(pattern));
    const filter = isKnown ? new SubjectFilter(patterns) : null;
    return Number.isSafeInteger(upTo) && upTo > 0 ? [{ upTo, filter }] : [];
  });
}

/** Gives a requested configuration the record of the current one, whatever the client has sent. */
export function withFormerFilters(wanted: ConsumerConfig, current: ConsumerConfig): ConsumerConfig {
  return withRecord(wanted, current.metadata?.[key]);
}

export function withoutFormerFilters(config: ConsumerConfig): ConsumerConfig {
  return withRecord(config, undefined);
}

/**
 * Like `withFormerFilters`, but adds the current filter, which has applied up to sequence `upTo`.
 * Filters that ended before the stream's `firstSequence` are dropped.
 */
export function withReplacedFilter(
  wanted: ConsumerConfig,
  current: ConsumerConfig,
  upTo: number,
  firstSequence: number,
): ConsumerConfig {
  const replaced = { upTo, filter: new SubjectFilter(filtersOf(current)) };
  const relevant = [...formerFiltersOf(current), replaced].filter(
    (former) => former.upTo >= Math.max(1, firstSequence) && former.filter?.isAll !== true,
  );
  const lines = relevant.map((former) =>
    [former.upTo, ...(former.filter?.patterns ?? [])].join(" "),
  );
  let record = lines.join("\n");
  for (let at = 0, unknownUpTo = 0; utf8Length(record) > maxFormerFilterBytes; at++) {
    unknownUpTo = Math.max(unknownUpTo, relevant[at]?.upTo ?? 0);
    record = [unknownUpTo, ...lines.slice(at + 1)].join("\n");
  }
  return withRecord(wanted, record === "" ? undefined : record);
}

function withRecord(config: ConsumerConfig, record: string | undefined): ConsumerConfig {
  if (config.metadata?.[key] === record) {
    return config;
  }
  const { [key]: _, ...others } = config.metadata ?? {};
  return { ...config, metadata: record === undefined ? others : { ...others, [key]: record } };
}
