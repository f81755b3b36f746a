// Reads and validates a consumer's dead letter subject. The subject is kept in the consumer's
// metadata, so that clients that do not know the option can set it and see no unknown field in
// responses.

import { metadataSettings } from "../../../formats/metadata-settings.ts";
import { isMigrationCopy } from "../../../protocol/migration-copy.ts";
import { collide, isSubset } from "../../../subjects/overlap.ts";
import { hasWildcard, isValidSubject } from "../../../subjects/subject.ts";
import { type ApiError, apiErrors } from "../../api-error.ts";
import { isReservedDestination } from "../../reserved-destination.ts";
import type { StreamConfig } from "../../stream/config/stream-config.ts";
import { type ConsumerConfig, filtersOf } from "./consumer-config.ts";

const subjectKey: string = metadataSettings.deadLetterSubject.key;

/** Returns the subject, or "" if there is none. */
export function deadLetterSubjectOf({ metadata }: Pick<ConsumerConfig, "metadata">): string {
  return metadata?.[subjectKey] ?? "";
}

/**
 * Moves the `dead_letter_subject` field of a request into the metadata. An empty field does not
 * replace a subject in the request's metadata.
 */
export function withDeadLetterSubject(
  metadata: ConsumerConfig["metadata"],
  subject: string | null,
): ConsumerConfig["metadata"] {
  return subject === null
    ? metadata
    : { ...metadata, [subjectKey]: subject || deadLetterSubjectOf({ metadata }) };
}

/**
 * Returns null if the dead letter subject is valid or not set. `streams` lists all streams of the
 * account.
 */
export function checkDeadLetters(
  config: ConsumerConfig,
  own: StreamConfig,
  streams: Iterable<StreamConfig>,
): ApiError | null {
  const subject = deadLetterSubjectOf(config);
  if (subject === "") {
    return null;
  }
  const refused = (why: string): ApiError =>
    apiErrors.consumerInvalidPolicy(`consumer dead letter subject ${why}`);
  if (!isValidSubject(subject) || hasWildcard(subject)) {
    return refused("must be a valid subject without wildcards");
  }
  if (isReservedDestination(subject)) {
    return refused("is reserved by the server");
  }
  if (config.ackPolicy !== "explicit" && config.ackPolicy !== "all") {
    return refused("requires ack policy explicit or all");
  }
  const capturing = [...streams].find(({ subjects }) =>
    subjects.some((pattern) => isSubset(subject, pattern)),
  );
  if (capturing === undefined) {
    // During a migration, the capturing stream gets its subjects only when it opens.
    return isMigrationCopy(own.metadata)
      ? null
      : refused("is not covered by any stream of the account");
  }
  const filters = filtersOf(config);
  const isWanted = filters.length === 0 || filters.some((filter) => collide(subject, filter));
  return isWanted && (capturing.name === own.name || isTakenFrom(capturing, own, subject))
    ? refused("forms a cycle: the consumer would receive its own dead letters")
    : null;
}

/** Whether `own` mirrors or sources this subject from `capturing` without a transform. */
function isTakenFrom(capturing: StreamConfig, own: StreamConfig, subject: string): boolean {
  const origins = own.mirror === null ? own.sources : [own.mirror];
  return origins.some(
    ({ name, external, subjectTransforms, filterSubject: filter }) =>
      name === capturing.name &&
      external === null &&
      subjectTransforms.length === 0 &&
      (filter === "" || collide(subject, filter)),
  );
}
