// Validates the mirror and sources of a stream configuration: incompatible options, overlapping
// filters and prefixes, and cycles between the streams of the account.

import { goQuote } from "../../../formats/go-quote.ts";
import { isMigrationCopy } from "../../../protocol/migration-copy.ts";
import { collide } from "../../../subjects/overlap.ts";
import { OverlapBudget, overlapLimitText } from "../../../subjects/overlap-budget.ts";
import { listsOverlap } from "../../../subjects/pattern-lists.ts";
import { PatternTrie } from "../../../subjects/pattern-trie.ts";
import { hasWildcard, isValidSubject } from "../../../subjects/subject.ts";
import { type ApiError, apiErrors } from "../../api-error.ts";
import {
  badSubject,
  firstBroken,
  firstRefusal,
  invalid,
  isInUse,
  isValidAssetName,
  mappingError,
  type OpenConfig,
  type StreamCheckContext,
} from "./stream-check.ts";
import type { StreamConfig, StreamSourceConfig, SubjectTransformConfig } from "./stream-config.ts";

const apiPrefix = "$JS.API";

/** The errors that exist in both a mirror and a source variant. */
interface OriginErrors {
  readonly consumer: ApiError;
  readonly manyFilters: ApiError;
  readonly overlapping: ApiError;
  readonly tooLarge: ApiError;
  filter(text: string): ApiError;
  destination(text: string): ApiError;
}

/** What the sources that were already checked have used. */
interface CheckedSources {
  readonly sources: Set<string>;
  readonly consumers: Set<string>;
  readonly budget: OverlapBudget;
}

const mirrorErrors: OriginErrors = {
  consumer: apiErrors.mirrorDurableConsumerCfgInvalid,
  manyFilters: apiErrors.mirrorMultipleFiltersNotAllowed,
  overlapping: apiErrors.mirrorOverlappingSubjectFilters,
  tooLarge: apiErrors.mirrorMaxMessageSizeTooBig,
  filter: (text) => apiErrors.mirrorInvalidSubjectFilter(text),
  destination: (text) => apiErrors.mirrorInvalidTransformDestination(text),
};

const sourceErrors: OriginErrors = {
  consumer: apiErrors.sourceDurableConsumerCfgInvalid,
  manyFilters: apiErrors.sourceMultipleFiltersNotAllowed,
  overlapping: apiErrors.sourceOverlappingSubjectFilters,
  tooLarge: apiErrors.sourceMaxMessageSizeTooBig,
  filter: (text) => apiErrors.sourceInvalidSubjectFilter(text),
  destination: (text) => apiErrors.sourceInvalidTransformDestination(text),
};

export function originRefusal(config: OpenConfig, context: StreamCheckContext): ApiError | null {
  const budget = new OverlapBudget();
  return (
    (config.mirror === null ? null : mirrorRefusal(config, config.mirror, context, budget)) ??
    sourcesRefusal(config, context, budget) ??
    (budget.isExhausted && !isInUse(config, context, transformedPatternsOf)
      ? invalid(`subject transforms have ${overlapLimitText}`)
      : null) ??
    prefixRefusal(config, context) ??
    (feedsItself(config, context) ? invalid("detected cycle") : null) ??
    mirrorFilterRefusal(config)
  );
}

function originsOf({ mirror, sources }: StreamConfig): readonly StreamSourceConfig[] {
  return mirror === null ? sources : [mirror, ...sources];
}

function transformedPatternsOf(config: StreamConfig): readonly string[] {
  return originsOf(config).flatMap(({ subjectTransforms }) =>
    subjectTransforms.map(({ src }) => src),
  );
}

function mirrorRefusal(
  config: OpenConfig,
  mirror: StreamSourceConfig,
  context: StreamCheckContext,
  budget: OverlapBudget,
): ApiError | null {
  return (
    mirrorExcludes(config) ??
    consumerRefusal(mirror, mirrorErrors) ??
    (mirror.filterSubject !== "" && mirror.subjectTransforms.length > 0
      ? mirrorErrors.manyFilters
      : null) ??
    (config.subjectDeleteMarkerTtlNanos > 0n
      ? invalid("subject delete markers forbidden on mirrors")
      : null) ??
    transformsRefusal(mirror.subjectTransforms, mirrorErrors, true, budget) ??
    (mirror.external === null ? visibleMirrorRefusal(config, mirror, context) : null)
  );
}

