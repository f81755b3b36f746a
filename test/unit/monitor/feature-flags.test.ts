import { expect, test } from "bun:test";
import { reportedFeatureFlags } from "../../../src/monitor/feature-flags.ts";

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
