// Converts the configuration of a stream, a bucket or a consumer to a definitions file for
// `midge apply`. It omits the settings that have their zero value, and the server's own metadata.

import { durationText } from "./durations.ts";

type Config = Readonly<Record<string, unknown>>;

const durationKey =
  /^(?:max_age|max_expires|backoff|ack_wait|idle_heartbeat|duplicate_window|inactive_threshold|priority_timeout|subject_delete_marker_ttl)$/;
/** The metadata that reports a status instead of holding a setting. */
const statusKey =
  /^(?:_nats\.|midge\.(?:migrate\.|tier\.status\.|dead_letter\.(?:waiting|problem)$|order\.(?:status|keys_in_flight|held|blocked_keys|limit|longest_blocked)$))/;

const streamDefaults: Config = { retention: "limits", discard: "old", compression: "none" };
const storeDefaults: Config = {
  ...streamDefaults,
  discard: "new",
  allow_rollup_hdrs: true,
  allow_direct: true,
};
const maxHistory = 64;

function settingOf(key: string, value: unknown): unknown {
  if (key === "metadata") {
    return Object.fromEntries(Object.entries(value ?? {}).filter(([one]) => !statusKey.test(one)));
  }
  if (!value || !durationKey.test(key)) {
    return value;
  }
  return Array.isArray(value) ? value.map(durationText) : durationText(value);
}

function isZero(key: string, value: unknown): boolean {
  // The default of max_ack_pending is a limit.
  const isUnlimited = value === -1 && key !== "max_ack_pending";
  return !value || isUnlimited || ["{}", "[]"].includes(JSON.stringify(value));
}

/** A flag that is true by default is kept if it is false. */
function settingsOf(config: Config, defaults: Config): Config {
  const flags = Object.keys(defaults).filter((key) => defaults[key] === true && !config[key]);
  const settings = Object.entries(config)
    .map(([key, value]) => [key, settingOf(key, value)] as const)
    .filter(([key, value]) => value !== defaults[key] && !isZero(key, value));
  return Object.fromEntries([...settings, ...flags.map((key) => [key, false])]);
}

/** A bucket that the client libraries would not create, such as a mirror, is listed as a stream. */
function entryOf(config: Config): readonly [list: string, entry: Config] {
  const { name: stream, subjects, max_age: ttl, ...rest } = config;
  const [, prefix, name] = /^(KV|OBJ)_([\w-]+)$/.exec(String(stream)) ?? [];
  const has = (...expected: readonly string[]): boolean =>
    !(config["mirror"] || config["sources"]) &&
    Array.isArray(subjects) &&
    subjects.toSorted().join(" ") === expected.join(" ");
  const shared = { ttl: ttl && durationText(ttl), ...rest };
  const history = Number(config["max_msgs_per_subject"]);
  if (prefix === "KV" && has(`$KV.${name}.>`) && history >= 1 && history <= maxHistory) {
    const bucket = { name, history, ...shared, max_msgs_per_subject: 0 };
    return ["buckets", settingsOf(bucket, { ...storeDefaults, deny_delete: true })];
  }
  return prefix === "OBJ" && has(`$O.${name}.C.>`, `$O.${name}.M.>`)
    ? ["object_stores", settingsOf({ name, ...shared }, storeDefaults)]
    : ["streams", settingsOf(config, streamDefaults)];
}

/**
 * A consumer is defined inside the whole definition of its stream, because `midge apply` would
 * otherwise create a missing stream with default settings.
 */
export function definitionText(stream: Config, consumer: Config | null): string {
  // The server rejects the creation of a sealed stream.
  const [list, entry] = entryOf({ ...stream, sealed: false });
  const consumers = consumer && [
    settingsOf(
      { name: consumer["durable_name"], ...consumer, durable_name: "", pause_until: "" },
      { replay_policy: "instant", priority_policy: "none" },
    ),
  ];
  return `${JSON.stringify({ [list]: [{ ...entry, consumers: consumers ?? undefined }] }, null, 2)}\n`;
}
