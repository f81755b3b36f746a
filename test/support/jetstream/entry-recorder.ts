// Records everything that happens to an unreplicated stream and its consumers as the log entries that a replica would follow.

import { ConsumerRecorder } from "../../../src/jetstream/replica/consumer-recorder.ts";
import { EntryWriter } from "../../../src/jetstream/replica/entry-writer.ts";
import type { EntryLog } from "../../../src/jetstream/stream/committer.ts";
import type { StreamEntry } from "../../../src/jetstream/stream/stream-entry.ts";

export class EntryRecorder implements EntryLog {
  readonly consumers: ConsumerRecorder;
  readonly #writer: EntryWriter;
  readonly #keep: (entry: Uint8Array) => void;

  /** `keep` is given bytes that nobody changes any more. */
  constructor(createdNanos: bigint, keep: (entry: Uint8Array) => void) {
    this.#writer = new EntryWriter(createdNanos);
    this.#keep = keep;
    this.consumers = new ConsumerRecorder(keep);
  }

  add(entry: StreamEntry): void {
    this.consumers.before(entry);
    this.#keep(this.#writer.write(entry).slice());
  }

  /** At the end of a turn: what consumers did is written. */
  flush(): void {
    this.consumers.flush();
  }
}
