// Converts the configuration of a mirror or source to and from the JSON used in requests, responses and on disk.

import { omitEmpty } from "../../../formats/go-json.ts";
import {
  bits64,
  field,
  listOf,
  maybe,
  optional,
  type RecordKind,
  record,
  subjectText,
  timeNanos,
} from "../../../formats/json-kinds.ts";
import type {
  ExternalStream,
  SourceConsumer,
  StreamSourceConfig,
  SubjectTransformConfig,
} from "./source-config.ts";

export const transformKind: RecordKind<SubjectTransformConfig> = record(
  "server.SubjectTransformConfig",
  { src: field("src", subjectText), dest: field("dest", subjectText) },
);

const externalKind = record<ExternalStream>("server.ExternalStream", {
  api: field("api", subjectText),
  deliver: field("deliver", subjectText),
});

const consumerKind = record<SourceConsumer>("server.StreamConsumerSource", {
  name: optional("name", subjectText),
  deliverSubject: optional("deliver_subject", subjectText),
});

export const sourceKind: RecordKind<StreamSourceConfig> = record("server.StreamSource", {
  name: field("name", subjectText),
  optStartSequence: optional("opt_start_seq", bits64),
  optStartTimeNanos: optional("opt_start_time", timeNanos),
  filterSubject: optional("filter_subject", subjectText),
  subjectTransforms: optional("subject_transforms", listOf(transformKind)),
  external: optional("external", maybe(externalKind)),
  consumer: optional("consumer", maybe(consumerKind)),
});

/** Returns undefined if there are no transforms. */
export function transformsJson(
  transforms: readonly SubjectTransformConfig[],
): readonly object[] | undefined {
  return omitEmpty(transforms.map(transformKind.write));
}

export const externalJson: (external: ExternalStream) => object = externalKind.write;
