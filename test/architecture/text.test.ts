// Confines the Latin-1 conversions to the encoders of existing formats (decision 0007).

import { expect, test } from "bun:test";
import { filesBelow } from "./source-files.ts";

test("only the encoders of existing formats convert text to Latin-1", () => {
  const users = filesBelow("src", ".ts").filter(({ text }) => text.includes('/latin1-text.ts"'));
  expect(users.map(({ path }) => path).sort()).toEqual([
    "src/base/holds.ts",
    "src/jetstream/codec.ts",
    "src/jetstream/control/cluster-dispatch.ts",
    "src/jetstream/failover/pulls/copies/receiver-report.ts",
    "src/jetstream/replica/stream-replica.ts",
    "src/jetstream/store/file/file-stores.ts",
    "src/jetstream/stream/source/mirror.ts",
    "src/jetstream/stream/source/source-consumers.ts",
    "src/jetstream/stream/source/source-header.ts",
    "src/jetstream/stream/source/source-positions.ts",
    "src/jetstream/stream/source/source-selection.ts",
    "src/jetstream/stream/source/stored-position.ts",
    "src/jetstream/stream/stream-name.ts",
    "src/jetstream/tier/tiered-storage.ts",
    "src/mqtt/store/record-codec.ts",
    "src/mqtt/store/session-store.ts",
    "src/mqtt/store/text-recovery.ts",
    "src/storage/asset-names.ts",
  ]);
});
