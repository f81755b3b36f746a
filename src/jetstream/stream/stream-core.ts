// Defines the interface through which batches, schedules, mirrors, sources and direct gets use
// their stream.

import type { Random } from "../../ports/random.ts";
import type { Timers } from "../../ports/timers.ts";
import type { Committer } from "./committer.ts";
import type { StreamConfig } from "./config/stream-config.ts";
import type { PublishedStream, Publishing } from "./publish/publishing.ts";
import type { Assignments, ReadGate } from "./read/read-gate.ts";
import type { WaitingGets } from "./read/waiting-gets.ts";
import type { StoredView } from "./stored-view.ts";
import type { OnStreamDone, StreamAccess } from "./stream-access.ts";
import type { StreamEvents } from "./stream-deps.ts";

export interface StreamCore extends StreamAccess, PublishedStream {
  readonly timers: Timers;
  readonly random: Random;
  /** See `Host.isAudited`. */
  readonly isAudited: boolean;
  readonly events: StreamEvents;
  readonly committer: Committer;
  readonly publishing: Publishing;
  readonly isReplicated: boolean;
  /** 0 if the stream has no consumer. */
  readonly listenerCount: number;
  /**
   * The message IDs in the duplicate window, the last message's ID, and the journal for IDs that no
   * local message has.
   */
  readonly ids: Pick<StoredView, "duplicates" | "gone" | "lastId">;
  readonly origins: NonNullable<StreamAccess["origins"]> & {
    checkpoint(): boolean;
    encoded(): Uint8Array | null;
    whenDurable(onDurable: () => void): void;
  };
  readonly direct: { serveOrigin(name: string): void };
  readonly readGate: ReadGate;
  readonly waitingGets: WaitingGets;
  /** Returns null on a standalone server. */
  readonly assignments: () => Assignments | null;
  /**
   * Returns the configuration of another stream of the account, or null if this server knows no
   * such stream.
   */
  readonly configOf: (stream: string) => StreamConfig | null;
  /** Stops the stream after an unexpected exception. */
  halt(error: unknown): void;
  /** All sequences below `next` count as deleted. */
  skipTo(next: number): void;
  /**
   * Also serves direct gets under another stream name, such as a mirror's origin, until the result
   * is disposed.
   */
  serveDirect(stream: string): Disposable;
  /**
   * Calls back asynchronously once everything stored so far is durable, or with an error if it
   * never will be.
   */
  whenDurable(onDone: OnStreamDone): void;
}
