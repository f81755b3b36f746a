// Records everything that happens to an unreplicated stream and its consumers as the log entries
// that a replica would follow.

import { ChangesWriter } from "../../../src/jetstream/replica/log/changes-writer.ts";
import { ConsumerRecorder } from "../../../src/jetstream/replica/log/consumer-recorder.ts";
import { EntryWriter } from "../../../src/jetstream/replica/log/entry-writer.ts";
import type { EntryLog } from "../../../src/jetstream/stream/committer.ts";
import type { StreamEntry } from "../../../src/jetstream/stream/stream-entry.ts";
import { ledgerEntry } from "./ledger-entry.ts";

export class EntryRecorder implements EntryLog {
  readonly consumers: ConsumerRecorder;
  readonly #writer: EntryWriter;
  readonly #changes: ChangesWriter = new ChangesWriter();
  readonly #keep: (entry: Uint8Array) => void;

  /** `keep` may retain the bytes that it receives; they are never modified. */
  constructor(createdNanos: bigint, keep: (entry: Uint8Array) => void) {
    this.#writer = new EntryWriter(createdNanos);
    this.#keep = keep;
    this.consumers = new ConsumerRecorder(keep, (name, ledger) => keep(ledgerEntry(name, ledger)));
  }

  add(entry: StreamEntry): void {
    this.consumers.before(entry);
    if (entry.kind === "append" && entry.replaces) {
      this.#changes.add(entry);
      this.#keep(this.#changes.take());
    } else {
      this.#keep(this.#writer.write(entry).slice());
    }
  }

  /** Writes the consumers' pending changes. Called at the end of a turn. */
  flush(): void {
    this.consumers.flush();
  }
}
