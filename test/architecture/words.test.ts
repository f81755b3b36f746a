// Keeps "hold" for its meaning in the glossary: keeping a stream's messages while it has no leader.

import { expect, test } from "bun:test";
import { codeLines, filesBelow, type SourceFile } from "./source-files.ts";

/** The paths of the files that implement holds, or connect them to the server, begin with these. */
const failoverPaths: readonly string[] = [
  "assembly/connection/slot.ts",
  "assembly/delivery/",
  "assembly/fabric.ts",
  "src/base/holds.ts",
  "src/base/memory-budget.ts",
  "src/broker/imports/internal-subscription.ts",
  "src/broker/internal-client.ts",
  "src/broker/subscriber.ts",
  "src/formats/link-fields.ts",
  "src/jetstream/consumer/consumer.ts",
  "src/jetstream/control/cluster-deps.ts",
  "src/jetstream/control/engine-cluster.ts",
  "src/jetstream/control/hosting/",
  "src/jetstream/failover/",
  "src/jetstream/public/",
  "src/jetstream/stream/publish/ingest.ts",
  "src/jetstream/stream/publish/publishing.ts",
  "src/jetstream/stream/stream-name.ts",
  "src/links/leafnode",
  "src/links/link-connect.ts",
  "src/protocol/server-info.ts",
  "src/server/",
  "src/wasm/",
];

/** These have another meaning, but are public or stored and so cannot change. */
const fixedNames: readonly string[] = [
  "src/jetstream/backup/consumer-record.ts: midge_held_back",
  "src/jetstream/consumer/order/order-status.ts: held",
  "src/monitor/metrics/jetstream-metrics.ts: held_messages",
  "src/mqtt/store/operations.ts: hold",
  "src/mqtt/store/snapshot.ts: held",
];

function namesWithHold(file: SourceFile): readonly string[] {
  const names = codeLines(file).flatMap((line) => line.replace(/`.*`/, "").match(/\w+/g) ?? []);
  return [...new Set(names)].filter((name) => /(?:^|_)(?:h[eo]ld|H[EO]LD)|H[eo]ld/.test(name));
}

test('only failover uses "hold" in identifiers', () => {
  const found = [...filesBelow("assembly", ".ts"), ...filesBelow("src", ".ts")]
    .filter(({ path }) => !failoverPaths.some((start) => path.startsWith(start)))
    .filter(({ text }) => /h[eo]ld/i.test(text))
    .flatMap((file) => namesWithHold(file).map((name) => `${file.path}: ${name}`));
  expect(found).toEqual([...fixedNames]);
});
