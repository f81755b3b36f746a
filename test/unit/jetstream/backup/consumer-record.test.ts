// Tests the consumer records of a backup.

import { expect, test } from "bun:test";
import { utf8Text } from "../../../../src/base/bytes.ts";
import {
  consumerRecordJson,
  readConsumerRecord,
} from "../../../../src/jetstream/backup/consumer-record.ts";
import { ConsumerRig } from "../consumer/consumer-rig.ts";

test("the time of a message that is postponed for centuries fits 64 bits", () => {
  const rig = new ConsumerRig().start().store(1);
  const inbox = rig.inbox("in");
  rig.pull(inbox, { batch: 1 });
  const maxInt64 = 2n ** 63n - 1n;
  rig.ack(inbox.take()[0], `-NAK {"delay":${maxInt64}}`);
  const bytes = consumerRecordJson({ config: rig.consumer.config, state: rig.consumer.backup(1) });
  expect(utf8Text(bytes)).toContain(`"Timestamp":${maxInt64}`);
  expect(readConsumerRecord("C", bytes).state.pending).toHaveLength(1);
});
