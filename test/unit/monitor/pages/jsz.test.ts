import { expect, test } from "bun:test";
import { reportedJetStreamStats } from "../../../../src/monitor/pages/jsz.ts";
import type { JetStreamStats } from "../../../../src/system/jetstream-stats.ts";
import { FakeView } from "../fake-view.ts";

function shownDirectory(storeDir: string | null, storeDirectory: string): string | undefined {
  const view = new FakeView();
  view.settings = { ...view.settings, jetStream: { ...view.settings.jetStream, storeDir } };
  view.jetStreamStatus = { storeDirectory } as JetStreamStats;
  return reportedJetStreamStats(view)?.storeDirectory;
}

test("a directory that was configured as a relative path is shown as relative", () => {
  const path = "/srv/somewhere/jetstream";
  expect(shownDirectory("js", path)).toBe("js/jetstream");
  expect(shownDirectory("./js//a/../b/", path)).toBe("js/b/jetstream");
  expect(shownDirectory("../../js", path)).toBe("../../js/jetstream");
  expect(shownDirectory(".", path)).toBe("jetstream");
});

test("any other directory is shown unchanged", () => {
  expect(shownDirectory("/var/js", "/var/js/jetstream")).toBe("/var/js/jetstream");
  expect(shownDirectory(null, "/tmp/nats/jetstream")).toBe("/tmp/nats/jetstream");
  expect(shownDirectory("js", "")).toBe("");
  expect(reportedJetStreamStats(new FakeView())).toBeNull();
});
