// A committer that gives each entry to a log first, as bytes, and applies it when the log says that it is committed. Until
// then the rules see the stream as it will be.

import type { CopyBytes } from "../../base/bytes.ts";
import type { CommitRefusal, CommitTarget, Committer, OnCommitted } from "../stream/committer.ts";
import type { StreamEntry } from "../stream/stream-entry.ts";
import type { StreamView } from "../stream/stream-view.ts";
import { ConsumerRecorder } from "./consumer-recorder.ts";
import { readEntry } from "./entry-reader.ts";
import { EntryWriter } from "./entry-writer.ts";
import { ProposedView } from "./proposed-view.ts";

export interface ReplicatedLog {
  /** Gives its index, above that of the entry before. Nothing is committed before this returns. */
  append(entry: Uint8Array): number;
  readonly refusal: CommitRefusal | null;
}

interface Waiting {
  readonly index: number;
  readonly onDone: () => void;
}

interface Proposal {
  readonly index: number;
  readonly entry: StreamEntry;
  readonly onCommitted: OnCommitted | undefined;
}

export class LogCommitter implements Committer {
  proposed = 0;
  settled = 0;
  /** What the stream's consumers do stands in the same log. */
  readonly consumers: ConsumerRecorder;
  readonly #target: CommitTarget;
  readonly #log: ReplicatedLog;
  readonly #writer: EntryWriter;
  #proposals: Proposal[] = [];
  /** Consumers' answers, in order. */
  #waiting: Waiting[] = [];
  /** Of the last entry, whoever made it. */
  #last = 0;
  #view: ProposedView | null = null;

  constructor(target: CommitTarget, log: ReplicatedLog, createdNanos: bigint, copy?: CopyBytes) {
    this.#target = target;
    this.#log = log;
    this.#writer = new EntryWriter(createdNanos, copy);
    this.consumers = new ConsumerRecorder(
      (entry) => this.#append(entry),
      (onDone) => this.#whenCommitted(onDone),
    );
  }

  get refusal(): CommitRefusal | null {
    return this.#log.refusal;
  }

  get waitingMessages(): number {
    return this.#view?.proposedMessages ?? 0;
  }

  get inFlight(): StreamView | null {
    return this.#view;
  }

  propose(entry: StreamEntry, onCommitted?: OnCommitted): number {
    this.consumers.before(entry);
    const bytes = this.#writer.write(entry).slice();
    const kept = readEntry(bytes);
    if (kept === null || kept.kind === "consumer") {
      throw new TypeError(`an entry to ${entry.kind} cannot be read again`);
    }
    this.proposed = this.#append(bytes);
    this.#proposals.push({ index: this.proposed, entry: kept, onCommitted });
    this.#expect(kept);
    return 0;
  }

  /** All up to this index: they are applied, and then what follows from them is decided. */
  committed(index: number): void {
    const done = this.#proposals.filter((proposal) => proposal.index <= index);
    this.#proposals = this.#proposals.slice(done.length);
    for (const { entry, onCommitted } of done) {
      const removed = this.#target.apply(entry);
      onCommitted?.(removed);
    }
    this.#lookAhead();
    this.settled = index;
    for (const proposal of done) {
      this.#target.follow(proposal.entry, proposal === done.at(-1));
    }
    this.#target.onSettled();
    const ready = this.#waiting.filter((waiting) => waiting.index <= index);
    this.#waiting = this.#waiting.slice(ready.length);
    for (const { onDone } of ready) {
      onDone();
    }
  }

  /** The stream is led here no more: what is not committed may be lost, and nobody hears that it is done. */
  abandon(): void {
    this.#proposals = [];
    this.#waiting = [];
    this.#view = null;
    this.proposed = this.settled;
    this.#last = this.settled;
    this.consumers.forget();
    this.#target.onAbandoned();
  }

  /** At the end of a turn: what consumers did goes into the log. */
  flush(): void {
    this.consumers.flush();
  }

  #append(entry: Uint8Array): number {
    this.#last = this.#log.append(entry);
    return this.#last;
  }

  #whenCommitted(onDone: () => void): void {
    if (this.#last <= this.settled) {
      onDone();
    } else {
      this.#waiting.push({ index: this.#last, onDone });
    }
  }

  #lookAhead(): void {
    this.#view = null;
    for (const { entry } of this.#proposals) {
      this.#expect(entry);
    }
  }

  #expect(entry: StreamEntry): void {
    const { stored, config } = this.#target;
    this.#view ??= new ProposedView(stored, config.storage);
    this.#view.add(entry);
  }
}
