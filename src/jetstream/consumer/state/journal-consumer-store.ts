// Persists a consumer's ledger in a dedicated journal. It collects the changes of a turn, appends
// them at its end, and replaces them with a snapshot when they have grown long.

import type { Gradual } from "../../../base/gradual.ts";
import { TicketQueue } from "../../../base/ticket-queue.ts";
import type { StateJournal } from "../../store/state-journal.ts";
import { stepPending } from "../ack/pending.ts";
import { ChangeWriter, replay } from "./consumer-changes.ts";
import { SnapshotEncoder, snapshotOf } from "./consumer-state.ts";
import { type ConsumerStore, recoverSnapshot, type StoredConsumer } from "./consumer-store.ts";

/** Below this size, replaying the changes is cheaper than writing a snapshot. */
const minChangeBytes = 512 * 1024;
/** Buffered changes above this size are written without further delay. */
const turnChangeBytes = 64 * 1024;
/** For this long after a write, further changes are delayed so that they can be batched. */
const restMillis = 100;

/**
 * A large snapshot that is being encoded. Later changes stay buffered, because the snapshot must
 * include all that are durable.
 */
interface Checkpoint {
  readonly encoder: SnapshotEncoder;
  readonly waiting: ((failure: string | null) => void)[];
}

type JournalledConsumer = Omit<StoredConsumer, "logged">;

export class JournalConsumerStore implements ConsumerStore {
  readonly isReplicated = false;
  readonly #journal: StateJournal;
  readonly #deps: JournalledConsumer;
  readonly #changes: ChangeWriter;
  #initial: Uint8Array | null;
  #snapshotBytes = 0;
  #checkpoint: Checkpoint | null = null;
  #failure: string | null = null;
  #writtenAt = Number.NEGATIVE_INFINITY;
  #isWriteDue = false;
  #isClosed = false;
  #onWriteDue: (() => void) | null = null;
  readonly #waiting: TicketQueue<(failure: string | null) => void> = new TicketQueue();

  /**
   * `initial` is a snapshot that the caller has written to the journal. It replaces the state that
   * the journal had on opening.
   */
  constructor(journal: StateJournal, deps: JournalledConsumer, initial: Uint8Array | null = null) {
    this.#initial = initial;
    this.#journal = journal;
    this.#deps = deps;
    this.#changes = new ChangeWriter(deps.ledger, deps);
    journal.onDurable = (): void => this.#release();
    journal.onFailed = (reason): void => {
      this.#failure = reason;
      this.#release();
      deps.onJournalFailed(reason);
    };
  }

  get failure(): string | null {
    return this.#failure;
  }

  *recover(report: (problem: string) => void): Gradual<number | null> {
    const stored = this.#journal.takeRecovered();
    const recovered = this.#initial === null ? stored : { snapshot: this.#initial, changes: [] };
    this.#initial = null;
    const resume =
      recovered === null ? null : yield* recoverSnapshot(this.#deps, recovered.snapshot, report);
    if (recovered !== null && resume !== null) {
      for (const changes of recovered.changes) {
        if (!replay(this.#deps.ledger, changes, this.#deps)) {
          report("its state journal contains an invalid change; all later changes are ignored");
          break;
        }
        yield;
      }
    }
    this.#deps.ledger.recorder = this.#changes;
    return resume;
  }

  started(): void {
    // Recording began with the recovery.
  }

  configured(): void {
    // The consumer's owner stores the configuration, next to the journal.
  }

  deleted(): void {
    // The consumer's owner removes the files.
  }

  /**
   * Called at the end of a turn. After an idle period the changes are written immediately;
   * otherwise they are batched for a short time. Callers that need durability use `whenDurable`.
   */
  settle(): void {
    if (this.#changes.isEmpty) {
      return;
    }
    const isAfterRest = !this.#isWriteDue && this.#deps.now - this.#writtenAt >= restMillis;
    if (isAfterRest || this.#changes.length > turnChangeBytes) {
      this.#flush();
      return;
    }
    if (this.#isWriteDue) {
      return;
    }
    this.#onWriteDue ??= (): void => {
      this.#isWriteDue = false;
      this.#flush();
    };
    this.#isWriteDue = true;
    this.#deps.writeLater(this.#onWriteDue);
  }

  /** Writes the buffered changes. */
  #flush(): void {
    const journal = this.#journal;
    const { removedTicket, streamDurable } = this.#deps;
    this.#changes.settle();
    const isUseless = this.#isClosed || this.#failure !== null;
    if (isUseless || this.#checkpoint !== null || this.#changes.isEmpty) {
      return;
    }
    this.#writtenAt = this.#deps.now;
    const isLong = journal.changeBytes > Math.max(minChangeBytes, this.#snapshotBytes * 2);
    // A snapshot omits removed messages, so it must wait until their removal is durable in the
    // stream.
    if (!isLong || removedTicket > streamDurable) {
      journal.append(this.#changes.take());
    } else if (this.#deps.ledger.pending.size > stepPending) {
      this.#beginCheckpoint();
    } else {
      this.writeSnapshot();
    }
  }

  #beginCheckpoint(): void {
    const deps = this.#deps;
    const checkpoint = {
      encoder: new SnapshotEncoder(deps.ledger, deps, deps.resume),
      waiting: [],
    };
    this.#changes.drop();
    this.#checkpoint = checkpoint;
    deps.inSteps(() => {
      if (this.#checkpoint === checkpoint) {
        this.#encode(checkpoint);
      }
      return this.#checkpoint === checkpoint;
    });
  }

  #encode({ encoder }: Checkpoint): void {
    const snapshot = encoder.step();
    if (snapshot !== null) {
      this.#replace(snapshot);
    }
  }

  /** Replaces the journal's contents with a snapshot. */
  writeSnapshot(): void {
    this.#changes.drop();
    if (this.#failure === null) {
      this.#replace(snapshotOf(this.#deps.ledger, this.#deps, this.#deps.resume));
    }
  }

  #replace(snapshot: Uint8Array): void {
    const checkpoint = this.#checkpoint;
    this.#checkpoint = null;
    this.#snapshotBytes = snapshot.length;
    this.#journal.replace(snapshot);
    if (checkpoint !== null) {
      checkpoint.encoder[Symbol.dispose]();
      this.#flush();
      for (const onDone of checkpoint.waiting) {
        this.whenDurable(onDone);
      }
    }
  }

  /**
   * Calls `onDone` when all changes so far are durable, or with the reason why they never will be.
   */
  whenDurable(onDone: (failure: string | null) => void): void {
    this.#flush();
    if (this.#checkpoint !== null) {
      this.#checkpoint.waiting.push(onDone);
      return;
    }
    const journal = this.#journal;
    if (this.#failure !== null || journal.durable >= journal.written) {
      onDone(this.#failure);
      return;
    }
    this.#waiting.add(journal.written, onDone);
    journal.wantDurable();
  }

  async close(): Promise<void> {
    this.#flush();
    while (this.#checkpoint !== null) {
      this.#encode(this.#checkpoint);
    }
    // A delayed write may still fire after the files have been removed, so it must be disabled.
    this.#isClosed = true;
    this.#deps.ledger.recorder = null;
    await this.#journal.close();
  }

  #release(): void {
    const last = this.#failure === null ? this.#journal.durable : Number.POSITIVE_INFINITY;
    for (const onDone of this.#waiting.takeUpTo(last)) {
      onDone(this.#failure);
    }
  }
}
