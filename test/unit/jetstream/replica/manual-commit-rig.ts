// A rig for a stream whose entries, and those of its consumers, are committed when the test says
// so.

import { LogCommitter } from "../../../../src/jetstream/replica/log/log-committer.ts";
import type { CommitRefusal } from "../../../../src/jetstream/stream/committer.ts";
import type { StreamConfig } from "../../../../src/jetstream/stream/config/stream-config.ts";
import { Stream } from "../../../../src/jetstream/stream/stream.ts";
import { followEntries } from "../../../support/jetstream/replica-gate.ts";
import { StreamRig } from "../stream/stream-rig.ts";

/** In a stream with this setting, each change gets its own entry. */
export const separateEntries: Partial<StreamConfig> = { allowSchedules: true };

export class ManualCommitRig extends StreamRig {
  readonly entries: Uint8Array[] = [];
  readonly committer: LogCommitter;
  /** Whether changes that no reply waits for may stay out of the log at the end of a turn. */
  mayWait = false;
  readonly log: { refusal: CommitRefusal | null; append(entry: Uint8Array): number };

  constructor(config: Partial<StreamConfig> = {}) {
    super(config);
    this.stream.stop();
    const log = {
      refusal: null,
      wantAppend: (): void => this.time.endOfTurn(() => this.committer.appendChanges(this.mayWait)),
      commitTogether: (): void => {},
      append: (entry: Uint8Array): number => {
        follow(entry);
        return this.entries.push(entry);
      },
    };
    this.log = log;
    const made: LogCommitter[] = [];
    this.stream = new Stream({
      ...this.deps(this.stream.config),
      makeCommitter: (target) => {
        const committer = new LogCommitter(target, log, 0n);
        made.push(committer);
        return committer;
      },
    });
    const [committer] = made;
    if (committer === undefined) {
      throw new Error("the stream made no committer");
    }
    this.committer = committer;
    const follow = followEntries(this.stream, committer.consumers);
    this.stream.start();
  }

  /** Commits all entries proposed so far, and any that they cause. */
  commit(): void {
    for (let done = -1; done < this.entries.length;) {
      this.committer.appendChanges();
      done = this.entries.length;
      this.committer.committed(done);
      this.time.turn();
      this.committer.flush();
      this.committer.appendChanges();
    }
  }
}
