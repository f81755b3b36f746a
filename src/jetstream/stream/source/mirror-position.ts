// Records which origin stream a mirror follows, the history that it has copied, and the offset
// between their sequences. The offset is 0 until the origin reuses sequences that the mirror has.
// From then on, its messages are appended after the mirror's.

import { Timer } from "../../../base/timer.ts";
import { omitEmpty } from "../../../formats/go-json.ts";
import type { StreamCore } from "../stream-core.ts";
import { OriginHistory } from "./origin-history.ts";
import type { OriginJournal } from "./origin-journal.ts";
import { fieldsOf, type OriginRecord, recordIn, recordJson } from "./origin-record.ts";

/** The longest delay between a message and the entry with its sample. */
const writeAfterMillis = 1_000;
/** The same with `limits` retention, where the newest messages are themselves the evidence. */
const relaxedWriteAfterMillis = 10_000;
/** The most earlier histories that a mirror remembers, in case a restore brings one back. */
const maxFormerBranches = 4;

/** A history of the origin that the mirror has copied up to `sequence`. */
export interface Branch {
  readonly sequence: number;
  readonly offset: number;
  readonly identity: string;
  readonly history: OriginHistory;
}

interface StoredPosition extends OriginRecord {
  readonly identity: string;
  readonly offset: number;
  readonly isNear: boolean;
  readonly former: readonly Branch[];
}

export function mirrorState(position: StoredPosition): readonly unknown[] {
  const former = position.former.map(({ sequence, offset, identity, history }) => ({
    sequence,
    offset,
    identity,
    history: history.encode(),
  }));
  const details = { ...recordJson(position), former: omitEmpty(former) };
  return [0, [], [position.identity, position.offset, position.isNear ? 1 : 0, details]];
}

/** The first two elements of the state are for sources, which a former mirror may have. */
function rowIn([, , row]: readonly unknown[]): readonly unknown[] {
  return Array.isArray(row) ? row : [];
}

/** Reads the position from the persisted state. The defaults apply if there is none. */
export function positionIn(state: readonly unknown[]): StoredPosition {
  const [identity, offset, near, details] = rowIn(state);
  const fields = fieldsOf(details);
  const former = fields
    .array("former")
    .map(fieldsOf)
    .map((branch) => ({
      sequence: branch.integer("sequence", 0),
      offset: branch.integer("offset", 0),
      identity: branch.string("identity", ""),
      history: recordIn(branch).history,
    }));
  return {
    ...recordIn(fields),
    identity: typeof identity === "string" ? identity : "",
    offset: typeof offset === "number" ? offset : 0,
    isNear: near === 1,
    former,
  };
}

/**
 * Whether a mirror's followers may serve direct gets for its origin: it has caught up at least once
 * and has the same sequences.
 */
export function isCopyIn(state: readonly unknown[]): boolean {
  const [, offset, near] = rowIn(state);
  return near === 1 && offset === 0;
}

export class MirrorPosition implements StoredPosition {
  /** The identity of the origin stream, or "" if it is unknown. */
  identity = "";
  /** The local sequence of a message minus its sequence in the origin. */
  offset = 0;
  /**
   * Whether the mirror has nearly caught up at least once since it began to follow this origin.
   * Never for linearizable reads.
   */
  isNear = false;
  history: OriginHistory = new OriginHistory();
  isDurable = false;
  repeatedMillis = 0;
  former: readonly Branch[] = [];
  readonly #core: StreamCore;
  readonly #journal: OriginJournal;
  readonly #timer = new Timer();
  #flushedAt = Number.NEGATIVE_INFINITY;

  constructor(core: StreamCore, journal: OriginJournal) {
    this.#core = core;
    this.#journal = journal;
    Object.assign(this, positionIn(journal.state));
    // A crash or a restore can leave the mirror with fewer messages than its history has.
    this.history = this.history.upTo(core.view.lastSequence - this.offset);
  }

  /**
   * Records whether the mirror may serve direct gets for its origin, and replicates that to the
   * followers.
   */
  setNear(isNear: boolean): void {
    if (this.isNear !== isNear) {
      this.isNear = isNear;
      this.#write();
    }
  }

  identified(identity: string, isDurable: boolean): void {
    if (identity !== this.identity || isDurable !== this.isDurable) {
      this.identity = identity;
      this.isDurable = isDurable;
      this.#write();
    }
  }

  leave(branch: Branch): void {
    this.former = [...this.former, branch].slice(-maxFormerBranches);
  }

  /**
   * The new offset is durable before `onDone` is called. Otherwise a restart in between would
   * resume at the wrong origin sequence.
   */
  resume(position: Omit<StoredPosition, "isNear" | "former">, onDone: () => void): void {
    Object.assign(this, position);
    this.#write(onDone);
  }

  /** With an offset, only the stored messages after a sample are evidence, so one is saved now. */
  copied(sequence: number, timeMicros: number): void {
    const isFirst = this.offset > 0 && this.history.lastMicros === 0;
    this.history.add(sequence, timeMicros);
    if (isFirst) {
      this.#timer.start(this.#core.timers, 0, this.#flush);
    } else {
      this.writeLater();
    }
  }

  /** Call it when the history has changed. */
  writeLater(): void {
    if (!this.#timer.isRunning) {
      const { timers, clock, config } = this.#core;
      const dueMillis = Math.ceil(this.#flushedAt + writeAfterMillis - clock.monotonicMillis());
      const millis =
        config.retention === "limits" ? relaxedWriteAfterMillis : Math.max(0, dueMillis);
      this.#timer.start(timers, millis, this.#flush);
    }
  }

  stop(): void {
    if (this.#timer.isRunning) {
      this.#timer.stop();
      this.#flush();
    }
  }

  /** The entry would replace the source positions of a promoted mirror or a migration's copy. */
  readonly #flush = (): void => {
    const { config, clock, committer, isMigrationCopy } = this.#core;
    this.#flushedAt = clock.monotonicMillis();
    if (config.mirror !== null && !isMigrationCopy && (committer.refusal ?? "full") === "full") {
      this.#write();
    }
  };

  #write(onDone: () => void = (): void => {}): void {
    const state = mirrorState(this);
    this.#core.propose({ kind: "origins", state }, () => this.#journal.whenDurable(onDone));
  }
}
