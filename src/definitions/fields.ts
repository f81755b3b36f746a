// Lists the fields of streams and consumers, each with its kind of value and its safe updates. The
// types of the embedding API require these tables to be complete, and a test compares them with
// those of the JetStream API.

import type { ConsumerDefinition, StreamDefinition } from "../../types/index.d.ts";
import { unreachable } from "../base/assert.ts";
import { extensionKeys } from "../formats/extension-keys.ts";
import {
  allSettings,
  isKept,
  type MetadataSetting,
  metadataSettings,
} from "../formats/metadata-settings.ts";
import {
  blockOf,
  count,
  defaulted,
  duration,
  type FieldKind,
  flag,
  lifetime,
  limit,
  listOf,
  metadata,
  oneOf,
  ownMetadata,
  size,
  text,
  time,
} from "./field-kinds.ts";
import { sourcesRule } from "./source-rule.ts";
import {
  alwaysSafe,
  consumerLimitsRule,
  discardRule,
  duplicateWindowRule,
  filterRule,
  immutable,
  inCopies,
  neverSafe,
  replicasRule,
  risks,
  safeIf,
  safeIfRaised,
  safeIfSetTo,
  subjectsRule,
  type UpdateRule,
} from "./update-rules.ts";

export interface Field extends FieldKind {
  readonly riskOf: UpdateRule;
}

function field(kind: FieldKind, riskOf: UpdateRule): Field {
  return { ...kind, riskOf };
}

const texts = listOf(text, "unordered");
const transform = { src: text, dest: text };
const source = blockOf({
  name: text,
  opt_start_seq: count,
  opt_start_time: time,
  filter_subject: text,
  subject_transforms: listOf(blockOf(transform), "ordered"),
  external: blockOf({ api: text, deliver: text }),
  consumer: blockOf({ name: text, deliver_subject: text }),
});

/** The client libraries have a boolean for the compression of a bucket. */
const algorithm = oneOf("none", "s2");
const compression: FieldKind = {
  ...algorithm,
  read: (node, diagnostics) => {
    const { content } = node;
    if (content.kind === "boolean") {
      return content.value ? "s2" : "none";
    }
    return algorithm.read(node, diagnostics);
  },
};

/** The server stores an empty source of a republish rule as ">". */
const republishSource: FieldKind = {
  ...text,
  print: (value) => text.print(value !== ">" && value),
};

/** The server rejects an update that turns such a flag off. */
const permanentFlag = safeIfSetTo(false, risks.isPermanent);
/** Delete markers turn `allow_msg_ttl` on. */
const markerRule = safeIf(({ before }) => before["allow_msg_ttl"] === true, risks.isPermanent);

export const streamFields: Readonly<
  Record<Exclude<keyof StreamDefinition, "consumers" | "replicas">, Field>
> = {
  name: field(text, immutable),
  description: field(text, alwaysSafe),
  subjects: field(texts, subjectsRule),
  retention: field(oneOf("limits", "interest", "workqueue"), safeIfSetTo("limits", risks.discards)),
  // At this limit, a mirror or source cannot reconnect to the stream.
  max_consumers: field(limit(count), safeIfRaised(risks.skips)),
  max_msgs: field(limit(count), safeIfRaised(risks.discards)),
  max_bytes: field(limit(size), safeIfRaised(risks.discards)),
  max_age: field(lifetime, safeIfRaised(risks.discards)),
  max_msgs_per_subject: field(limit(count), safeIfRaised(risks.discards)),
  max_msg_size: field(limit(size), inCopies(safeIfRaised(risks.skips))),
  discard: field(oneOf("old", "new"), discardRule),
  storage: field(oneOf("file", "memory"), immutable),
  num_replicas: field(defaulted(count), replicasRule),
  // Without acknowledgements, publishers retry.
  no_ack: field(flag, safeIfSetTo(false, risks.repeats)),
  duplicate_window: field(defaulted(duration), duplicateWindowRule),
  placement: field(blockOf({ cluster: text, tags: texts }), alwaysSafe),
  mirror: field(source, neverSafe(risks.discards)),
  sources: field(listOf(source, "unordered"), sourcesRule),
  compression: field(compression, alwaysSafe),
  first_seq: field(count, immutable),
  subject_transform: field(blockOf(transform), neverSafe(risks.skips)),
  republish: field(blockOf({ src: republishSource, dest: text, headers_only: flag }), alwaysSafe),
  allow_direct: field(flag, alwaysSafe),
  mirror_direct: field(flag, alwaysSafe),
  discard_new_per_subject: field(flag, safeIfSetTo(true, risks.discards)),
  sealed: field(flag, permanentFlag),
  deny_delete: field(flag, permanentFlag),
  deny_purge: field(flag, permanentFlag),
  allow_rollup_hdrs: field(flag, inCopies(neverSafe(risks.discards))),
  consumer_limits: field(
    blockOf({ inactive_threshold: lifetime, max_ack_pending: count }),
    consumerLimitsRule,
  ),
  allow_msg_ttl: field(flag, permanentFlag),
  subject_delete_marker_ttl: field(duration, markerRule),
  allow_msg_counter: field(flag, immutable),
  allow_atomic: field(flag, alwaysSafe),
  allow_msg_schedules: field(flag, permanentFlag),
  persist_mode: field(oneOf("default", "async"), immutable),
  allow_batched: field(flag, alwaysSafe),
  // `metadataRules` has the exceptions.
  metadata: field(metadata, alwaysSafe),
};

