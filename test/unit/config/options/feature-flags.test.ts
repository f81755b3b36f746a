import { expect, test } from "bun:test";
import {
  featureFlagLines,
  reportedFeatureFlags,
} from "../../../../src/config/options/feature-flags.ts";

/** The expected lines are those that nats-server logs. */
test("feature flags that are set are logged at startup, with unknown ones listed separately", () => {
  expect(featureFlagLines({})).toEqual([]);
  const flags = { js_snapshot_sources: false, js_ack_fc_v2: true, b: true, a: false };
  expect(featureFlagLines(flags)).toEqual([
    "  Feature flags:",
    "    Configured:    js_ack_fc_v2 (opt-in), js_snapshot_sources (disabled)",
    "    Unsupported:   a, b",
  ]);
  expect(featureFlagLines({ js_raft_delete_range: true })[1]).toEndWith("range (enabled)");
  expect(featureFlagLines({ js_raft_delete_range: false })[1]).toEndWith("range (opt-out)");
  expect(featureFlagLines({ x: true })[1]).toBe("    Configured:    none");
});

test("known flags are shown, as configured or by default; others are not", () => {
  expect(
    reportedFeatureFlags({ js_ack_fc_v2: true, js_raft_delete_range: false, mine: true }),
  ).toEqual({
    js_ack_fc_v2: true,
    js_api_reply_v2: false,
    js_raft_delete_range: false,
    js_snapshot_sources: false,
  });
});
