// Lists the fields of streams and consumers. The types of the embedding API require these tables to
// be complete, and a test compares them with those of the JetStream API.

import type { ConsumerDefinition, StreamDefinition } from "../../types/index.d.ts";
import {
  blockOf,
  count,
  defaulted,
  duration,
  type FieldKind,
  flag,
  limit,
  listOf,
  metadata,
  oneOf,
  size,
  text,
  time,
} from "./field-kinds.ts";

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

export const streamFields: Readonly<
  Record<Exclude<keyof StreamDefinition, "consumers">, FieldKind>
> = {
  name: text,
  description: text,
  subjects: texts,
  retention: oneOf("limits", "interest", "workqueue"),
  max_consumers: limit(count),
  max_msgs: limit(count),
  max_bytes: limit(size),
  max_age: duration,
  max_msgs_per_subject: limit(count),
  max_msg_size: limit(size),
  discard: oneOf("old", "new"),
  storage: oneOf("file", "memory"),
  num_replicas: defaulted(count),
  no_ack: flag,
  duplicate_window: defaulted(duration),
  placement: blockOf({ cluster: text, tags: texts }),
  mirror: source,
  sources: listOf(source, "unordered"),
  compression,
  first_seq: count,
  subject_transform: blockOf(transform),
  republish: blockOf({ src: republishSource, dest: text, headers_only: flag }),
  allow_direct: flag,
  mirror_direct: flag,
  discard_new_per_subject: flag,
  sealed: flag,
  deny_delete: flag,
  deny_purge: flag,
  allow_rollup_hdrs: flag,
  consumer_limits: blockOf({ inactive_threshold: duration, max_ack_pending: count }),
  allow_msg_ttl: flag,
  subject_delete_marker_ttl: duration,
  allow_msg_counter: flag,
  allow_atomic: flag,
  allow_msg_schedules: flag,
  persist_mode: oneOf("default", "async"),
  allow_batched: flag,
  metadata,
};

export const consumerFields: Readonly<Record<keyof ConsumerDefinition, FieldKind>> = {
  name: text,
  durable_name: text,
  description: text,
  deliver_policy: oneOf(
    "all",
    "last",
    "last_per_subject",
    "new",
    "by_start_sequence",
    "by_start_time",
  ),
  opt_start_seq: count,
  opt_start_time: time,
  ack_policy: oneOf("none", "all", "explicit", "flow_control"),
  ack_wait: defaulted(duration),
  max_deliver: limit(count),
  backoff: listOf(duration, "ordered"),
  filter_subject: text,
  filter_subjects: texts,
  replay_policy: oneOf("instant", "original"),
  rate_limit_bps: count,
  sample_freq: text,
  max_waiting: defaulted(count),
  max_ack_pending: defaulted(count),
  flow_control: flag,
  headers_only: flag,
  max_batch: count,
  max_expires: duration,
  max_bytes: size,
  deliver_subject: text,
  deliver_group: text,
  idle_heartbeat: duration,
  inactive_threshold: duration,
  num_replicas: count,
  mem_storage: flag,
  metadata,
  pause_until: time,
  priority_groups: texts,
  priority_policy: oneOf("none", "overflow", "pinned_client", "prioritized"),
  priority_timeout: defaulted(duration),
  dead_letter_subject: text,
};
