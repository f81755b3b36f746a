// Draws the settings of accounts, streams and consumers. Some combinations are invalid; the server
// decides, and the caller draws again. All durations outlast a run, so that no result depends on
// timing.

import type { Dice } from "../../fuzz/delivery-dice.ts";
import type { Json } from "../../support/nats-stores/api-session.ts";

/** The last token of every subject. Transforms keep it, and filters select by it. */
export const keys = ["k0", "k1", "k2", "k3"] as const;
export const hourNanos = 3_600_000_000_000;
export const past = "2020-01-01T00:00:00Z";
export const future = "2100-01-01T00:00:00Z";
/** A `max_bytes` that the traffic never reaches. */
export const ampleBytes = 1_000_000;

/** Settings that are used once in `odds` draws. */
type Choice = readonly [odds: number, settings: object];

export function choose(dice: Dice, choices: readonly Choice[]): Json {
  const chosen = choices.filter(([odds]) => dice.onceIn(odds));
  return Object.fromEntries(chosen.flatMap(([, settings]) => Object.entries(settings)));
}

export function drawAccountLimits(dice: Dice): Json {
  return choose(dice, [
    [3, { max_mem: 200 * ampleBytes }],
    [3, { max_file: 200 * ampleBytes }],
    [3, { max_streams: dice.between(12, 40) }],
    [3, { max_consumers: dice.between(12, 40) }],
    [4, { max_ack_pending: dice.between(500, 2000) }],
    [5, { max_bytes_required: true }],
    [6, { mem_max_stream_bytes: dice.between(1, 20) * ampleBytes }],
    [6, { disk_max_stream_bytes: dice.between(1, 20) * ampleBytes }],
  ]);
}

/** Limits of the target that the estate may exceed. */
export function drawTighterLimits(dice: Dice): Json {
  return choose(dice, [
    [30, { max_mem: dice.between(1, 3) * ampleBytes + 500_000 }],
    [30, { max_file: dice.between(1, 4) * ampleBytes + 500_000 }],
    [30, { max_streams: dice.between(2, 9) }],
    [30, { max_consumers: dice.between(1, 4) }],
    [30, { max_ack_pending: 400 }],
    [30, { max_bytes_required: true }],
    [30, { disk_max_stream_bytes: ampleBytes / 2 }],
  ]);
}

export function subjectPrefix(name: string): string {
  return name.startsWith("KV_") ? `$KV.${name.slice(3)}` : `in.${name}`;
}

/**
 * With `acceptsAll`, the stream rejects no message, so that the traffic can wait for each one to
 * arrive.
 */
