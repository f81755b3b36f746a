// Defines how a stream keeps state that it derives from its messages in the checkpoint of its
// store. After a restart, the stream loads that state and reads only the messages that were stored
// later.

import type { ByteSnapshot, ByteSource } from "../../base/byte-snapshot.ts";
import type { Gradual } from "../../base/gradual.ts";

/** The sections of a checkpoint, in the order of the file. */
export const checkpointSection = { ids: 0, schedules: 1 } as const;

export interface CheckpointOwner {
  /** The approximate total size of the sections. */
  sectionBytes(): number;
  /** Returns the sections as of the store's last change. */
  snapshotSections(): CapturedSections;
}

export interface CapturedSections {
  readonly sections: readonly ByteSnapshot[];
  /** Called when the checkpoint with these sections has durably replaced the previous one. */
  readonly onSaved: (() => void) | undefined;
}

export type SectionReader = (source: ByteSource, byteLength: number) => Gradual<boolean>;

export interface StoreCheckpoints {
  /** The last sequence that the sections found at startup cover; 0 if there are none. */
  readonly recoveredSequence: number;
  /**
   * Returns the result of `read`, or false if the section is missing or unreadable. Must be called
   * before `attach`.
   */
  readSection(section: number, read: SectionReader): Gradual<boolean>;
  /**
   * Sets the owner that supplies the sections of future checkpoints. Until then, a recovered
   * checkpoint that has sections is not replaced.
   */
  attach(owner: CheckpointOwner): void;
  /**
   * The store is about to be erased, so closing it writes no checkpoint. If it is opened again, it
   * recovers as after a crash.
   */
  skipFinal(): void;
}
