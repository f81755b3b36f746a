// Lists the `feature_flags` that nats-server knows, and describes those of a configuration for the
// log and for monitoring.

/** The known flags and their default values. */
export const knownFeatureFlags: Readonly<Record<string, boolean>> = {
  js_ack_fc_v2: false,
  js_api_reply_v2: false,
  js_raft_delete_range: true,
  js_snapshot_sources: false,
};

/** By the configured flags, which a reload replaces. Every system event lists them. */
const reported: WeakMap<
  Readonly<Record<string, boolean>>,
  Readonly<Record<string, boolean>>
> = new WeakMap();

/** Returns no lines if no flag is set. Unknown flags are accepted, and are reported only here. */
export function featureFlagLines(flags: Readonly<Record<string, boolean>>): readonly string[] {
  const names = Object.keys(flags).sort();
  if (names.length === 0) {
    return [];
  }
  const known = names.filter((name) => Object.hasOwn(knownFeatureFlags, name));
  const unknown = names.filter((name) => !known.includes(name));
  const configured = known.map((name) => `${name} (${choiceOf(name, flags[name] ?? false)})`);
  return [
    "  Feature flags:",
    `    Configured:    ${configured.join(", ") || "none"}`,
    ...(unknown.length === 0 ? [] : [`    Unsupported:   ${unknown.join(", ")}`]),
  ];
}

function choiceOf(name: string, isOn: boolean): string {
  if (knownFeatureFlags[name] === isOn) {
    return isOn ? "enabled" : "disabled";
  }
  return isOn ? "opt-in" : "opt-out";
}

/**
 * Lists the feature flags reported by monitoring endpoints and events: those of nats-server, with
 * its defaults. `js_ack_fc_v2` takes effect in src/server/jetstream-settings.ts; the others only
 * concern nats-server's internals. Unknown flags are omitted.
 */
export function reportedFeatureFlags(
  configured: Readonly<Record<string, boolean>>,
): Readonly<Record<string, boolean>> {
  return reported.getOrInsertComputed(configured, withDefaults);
}

function withDefaults(
  configured: Readonly<Record<string, boolean>>,
): Readonly<Record<string, boolean>> {
  return Object.fromEntries(
    Object.entries(knownFeatureFlags).map(([flag, isOn]) => [flag, configured[flag] ?? isOn]),
  );
}
