// Lists values for every stream and consumer setting, from which histories draw their
// configurations and edits. restart-oracle.test.ts fails if the source has a field or a `midge.*`
// metadata key that is neither here nor in `leftOut`.

import type { Json } from "./api-script.ts";

export const hourNanos: number = 3600e9;
/** Whatever lasts this long expires during the next break of a timed history, and not before it. */
export const shortMillis = 6000;
const shortNanos = shortMillis * 1e6;

/**
 * The alternatives for one setting. Each is a patch of a configuration, because some values need
 * another setting too.
 */
export type Setting = readonly Json[];

/** What a history allows. */
export interface Scope {
  readonly replicas: number;
  /** Durations may be short enough to expire. */
  readonly isTimed: boolean;
}

/** The settings that no history uses, and why. */
export const leftOut: Readonly<Record<string, string>> = {
  "stream.name": "identifies the stream",
  "stream.num_replicas": "scaling is one of the disturbances",
  "stream.mirror.external": "needs a second account or domain",
  "stream.sources.external": "needs a second account or domain",
  "stream.mirror.consumer": "needs a consumer that the user manages",
  "stream.sources.consumer": "needs a consumer that the user manages",
  "consumer.durable_name": "identifies the consumer",
  "consumer.name": "identifies the consumer",
  "consumer.mem_storage": "a restart may lose the consumer's state",
  "consumer.direct": "only for the consumers of mirrors and sources",
  "consumer.sourcing": "only for the consumers of mirrors and sources",
};

function oneOf(name: string, ...values: readonly unknown[]): Setting {
  return values.map((value) => ({ [name]: value }));
}

function flag(name: string): Setting {
  return oneOf(name, true, false);
}

/**
 * The duplicate window never grows much: a restart may then recognise ids that had expired, as in
 * nats-server.
 */
export function windowNanos({ isTimed }: Scope): number {
  return isTimed ? shortNanos : hourNanos;
}

function durations({ isTimed }: Scope): readonly number[] {
  return isTimed ? [shortNanos, shortNanos, 2 * hourNanos] : [2 * hourNanos, 3 * hourNanos];
}

/** The limits that remove old messages. They come up more often than other settings. */
export function streamLimits(scope: Scope): readonly Setting[] {
  return [
    oneOf("max_msgs", -1, 3, 10),
    oneOf("max_bytes", -1, 2000, 40_000),
    oneOf("max_msgs_per_subject", -1, 1, 3),
    oneOf("max_age", 0, ...durations(scope)),
  ];
}

/**
 * The settings of stream A, which clients publish to. Some combinations are invalid, and some
 * cannot be updated.
 */
export function streamSettings(scope: Scope): readonly Setting[] {
  return [
    ...streamLimits(scope),
    oneOf("description", "", "described"),
    oneOf("subjects", ["A.>"], ["A.0", "A.1", "A.2"]),
    oneOf("retention", "limits", "interest", "workqueue"),
    oneOf("max_consumers", -1, 1, 2),
    oneOf("max_msg_size", -1, 60),
    oneOf("discard", "old", "new"),
    [
      { discard_new_per_subject: true, discard: "new", max_msgs_per_subject: 2 },
      { discard_new_per_subject: false },
    ],
    oneOf("storage", "file", scope.replicas > 1 ? "memory" : "file"),
    oneOf("no_ack", !scope.isTimed, false, false),
    oneOf("duplicate_window", windowNanos(scope), windowNanos(scope) - 1e6),
    oneOf("placement", null, { cluster: "C" }, { tags: ["none"], preferred: "one" }),
    oneOf("compression", "none", "s2"),
    oneOf("first_seq", 0, 10),
    oneOf("subject_transform", null, { src: "A.0", dest: "A.1" }),
    oneOf(
      "republish",
      null,
      { src: "A.>", dest: "C.again.>" },
      { src: "A.1", dest: "C.again", headers_only: true },
    ),
    flag("allow_direct"),
    oneOf("sealed", true, false, false),
    flag("deny_delete"),
    [{ deny_purge: true, allow_rollup_hdrs: false }, { deny_purge: false }],
    flag("allow_rollup_hdrs"),
    oneOf("consumer_limits", {}, { max_ack_pending: 5 }, { inactive_threshold: 2 * hourNanos }),
    flag("allow_msg_ttl"),
    // A marker that is stored during a break would reach a short `max_age` in the middle of the
    // next chapter.
    oneOf("subject_delete_marker_ttl", 0, scope.isTimed ? 0 : hourNanos),
    flag("allow_msg_counter"),
    flag("allow_atomic"),
    flag("allow_batched"),
    flag("allow_msg_schedules"),
    oneOf("persist_mode", "default", "async"),
    oneOf(
      "metadata",
      {},
      // With "true", a power failure may lose messages; write-caching.test.ts covers that.
      { owner: "test", "midge.write_caching": "false" },
      { "midge.reads": "linearizable" },
      { "midge.direct_get.allow_stale": "true" },
      { "midge.protected": "true" },
      { "midge.protected": "" },
    ),
  ];
}

