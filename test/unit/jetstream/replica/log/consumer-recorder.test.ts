import { expect, spyOn, test } from "bun:test";
import { consumerConfigKind } from "../../../../../src/jetstream/consumer/config/consumer-config-json.ts";
import { ChangeWriter } from "../../../../../src/jetstream/consumer/state/consumer-changes.ts";
import { ConsumerLedger } from "../../../../../src/jetstream/consumer/state/consumer-ledger.ts";
import { ConsumerRecorder } from "../../../../../src/jetstream/replica/log/consumer-recorder.ts";
import { readEntry } from "../../../../../src/jetstream/replica/log/entry-reader.ts";
import { ledgerEntry } from "../../../../support/jetstream/ledger-entry.ts";

test("a flush visits only the consumers that have changed", () => {
  const entries: Uint8Array[] = [];
  const recorder = new ConsumerRecorder(
    (entry) => entries.push(entry),
    (name, ledger) => entries.push(ledgerEntry(name, ledger)),
  );
  const ledgers = Array.from({ length: 200 }, (_, at) => {
    const ledger = new ConsumerLedger();
    const clock = { now: 1, wallMillis: 1 };
    const config = consumerConfigKind.zero;
    ledger.recorder = recorder.began({
      name: `c${at}`,
      config,
      createdNanos: 1n,
      ledger,
      clock,
      resume: 0,
    });
    return ledger;
  });
  for (const sequence of [1, 2]) {
    entries.length = 0;
    ledgers[7]?.deliver(sequence, 1);
    using visits = spyOn(ChangeWriter.prototype, "settle");
    recorder.flush();
    recorder.flush();
    expect(visits).toHaveBeenCalledTimes(1);
    expect(entries.map((entry) => readEntry(entry))).toMatchObject([
      { kind: "consumer", name: "c7" },
    ]);
  }
});
