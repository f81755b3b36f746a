// Validates the subjects, subject transform and republish settings of a stream configuration.

import { goQuote } from "../../../formats/go-quote.ts";
import { collide, isSubset } from "../../../subjects/overlap.ts";
import { OverlapBudget, overlapLimitText } from "../../../subjects/overlap-budget.ts";
import { firstCollision } from "../../../subjects/pattern-trie.ts";
import { isValidSubject } from "../../../subjects/subject.ts";
import { SubjectTransform } from "../../../subjects/transform.ts";
import { type ApiError, apiErrors } from "../../api-error.ts";
import {
  badSubject,
  firstRefusal,
  invalid,
  isInUse,
  mappingError,
  type OpenConfig,
  type StreamCheckContext,
} from "./stream-check.ts";

const everything = ">";
const reservedByApi: readonly string[] = ["$JS.>", "$JSC.>", "$NRG.>"];

/** Without subjects, a stream listens on its own name, unless it is a mirror or has sources. */
export function subjectRefusal(config: OpenConfig, context: StreamCheckContext): ApiError | null {
  if (config.subjects.length === 0) {
    if (config.mirror === null && config.sources.length === 0) {
      config.subjects = [config.name];
    }
    return null;
  }
  const { subjects } = config;
  const budget = new OverlapBudget();
  const collision = subjects.every(isValidSubject) ? firstCollision(subjects, budget) : null;
  if (budget.isExhausted && !isInUse(config, context)) {
    return invalid(`subjects have ${overlapLimitText}`);
  }
  const [colliding, other] = collision ?? [-1, -1];
  return firstRefusal(
    subjects,
    (subject, index) =>
      oneSubjectRefusal(subject, config) ??
      (index === colliding ? overlapRefusal(subject, subjects[other] ?? "") : null),
  );
}

export function transformRefusal({ subjectTransform }: OpenConfig): ApiError | null {
  if (subjectTransform === null) {
    return null;
  }
  const { src, dest } = subjectTransform;
  if (src !== "" && !isValidSubject(src)) {
    return apiErrors.streamTransformInvalidSource(badSubject(src));
  }
  const error = mappingError(src, dest);
  return error === null ? null : apiErrors.streamTransformInvalidDestination(error);
}

export function republishRefusal(
  config: OpenConfig,
  { isPedantic }: StreamCheckContext,
): ApiError | null {
  if (config.republish === null) {
    return null;
  }
  if (config.republish.src === "") {
    if (isPedantic) {
      return apiErrors.pedantic("republish source can not be empty");
    }
    config.republish = { ...config.republish, src: everything };
  }
  if (followsTransform(config)) {
    if (isPedantic) {
      return apiErrors.pedantic("implicit republish based on subject transform");
    }
    const dest = config.subjectTransform?.dest ?? "";
    config.republish = { ...config.republish, src: dest, dest };
  }
  const { src, dest } = config.republish;
  if (config.subjects.some((subject) => collide(dest, subject))) {
    return invalid("stream configuration for republish destination forms a cycle");
  }
  return SubjectTransform.parse(src, dest).ok
    ? null
    : invalid(
        `stream configuration for republish with transform from '${src}' to '${dest}' not valid`,
      );
}

function oneSubjectRefusal(subject: string, config: OpenConfig): ApiError | null {
  if (!isValidSubject(subject)) {
    return invalid("invalid subject");
  }
  return (
    (subject === everything ? captureRefusal(config) : null) ??
    (config.noAck ? null : reservedRefusal(subject))
  );
}

function overlapRefusal(subject: string, other: string): ApiError {
  const [one, another] = [goQuote(subject), goQuote(other)];
  return invalid(`subject ${one} overlaps with ${another}`);
}

function captureRefusal(config: OpenConfig): ApiError | null {
  if (!config.noAck) {
    return invalid("capturing all subjects requires no-ack to be true");
  }
  return config.replicas === 1 ? null : invalid("capturing all subjects requires replicas of 1");
}

/**
 * A stream that sends acknowledgements must not overlap the API subjects, or it would reply to API
 * requests. Events are allowed.
 */
function reservedRefusal(subject: string): ApiError | null {
  const isOfApi = reservedByApi.some((namespace) => collide(subject, namespace));
  if (isOfApi && !isSubset(subject, "$JS.EVENT.>")) {
    return invalid("subjects that overlap with jetstream api require no-ack to be true");
  }
  return collide(subject, "$SYS.>") && !isSubset(subject, "$SYS.ACCOUNT.>")
    ? invalid("subjects that overlap with system api require no-ack to be true")
    : null;
}

/**
 * Whether the stream transforms its only subject and republishes ">" to ">". That implicitly means
 * the transformed subjects.
 */
function followsTransform({ republish, subjectTransform, subjects }: OpenConfig): boolean {
  return (
    republish?.dest === everything &&
    republish.src === everything &&
    subjectTransform !== null &&
    subjects.length === 1 &&
    subjectTransform.src === subjects[0]
  );
}
