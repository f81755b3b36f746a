// The feature flags that pages and events show: those that the reference knows, as it has them where the configuration says
// nothing. `js_ack_fc_v2` is asked for in jetstream-settings.ts; the others concern how the reference works inside.

const known: Readonly<Record<string, boolean>> = {
  js_ack_fc_v2: false,
  js_api_reply_v2: false,
  js_raft_delete_range: true,
  js_snapshot_sources: false,
};

/** Without flags that are not known. */
export function reportedFeatureFlags(
  configured: Readonly<Record<string, boolean>>,
): Readonly<Record<string, boolean>> {
  return Object.fromEntries(
    Object.entries(known).map(([flag, isOn]) => [flag, configured[flag] ?? isOn]),
  );
}
