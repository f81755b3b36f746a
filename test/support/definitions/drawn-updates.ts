// Lists the values from which updates of streams and consumers are drawn. The types require values
// for every field.

import type { consumerFields, streamFields } from "../../../src/definitions/fields.ts";
import type { Dice } from "../../fuzz/delivery-dice.ts";
import type { Json } from "../nats-stores/api-session.ts";

/** The first value resets the field, which undoes an update if the server omitted the field. */
type Values = readonly [Json, ...Json[]];

const time = "2100-01-01T00:00:00Z";
const flag: Values = [false, true];

export const origin = "ORIGIN";

/** Sources read `o.copied.*`, and the origin's consumer `o.pulled.*`, as a work queue requires. */
export const sourceLists: readonly [Json[], ...Json[][]] = [
  [{ name: origin, filter_subject: "o.copied.*" }],
  [{ name: origin, filter_subject: "o.copied.a" }],
  ["a", "b"].map((key) => ({ name: origin, filter_subject: `o.copied.${key}` })),
  [{ name: origin, filter_subject: "o.copied.a", opt_start_seq: 1 }],
  [{ name: origin, subject_transforms: [{ src: "o.copied.a", dest: "mapped.a" }] }],
];

export const streamValues: Readonly<Record<Exclude<keyof typeof streamFields, "name">, Values>> = {
  description: ["", "edited"],
  subjects: [[], ["o.>", "more"], ["o.pulled.*"]],
  retention: ["limits", "interest", "workqueue"],
  max_consumers: [-1, 1, 50],
  max_msgs: [-1, 2, 10, 1000],
  max_bytes: [-1, 200, "1GB"],
  max_age: [0, "100ms", "2h"],
  max_msgs_per_subject: [-1, 1, 1000],
  max_msg_size: [-1, 1, "1MB"],
  discard: ["old", "new"],
  storage: ["file", "memory"],
  num_replicas: [1, 3],
  no_ack: flag,
  duplicate_window: [0, "100ms", "30m"],
  placement: [null, { tags: ["ssd"] }],
  mirror: [null, { name: origin }],
  sources: [
    [],
    ...sourceLists,
    [...sourceLists[0], { name: "ABSENT" }],
    [...sourceLists[0], { name: origin, filter_subject: "o.copied.a" }],
    [{ name: origin, filter_subject: "o.copied.a", opt_start_seq: 2 }],
  ],
  compression: ["none", "s2"],
  first_seq: [0, 20],
  subject_transform: [null, { src: ">", dest: "other.>" }],
  republish: [null, { src: "o.>", dest: "seen.>" }],
  allow_direct: flag,
  mirror_direct: flag,
  discard_new_per_subject: flag,
  sealed: flag,
  deny_delete: flag,
  deny_purge: flag,
  allow_rollup_hdrs: flag,
  consumer_limits: [{}, { inactive_threshold: "100ms" }, { max_ack_pending: 1000 }],
  allow_msg_ttl: flag,
  subject_delete_marker_ttl: [0, "1h"],
  allow_msg_counter: flag,
  allow_atomic: flag,
  allow_msg_schedules: flag,
  persist_mode: ["default", "async"],
  allow_batched: flag,
  metadata: [{}, { team: "a" }],
};

export const consumerValues: Readonly<
  Record<Exclude<keyof typeof consumerFields, "name" | "durable_name">, Values>
> = {
  description: ["", "edited"],
  deliver_policy: ["all", "new", "last"],
  opt_start_seq: [0, 20],
  opt_start_time: [null, time],
  ack_policy: ["explicit", "none", "all"],
  ack_wait: [0, "10m", "2h"],
  max_deliver: [-1, 1, 50],
  backoff: [[], ["1h"]],
  filter_subject: ["", "o.pulled.a", "o.pulled.*", "o.pulled.none"],
  filter_subjects: [[], ["o.pulled.a", "o.pulled.b"]],
  replay_policy: ["instant", "original"],
  rate_limit_bps: [0, 1000],
  sample_freq: ["", "50%"],
  max_waiting: [0, 5],
  max_ack_pending: [0, 1, 5000],
  flow_control: flag,
  headers_only: flag,
  max_batch: [0, 1],
  max_expires: [0, "1m"],
  max_bytes: [0, "1MB"],
  deliver_subject: ["", "pushed"],
  deliver_group: ["", "group"],
  idle_heartbeat: [0, "1s"],
  inactive_threshold: [0, "100ms"],
  num_replicas: [0, 1],
  mem_storage: flag,
  metadata: [{}, { team: "a" }],
  pause_until: [null, time],
  priority_groups: [[], ["jobs"]],
  priority_policy: ["none", "overflow"],
  priority_timeout: [0, "1m"],
  dead_letter_subject: ["", "o.dead"],
};

/** Draws a value for one field, or sometimes for two. */
export function drawUpdate(dice: Dice, values: Readonly<Record<string, Values>>): Json {
  const [first, ...others] = Object.entries(values);
  const fields = first
    ? dice.many(1, dice.onceIn(4) ? 2 : 1, () => dice.pick([first, ...others]))
    : [];
  return Object.fromEntries(fields.map(([field, choices]) => [field, dice.pick(choices)]));
}