function mirrorExcludes(config: OpenConfig): ApiError | null {
  return firstBroken([
    // An update cannot raise `first_seq`, so the copy of a migration has it from the start.
    [config.firstSequence > 0 && !isMigrationCopy(config.metadata), apiErrors.mirrorWithFirstSeq],
    [config.subjects.length > 0, apiErrors.mirrorWithSubjects],
    [config.sources.length > 0, apiErrors.mirrorWithSources],
    [config.allowCounter, apiErrors.mirrorWithCounters],
    [config.allowAtomic, apiErrors.mirrorWithAtomicPublish],
    [config.allowBatched, apiErrors.mirrorWithBatchPublish],
    [config.allowSchedules, apiErrors.mirrorWithMsgSchedules],
  ]);
}

/**
 * The origin need not exist. If it does, the mirror is checked against it and inherits its direct
 * get setting.
 */
function visibleMirrorRefusal(
  config: OpenConfig,
  mirror: StreamSourceConfig,
  { isPedantic, configOf, wasInUse }: StreamCheckContext,
): ApiError | null {
  if (!isValidAssetName(mirror.name)) {
    return apiErrors.mirrorInvalidStreamName;
  }
  const origin = configOf(mirror.name);
  if (origin === null) {
    return null;
  }
  if (!wasInUse && isSmaller(config, origin)) {
    return mirrorErrors.tooLarge;
  }
  if (isPedantic && config.mirrorDirect !== origin.allowDirect) {
    return apiErrors.pedantic("origin stream has direct get set, mirror has it disabled");
  }
  config.mirrorDirect = origin.allowDirect;
  return null;
}

function sourcesRefusal(
  config: OpenConfig,
  context: StreamCheckContext,
  budget: OverlapBudget,
): ApiError | null {
  if (config.sources.length > 0 && config.allowSchedules) {
    return apiErrors.sourceWithMsgSchedules;
  }
  const checked = { sources: new Set<string>(), consumers: new Set<string>(), budget };
  return firstRefusal(config.sources, (source) => sourceRefusal(config, source, checked, context));
}

function sourceRefusal(
  config: OpenConfig,
  source: StreamSourceConfig,
  { sources, consumers, budget }: CheckedSources,
  { configOf, wasInUse }: StreamCheckContext,
): ApiError | null {
  if (!isValidAssetName(source.name)) {
    return apiErrors.sourceInvalidStreamName;
  }
  if (!addNew(sources, identityOf(source))) {
    return apiErrors.sourceDuplicateDetected;
  }
  if (source.filterSubject !== "" && source.subjectTransforms.length > 0) {
    return sourceErrors.manyFilters;
  }
  if (hasInvalidFilter(source)) {
    return sourceErrors.filter(`invalid subject ${source.filterSubject}`);
  }
  const refusal =
    transformsRefusal(source.subjectTransforms, sourceErrors, false, budget) ??
    consumerRefusal(source, sourceErrors);
  if (refusal !== null) {
    return refusal;
  }
  const consumer = JSON.stringify([source.name, source.external?.api, source.consumer?.name]);
  if (source.consumer !== null && !addNew(consumers, consumer)) {
    return apiErrors.sourceDurableConsumerDuplicateDetected;
  }
  const origin = source.external === null ? configOf(source.name) : null;
  return origin !== null && !wasInUse && isSmaller(config, origin) ? sourceErrors.tooLarge : null;
}

/** Two sources are duplicates if they have the same origin, consumer, filters and destinations. */
function identityOf(source: StreamSourceConfig): string {
  const transforms = source.subjectTransforms.map(({ src, dest }) => [src || ">", dest || ">"]);
  const takes = transforms.length > 0 ? transforms : [[source.filterSubject || ">", ">"]];
  return JSON.stringify([source.name, source.external?.api, source.consumer?.name, takes]);
}

/**
 * An existing consumer is used as it is, so the source may not set a start position or a filter.
 */
function consumerRefusal(source: StreamSourceConfig, errors: OriginErrors): ApiError | null {
  const { consumer } = source;
  if (consumer === null) {
    return null;
  }
  const isUsable =
    isValidAssetName(consumer.name) &&
    isLiteral(consumer.deliverSubject) &&
    source.optStartSequence === 0n &&
    source.optStartTimeNanos === null &&
    source.filterSubject === "";
  return isUsable ? null : errors.consumer;
}

/**
 * With `isStrict`, the filters may not overlap at all. Otherwise only a filter that is a subset of
 * another is rejected. The caller handles an exhausted budget.
 */
