// Lists the feature flags reported by monitoring endpoints and events: those of nats-server, with its defaults. `js_ack_fc_v2`
// takes effect in src/server/jetstream-settings.ts; the others only concern nats-server's internals.

const known: Readonly<Record<string, boolean>> = {
  js_ack_fc_v2: false,
  js_api_reply_v2: false,
  js_raft_delete_range: true,
  js_snapshot_sources: false,
};

/** Unknown flags are omitted. */
export function reportedFeatureFlags(
  configured: Readonly<Record<string, boolean>>,
): Readonly<Record<string, boolean>> {
  return Object.fromEntries(
    Object.entries(known).map(([flag, isOn]) => [flag, configured[flag] ?? isOn]),
  );
}