export const consumerFields: Readonly<Record<keyof ConsumerDefinition, Field>> = {
  name: field(text, immutable),
  durable_name: field(text, immutable),
  description: field(text, alwaysSafe),
  deliver_policy: field(
    oneOf("all", "last", "last_per_subject", "new", "by_start_sequence", "by_start_time"),
    immutable,
  ),
  opt_start_seq: field(count, immutable),
  opt_start_time: field(time, immutable),
  ack_policy: field(oneOf("none", "all", "explicit", "flow_control"), immutable),
  // This and `backoff` change only when an unacknowledged message is delivered again.
  ack_wait: field(defaulted(duration), alwaysSafe),
  max_deliver: field(limit(count), safeIfRaised(risks.skips)),
  backoff: field(listOf(duration, "ordered"), alwaysSafe),
  filter_subject: field(text, filterRule),
  filter_subjects: field(texts, filterRule),
  replay_policy: field(oneOf("instant", "original"), immutable),
  rate_limit_bps: field(count, alwaysSafe),
  sample_freq: field(text, alwaysSafe),
  max_waiting: field(defaulted(count), immutable),
  max_ack_pending: field(defaulted(count), alwaysSafe),
  flow_control: field(flag, immutable),
  headers_only: field(flag, safeIfSetTo(false, risks.skips)),
  max_batch: field(count, alwaysSafe),
  max_expires: field(duration, alwaysSafe),
  max_bytes: field(size, alwaysSafe),
  deliver_subject: field(text, alwaysSafe),
  deliver_group: field(text, alwaysSafe),
  idle_heartbeat: field(duration, immutable),
  inactive_threshold: field(lifetime, safeIfRaised(risks.deletesConsumer)),
  num_replicas: field(count, replicasRule),
  mem_storage: field(flag, immutable),
  // `metadataRules` has the exceptions.
  metadata: field(metadata, alwaysSafe),
  pause_until: field(time, alwaysSafe),
  priority_groups: field(texts, alwaysSafe),
  priority_policy: field(oneOf("none", "overflow", "pinned_client", "prioritized"), alwaysSafe),
  priority_timeout: field(defaulted(duration), alwaysSafe),
  dead_letter_subject: field(text, settingRule(metadataSettings.deadLetterSubject)),
};

function settingRule(setting: MetadataSetting): UpdateRule {
  const { unsafeUpdate, guarantee } = setting;
  if (unsafeUpdate === null) {
    return alwaysSafe;
  }
  const risk = risks[unsafeUpdate.risk];
  switch (unsafeUpdate.when) {
    case "fromKept":
      return safeIf(({ current }) => !isKept(setting, String(current ?? "")), risk);
    case "toUnkept":
      return safeIf(({ defined }) => isKept(setting, String(defined)), risk);
    case "addsGuarantee":
      return safeIf(({ before }) => {
        const stored = ownMetadata(before["metadata"]);
        return allSettings.some((one) => one.guarantee === guarantee && one.key in stored);
      }, risk);
    default:
      return unreachable(unsafeUpdate.when);
  }
}

/** The rules for the metadata keys that a server interprets. Any other key is only a label. */
export const metadataRules: ReadonlyMap<string, UpdateRule> = new Map([
  ...allSettings.map((setting) => [setting.key, settingRule(setting)] as const),
  ...Object.values(extensionKeys.migration).map((key) => [key, neverSafe(risks.discards)] as const),
]);