/** Each one lets the subject `C.sync` through. */
const origins: readonly Json[] = [
  { name: "C" },
  { name: "C", filter_subject: "C.*" },
  { name: "C", opt_start_seq: 2 },
  { name: "C", opt_start_time: "2020-01-01T00:00:00Z" },
  { name: "C", subject_transforms: [{ src: "C.>", dest: "copy.>" }] },
];

/**
 * The settings of stream B, which follows C. None makes it reject a message. The first two give it
 * its origin.
 */
export const followerSettings: readonly Setting[] = [
  oneOf("mirror", ...origins),
  oneOf("sources", ...origins.map((origin) => [origin])),
  flag("mirror_direct"),
  oneOf("max_msgs", -1, 2),
  oneOf("max_msgs_per_subject", -1, 1),
];

/**
 * An "unread" consumer has the settings with which deliveries depend on timing, on random ids or on
 * restarts.
 */
export type ConsumerKind = "pull" | "push" | "unread";

export function consumerSettings(scope: Scope, kind: ConsumerKind): readonly Setting[] {
  const ordered = { "midge.order.key": "subject" };
  const fair = { "midge.fair.key": "subject" };
  const own: Readonly<Record<ConsumerKind, readonly Setting[]>> = {
    pull: [
      oneOf("max_waiting", 1, 512),
      oneOf("max_batch", 0, 3),
      oneOf("max_expires", 0, 1e9),
      oneOf("max_bytes", 0, 500),
      [
        { priority_policy: "overflow", priority_groups: ["g"] },
        { priority_policy: "none", priority_groups: [] },
      ],
    ],
    push: [
      oneOf("deliver_subject", "push.one", "push.two"),
      oneOf("rate_limit_bps", 0, 1e9),
      [{ flow_control: true, idle_heartbeat: hourNanos }, { idle_heartbeat: hourNanos }],
    ],
    unread: [
      oneOf("replay_policy", "instant", "original"),
      [{ priority_policy: "pinned_client", priority_groups: ["g"], priority_timeout: hourNanos }],
      [{ deliver_policy: "last_per_subject", filter_subject: "A.*", filter_subjects: [] }],
      [
        { deliver_subject: "unread", deliver_group: "g" },
        { metadata: { "midge.retry.isolate": "true" } },
      ],
      oneOf("metadata", fair, { ...fair, "midge.fair.max_in_flight": "2" }),
    ],
  };
  return [
    ...own[kind],
    oneOf("description", "", "described"),
    [
      ...oneOf("deliver_policy", "all", "last", "new"),
      { deliver_policy: "by_start_sequence", opt_start_seq: 4 },
      { deliver_policy: "by_start_time", opt_start_time: "2020-01-01T00:00:00Z" },
    ],
    oneOf("ack_policy", "explicit", "all", "none"),
    oneOf("ack_wait", ...durations(scope)),
    oneOf("max_deliver", -1, 1, 2),
    oneOf("backoff", [], [hourNanos], [durations(scope)[0], hourNanos]),
    [
      { filter_subject: "", filter_subjects: [] },
      { filter_subject: "A.1", filter_subjects: [] },
      { filter_subject: "", filter_subjects: ["A.0", "A.2"] },
    ],
    oneOf("sample_freq", "", "100%"),
    oneOf("max_ack_pending", 2, 5, 1000),
    flag("headers_only"),
    oneOf("inactive_threshold", 0, hourNanos),
    oneOf("num_replicas", 0, scope.replicas),
    oneOf("pause_until", null, "2100-01-01T00:00:00Z"),
    oneOf("dead_letter_subject", "", "C.dead"),
    oneOf(
      "metadata",
      {},
      ordered,
      { ...ordered, "midge.order.on_failure": "block" },
      { "midge.dead_letter.subject": "C.dead" },
      { "midge.allow_missed": "true" },
      { "midge.retry.nak": "backoff" },
    ),
  ];
}