export function drawStream(dice: Dice, name: string, servers: number, acceptsAll: boolean): Json {
  const subjects = `${subjectPrefix(name)}.*`;
  const common = choose(dice, [
    [1, { name, subjects: [subjects], num_replicas: dice.pick([1, servers, servers]) }],
    [5, { subjects: keys.map((key) => `${subjectPrefix(name)}.${key}`) }],
    [4, { description: 'größe <"a"> & b' }],
    [3, { storage: "memory" }],
    [acceptsAll ? 15 : 3, { retention: dice.pick(["interest", "workqueue"]) }],
    [6, { max_consumers: dice.between(3, 10) }],
    [4, { max_msgs: dice.between(2, 12) }],
    [3, { max_bytes: ampleBytes }],
    [4, { max_age: dice.between(1, 48) * hourNanos }],
    [4, { max_msgs_per_subject: dice.between(1, 3) }],
    [2, { duplicate_window: hourNanos }],
    [8, { placement: { tags: ["ssd"] } }],
    [5, { compression: "s2" }],
    [5, { first_seq: dice.pick([2, 1000, 2 ** 33]) }],
    [7, { subject_transform: { src: subjects, dest: `mapped.${name}.{{wildcard(1)}}` } }],
    [6, { republish: { src: ">", dest: `out.${name}.>`, headers_only: dice.onceIn(2) } }],
    [2, { allow_direct: true }],
    [6, { deny_delete: true }],
    [6, { deny_purge: true }],
    [4, { allow_rollup_hdrs: true }],
    [7, { consumer_limits: { max_ack_pending: 300, inactive_threshold: 2 * hourNanos } }],
    [4, { allow_msg_ttl: true }],
    [8, { allow_msg_ttl: true, subject_delete_marker_ttl: hourNanos }],
    [5, { allow_atomic: true }],
    [6, { allow_batched: true }],
    [8, { allow_msg_schedules: true }],
    [8, { persist_mode: "async" }],
    [4, { metadata: { owner: "tëam", empty: "" } }],
  ]);
  if (name.startsWith("KV_")) {
    const history = dice.between(1, 3);
    Object.assign(common, {
      retention: "limits",
      max_msgs_per_subject: history,
      allow_rollup_hdrs: true,
      allow_direct: true,
      deny_delete: true,
    });
  }
  if (acceptsAll) {
    return common;
  }
  if (dice.onceIn(15)) {
    return { ...common, no_ack: true };
  }
  return choose(dice, [
    [1, common],
    [4, { discard: "new" }],
    [10, { discard: "new", discard_new_per_subject: true, max_msgs_per_subject: 3 }],
    [8, { max_bytes: dice.between(900, 3000) }],
    [6, { max_msg_size: dice.between(100, 400) }],
    [5, { allow_msg_counter: true }],
  ]);
}

export function drawConsumer(dice: Dice, stream: string, name: string, sequence: number): Json {
  const common = choose(dice, [
    [1, { name, durable_name: name, ack_policy: "explicit", ack_wait: hourNanos }],
    [5, { durable_name: undefined, inactive_threshold: hourNanos }],
    [8, { inactive_threshold: hourNanos }],
    [5, { description: "wörker" }],
    [4, { ack_policy: dice.pick(["all", "none"]) }],
    [
      2,
      dice.pick<object>([
        { deliver_policy: "new" },
        { deliver_policy: "last" },
        { deliver_policy: "last_per_subject", filter_subject: "*.*.*" },
        { deliver_policy: "by_start_sequence", opt_start_seq: sequence },
        { deliver_policy: "by_start_time", opt_start_time: dice.pick([past, future]) },
      ]),
    ],
    [4, { max_deliver: dice.between(1, 4) }],
    [7, { backoff: [hourNanos, 2 * hourNanos] }],
    [4, { filter_subject: `*.*.${dice.pick(keys)}` }],
    [5, { filter_subjects: ["*.*.k0", "*.*.k2"] }],
    [15, { replay_policy: "original" }],
    [8, { sample_freq: "50%" }],
    [6, { headers_only: true }],
    [8, { num_replicas: 1 }],
    [8, { mem_storage: true }],
    [5, { metadata: { team: "a b" } }],
    [10, { pause_until: future }],
  ]);
  if (dice.onceIn(4)) {
    return choose(dice, [
      [1, { ...common, deliver_subject: `push.${stream}.${name}` }],
      [3, { deliver_group: "workers" }],
      [3, { idle_heartbeat: hourNanos, flow_control: dice.onceIn(2) }],
      [4, { rate_limit_bps: 800_000_000 }],
    ]);
  }
  const priority_groups = ["jobs"];
  return choose(dice, [
    [1, common],
    [4, { max_ack_pending: dice.between(1, 6) }],
    [6, { max_waiting: dice.between(5, 50) }],
    [6, { max_batch: dice.between(1, 50) }],
    [6, { max_expires: hourNanos }],
    [6, { max_bytes: ampleBytes }],
    [8, { priority_groups, priority_policy: dice.pick(["overflow", "prioritized"]) }],
    [15, { priority_groups, priority_policy: "pinned_client", priority_timeout: hourNanos }],
  ]);
}
