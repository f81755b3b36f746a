import { expect, test } from "bun:test";
import type { LoadCause } from "../../../src/base/load-cause.ts";
import { checkSaturation } from "../../../src/monitor/diagnosis/load-checks.ts";
import { loadz } from "../../../src/monitor/pages/loadz.ts";
import { FakeView } from "./fake-view.ts";

function viewAfter(...work: readonly (readonly [LoadCause, number])[]): FakeView {
  const view = new FakeView();
  let now = 0;
  view.meter.start({ monotonicMillis: () => now, threadCpuMillis: () => 0 });
  for (const [cause, millis] of work) {
    view.meter.charge(cause, () => {
      now += millis;
    });
  }
  return view;
}

function causeIn(account: string, name: string, serverId = "NID"): LoadCause {
  const details = { kind: "Client", name, cid: name.length, user: "u", address: "10.0.0.1:5" };
  const client = { serverId, account, describe: () => details };
  return { kind: "API STREAM.INFO", client, stream: { serverId, account, name: `of-${name}` } };
}

test("a saturated loop is reported with its largest cause, to that cause's account", () => {
  expect(checkSaturation(viewAfter([causeIn("A", "lister"), 8900]))).toBeNull();
  const view = viewAfter([causeIn("A", "lister"), 6000], [causeIn("B", "bob"), 3500]);
  expect(checkSaturation(view)).toMatchObject({
    check: "server_saturated",
    account: "A",
    problem: `busy for 95% of the last 10 seconds; the largest cause is API STREAM.INFO (60%) in account 'A' (60%) on stream 'of-lister' (60%) by connection 6, name "lister", user "u", address "10.0.0.1:5" (60%)`,
  });
});

test("the users of another server in the same process are not named", () => {
  const view = viewAfter([causeIn("A", "own"), 1000], [causeIn("A", "foreign", "OTHER"), 2000]);
  expect(loadz(view, { account: "", limit: 0 }).connections).toMatchObject([
    { name: "own", share: 0.1 },
    { name: "(other)", share: 0.2 },
  ]);
  expect(loadz(view, { account: "A", limit: 0 })).toMatchObject({
    busy: 0.1,
    streams: [{ name: "of-own" }],
  });
});