function transformsRefusal(
  transforms: readonly SubjectTransformConfig[],
  errors: OriginErrors,
  isStrict: boolean,
  budget: OverlapBudget,
): ApiError | null {
  for (const { src, dest } of transforms) {
    if (src !== "" && !isValidSubject(src)) {
      return errors.filter(badSubject(src));
    }
    const error = mappingError(src, dest);
    if (error !== null) {
      return errors.destination(error);
    }
  }
  const named = transforms.map(({ src }) => src).filter((src) => src !== "");
  const tree = PatternTrie.of(named);
  const isRelated = isStrict ? tree.hasCollision(budget) : tree.hasSubset(budget);
  const hasTwoUnnamed = isStrict && transforms.length > named.length + 1;
  return (isRelated && !budget.isExhausted) || hasTwoUnnamed ? errors.overlapping : null;
}

function isSmaller(config: StreamConfig, origin: StreamConfig): boolean {
  return (
    config.maxMessageSize > 0 &&
    origin.maxMessageSize > 0 &&
    config.maxMessageSize < origin.maxMessageSize
  );
}

/** Validates the API and deliver prefixes of origins in other accounts or domains. */
function prefixRefusal(config: OpenConfig, { configOf }: StreamCheckContext): ApiError | null {
  const origins = originsOf(config);
  const externals = origins.flatMap(({ external }) => external ?? []);
  const local = externals.length === 0 ? [] : origins.filter(({ external }) => external === null);
  const names = new Set(local.map(({ name }) => name));
  const subjects = [...names].flatMap((name) => configOf(name)?.subjects ?? []);
  const tree = PatternTrie.of(subjects);
  return (
    firstRefusal(externals, ({ deliver }) =>
      deliver === "" ? null : deliverPrefixRefusal(deliver, subjects, tree),
    ) ?? firstRefusal(externals, ({ api }) => (api === "" ? null : apiPrefixRefusal(api)))
  );
}

/** `tree` contains `subjects` and quickly rules out most prefixes. */
function deliverPrefixRefusal(
  prefix: string,
  subjects: readonly string[],
  tree: PatternTrie<string>,
): ApiError | null {
  if (!isLiteral(prefix)) {
    return apiErrors.streamInvalidExternalDeliverySubj(prefix);
  }
  if (!tree.collides([`${prefix}.>`])) {
    return null;
  }
  const met = subjects.find((subject) => collide(subject, `${prefix}.${subject}`));
  return met === undefined ? null : apiErrors.streamExternalDelPrefixOverlaps(prefix, met);
}

function apiPrefixRefusal(prefix: string): ApiError | null {
  if (!isLiteral(prefix)) {
    return invalid(
      `stream external api prefix ${goQuote(prefix)} must be a valid subject without wildcards`,
    );
  }
  return collide(prefix, apiPrefix) ? apiErrors.streamExternalApiOverlap(prefix, apiPrefix) : null;
}

function isLiteral(subject: string): boolean {
  return isValidSubject(subject) && !hasWildcard(subject);
}

/**
 * Whether the stream's messages could return to it through mirrors and sources in the same account.
 */
function feedsItself(config: StreamConfig, { configOf }: StreamCheckContext): boolean {
  const toVisit: StreamConfig[] = [config];
  const visited = new Set<string>();
  // The list grows during the loop. A stream can be in it more than once if several streams source
  // from it.
  for (const current of toVisit) {
    if (!addNew(visited, current.name)) {
      continue;
    }
    for (const { name, filterSubject: filter } of originsHere(current)) {
      const origin = visited.has(name) ? null : configOf(name);
      if (origin !== null) {
        toVisit.push(origin);
      } else if (visited.has(name) && takesSome(current.subjects, filter)) {
        return true;
      }
    }
  }
  return false;
}

/** Returns the origins in the same account. A mirror is treated as unfiltered. */
function originsHere({ sources, mirror }: StreamConfig): readonly StreamSourceConfig[] {
  const origins = mirror === null ? sources : [...sources, { ...mirror, filterSubject: "" }];
  return origins.filter(({ external }) => external === null);
}

function takesSome(subjects: readonly string[], filter: string): boolean {
  return filter === "" || (isValidSubject(filter) && listsOverlap(subjects, [filter]));
}

function hasInvalidFilter({ filterSubject }: StreamSourceConfig): boolean {
  return filterSubject !== "" && !isValidSubject(filterSubject);
}

function mirrorFilterRefusal({ mirror }: OpenConfig): ApiError | null {
  return mirror !== null && hasInvalidFilter(mirror)
    ? apiErrors.streamCreate(
        `subject filter '${mirror.filterSubject}' for the mirror invalid subject`,
      )
    : null;
}

function addNew(set: Set<string>, entry: string): boolean {
  const isNew = !set.has(entry);
  set.add(entry);
  return isNew;
}
