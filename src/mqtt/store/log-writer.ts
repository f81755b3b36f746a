// Appends this server's operations to the session log, one entry at a time, so that all operations
// of a sync interval share one write. An operation completes when it is durable and has been
// applied here; operations complete in the order of submission.

import { assert } from "../../base/assert.ts";
import { freeBuffer } from "../../base/bytes.ts";
import { utf8Length } from "../../base/text.ts";
import { YoungCollections } from "../../base/young-collections.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Memory } from "../../ports/memory.ts";
import { PatternTrie } from "../../subjects/pattern-trie.ts";
import type { QueueLimits } from "../message/delivery-queue.ts";
import { messageBytes } from "../message/message.ts";
import { interestOf } from "../message/topics.ts";
import { qosIn } from "../packet/codes.ts";
import { type LogReader, logTimeoutMillis } from "./log-reader.ts";
import { type Entry, entryCodec, type Operation } from "./operations.ts";
import { encode } from "./record-codec.ts";
import { maxEntryOperations } from "./session-state.ts";
import {
  isStorageFull,
  overdraftLine,
  type Reply,
  retryMillis,
  type StreamClient,
} from "./stream-client.ts";

/** An entry ends when it has reached about this size. */
const entryBytes = 256 * 1024;
/** While this much waits to be appended, publishers are paused and new connections are rejected. */
export const maxLogBacklogBytes: number = 64 * 1024 * 1024;
/**
 * Entries that add no message may exceed the storage limits by this much. Deleting a session gets
 * half as much again.
 */
export const maxEntryOverdraftBytes: number = 16 * 1024 * 1024;
const operationOverheadBytes = 96;
/** Smaller messages create enough objects for the runtime to collect their buffers by itself. */
const largeOperationBytes = 16 * 1024;

type Rejection = Extract<Reply, { kind: "error" }>;

/**
 * `isStored` is false if JetStream rejected the write. `isDropped` means that a session's queue had
 * no space for the message.
 */
export type OnStored = (isStored: boolean, isDropped?: boolean) => void;

export interface Submission {
  /** Null only waits until this server has read the whole log. */
  readonly operation: Operation | null;
  /** Further operations, which are written in the same entry or not at all. */
  readonly following?: readonly Operation[];
  /**
   * If given, the operation is written only if this is true before or after the log has been read
   * to its end.
   */
  readonly isNeeded?: () => boolean;
  readonly onDone?: OnStored | undefined;
}

export interface LogWriterDeps {
  readonly streams: StreamClient;
  readonly reader: LogReader;
  readonly clock: Clock;
  readonly memory: Memory;
  readonly server: string;
  readonly serverName: string;
  /** Whether other servers may write to the same log. */
  readonly isShared: boolean;
  entryLimits(): QueueLimits;
  /**
   * Returns the configured expiry of sessions whose client could not choose one, if there is one.
   */
  configuredExpiry(): number | undefined;
  /** Called before each entry is put together. */
  beforeEntry(): void;
  /** Called after entries were applied. `isOwn` says whether this server appended one. */
  onApplied(isOwn: boolean): void;
  /**
   * Storage is full. Calls back when the log has been compacted, or at once if that would free
   * nothing.
   */
  readonly makeSpace: (onDone: () => void) => void;
  readonly onRejected: (description: string) => void;
  onTrouble(): void;
  /** The stream is shorter than what this server has applied, so it was restored or replaced. */
  onRewound(): void;
}

function sizeOf({ operation }: Submission): number {
  switch (operation?.kind) {
    case "publish":
    case "enqueue":
    case "hold":
      return operationOverheadBytes + messageBytes(operation.message);
    case "attach":
      return (
        operationOverheadBytes +
        utf8Length(operation.client) +
        (operation.will === null ? 0 : messageBytes(operation.will.message))
      );
    case "subscribe":
    case "unsubscribe":
      return operationOverheadBytes + utf8Length(operation.filter);
    default:
      return operationOverheadBytes;
  }
}

export class LogWriter {
  readonly #deps: LogWriterDeps;
  readonly #collections: YoungCollections;
  readonly #waiting: Submission[] = [];
  /** The submissions of the current step whose message did not fit into a queue. */
  readonly #dropped: Set<Submission | undefined> = new Set();
  /** The submissions of the entry in flight. */
  #appending: readonly Submission[] = [];
  /** The submission of each operation of that entry. It is filled when first needed. */
  #byOperation: readonly Submission[] = [];
  /** The entry that has been sent, and neither applied nor rejected yet. */
  #awaited: Entry | null = null;
  #backlogBytes = 0;
  #number = 0;
  #isBusy = false;
  /** Another step must follow the current one. */
  #isWanted = false;
  /** The highest sequence that another server has announced. */
  #announced = 0;

  constructor(deps: LogWriterDeps) {
    this.#deps = deps;
    this.#collections = new YoungCollections(deps.memory);
  }

  get isFull(): boolean {
    return this.#backlogBytes >= maxLogBacklogBytes;
  }

  get isIdle(): boolean {
    return !this.#isBusy;
  }

  /** The default expiry that the next entry will have. */
  get defaultExpirySeconds(): number | undefined {
    return this.#deps.configuredExpiry();
  }

  submit(submission: Submission): void {
    this.#waiting.push(submission);
    this.#backlogBytes += sizeOf(submission);
    this.wake();
  }

  /** The operation at this index of an entry did not reach a full queue. */
  onDropped({ server, number }: Entry, index: number): void {
    if (server === this.#deps.server && number === this.#number) {
      if (this.#byOperation.length === 0) {
        this.#byOperation = this.#appending.flatMap((one) => operationsOf(one).map(() => one));
      }
      this.#dropped.add(this.#byOperation[index]);
    }
  }

  /** Another server has applied the log up to this sequence. */
  follow(sequence: number): void {
    if (sequence > this.#deps.reader.applied) {
      this.#announced = sequence;
      this.wake();
    }
  }

  wake(): void {
    this.#isWanted = true;
    if (!this.#isBusy) {
      this.#isBusy = true;
      this.#deps.streams.soon(() => this.#step());
    }
  }

  /** Sends everything that is waiting without expecting replies, because the server is stopping. */
  flush(): void {
    const { streams, reader } = this.#deps;
    this.#deps.beforeEntry();
    while (this.#waiting.length > 0) {
      const entry = this.#entryOf(this.#take().filter(isNeeded));
      if (entry.operations.length > 0) {
        streams.publish(reader.entrySubject, encode(entryCodec, entry), "", () => undefined);
      }
    }
  }

  #step(): void {
    this.#deps.beforeEntry();
    const batch = this.#take();
    this.#isWanted = this.#waiting.length > 0;
    const failed = new Set<Submission>();
    const isBehind = this.#announced > this.#deps.reader.applied;
    this.#announced = 0;
    const isCurrent = !this.#deps.isShared || (batch.length === 0 && !isBehind);
    this.#commit(batch, isCurrent, failed, () => {
      assert(this.#awaited === null, "no operation is acknowledged while its entry is in flight");
      for (const submission of batch) {
        this.#backlogBytes -= sizeOf(submission);
      }
      this.#isBusy = false;
      for (const submission of batch) {
        submission.onDone?.(!failed.has(submission), this.#dropped.has(submission));
      }
      this.#dropped.clear();
      this.#appending = [];
      this.#byOperation = [];
      assert(this.#isWanted || this.#waiting.length === 0, "a waiting operation gets a step");
      if (this.#isWanted) {
        this.wake();
      }
    });
  }

  #take(): Submission[] {
    let count = 0;
    let operations = 0;
    let bytes = 0;
    for (const submission of this.#waiting) {
      bytes += sizeOf(submission);
      operations += 1 + (submission.following?.length ?? 0);
      if (operations > maxEntryOperations || (count > 0 && bytes > entryBytes)) {
        break;
      }
      count += 1;
    }
    return this.#waiting.splice(0, count);
  }

  /**
   * `isCurrent` means that the log has been read to its end since these operations were submitted.
   */
  #commit(
    open: readonly Submission[],
    isCurrent: boolean,
    failed: Set<Submission>,
    onDone: () => void,
  ): void {
    const needed: Submission[] = [];
    const rest: Submission[] = [];
    const added = addedFilters(open);
    for (const submission of open) {
      const { operation } = submission;
      // A message keeps its position among the new subscriptions that match it. Written later, it
      // would reach them all.
      const meetsNewFilter =
        added !== null &&
        operation?.kind === "publish" &&
        added.matchTopic(operation.message.subject).length > 0;
      (meetsNewFilter || isNeeded(submission) ? needed : rest).push(submission);
    }
    const store = (written: readonly Submission[]): void =>
      this.#store(written, (rejected) => {
        for (const submission of rejected) {
          failed.add(submission);
        }
        this.#commit(rest, isCurrent || rejected.length < written.length, failed, onDone);
      });
    if (needed.length > 0) {
      store(needed);
    } else if (isCurrent) {
      onDone();
    } else {
      const onRead = (): void => {
        this.#deps.onApplied(false);
        this.#commit(rest, true, failed, onDone);
      };
      // Without a meta leader, an unreplicated log accepts writes but serves no reads. An empty
      // entry also finds its end.
      this.#deps.reader.catchUp(0, onRead, () => store([{ operation: null }]));
    }
  }

  #entryOf(submissions: readonly Submission[]): Entry {
    const { server, serverName, clock } = this.#deps;
    const limits = this.#deps.entryLimits();
    this.#number += 1;
    this.#appending = submissions;
    this.#byOperation = [];
    const operations: Operation[] = [];
    for (const { operation, following } of submissions) {
      if (operation !== null) {
        operations.push(operation);
      }
      if (following !== undefined) {
        operations.push(...following);
      }
    }
    return {
      format: 1,
      server,
      serverName,
      number: this.#number,
      atMillis: Math.round(clock.wallMillis()),
      operations,
      limits,
      defaultExpirySeconds: limits && this.#deps.configuredExpiry(),
      hasExactText: true,
    };
  }

  /**
   * While storage is full, only operations that add no message are stored, so that queues can still
   * be read and deleted.
   */
  #store(
    submissions: readonly Submission[],
    onDone: (failed: readonly Submission[]) => void,
  ): void {
    const { makeSpace, onRejected } = this.#deps;
    const entry = this.#entryOf(submissions);
    const onStillRejected = (rejection: Rejection | null): void => {
      if (rejection === null) {
        onDone([]);
        return;
      }
      onRejected(rejection.description);
      this.#appending = submissions.filter((submission) => !addsMessage(submission));
      const operations = this.#appending.flatMap(operationsOf);
      if (!isStorageFull(rejection) || operations.length === 0) {
        onDone(submissions);
        return;
      }
      const isDeletion = operations.some(({ kind }) => kind === "remove");
      const lines = overdraftLine(maxEntryOverdraftBytes * (isDeletion ? 1.5 : 1));
      // The entry keeps its number, so it is ignored if an earlier attempt was stored without a
      // reply.
      this.#append({ ...entry, operations }, lines, (last) =>
        onDone(submissions.filter((submission) => last !== null || addsMessage(submission))),
      );
    };
    this.#append(entry, "", (rejection) =>
      rejection !== null && isStorageFull(rejection)
        ? makeSpace(() => this.#append(entry, "", onStillRejected))
        : onStillRejected(rejection),
    );
  }

  /** `onDone` receives null when the entry has been stored and applied. */
  #append(entry: Entry, lines: string, onDone: (rejection: Rejection | null) => void): void {
    const { streams, reader } = this.#deps;
    const bytes = encode(entryCodec, entry);
    this.#awaited = entry;
    const onApplied = (sequence: number): void => {
      assert(
        reader.applied >= sequence,
        "an entry is stored and applied before it is acknowledged",
      );
      this.#awaited = null;
      if (bytes.length > largeOperationBytes * Math.max(1, entry.operations.length)) {
        this.#collections.add(bytes.length);
        freeBuffer(bytes.buffer);
      }
      this.#deps.onApplied(true);
      onDone(null);
    };
    streams.publish(
      reader.entrySubject,
      bytes,
      lines,
      (reply) => {
        const sequence = reply.kind === "ok" ? Number(reply.body["seq"]) : 0;
        if (reply.kind === "error" && !reply.isTemporary) {
          this.#awaited = null;
          onDone(reply);
        } else if (!(sequence > 0)) {
          this.#deps.onTrouble();
          streams.after(retryMillis, () => this.#append(entry, lines, onDone));
        } else if (sequence <= reader.applied) {
          this.#deps.onRewound();
        } else if (reader.applyOwn(entry, sequence, bytes.length)) {
          onApplied(sequence);
        } else {
          reader.catchUp(sequence, () => onApplied(sequence));
        }
      },
      logTimeoutMillis,
    );
  }
}

/**
 * Returns the filters with QoS 1 or 2 that these submissions subscribe to, or null if there are
 * none.
 */
function addedFilters(submissions: readonly Submission[]): PatternTrie<string> | null {
  let index: PatternTrie<string> | null = null;
  for (const { operation } of submissions) {
    if (operation?.kind === "subscribe" && qosIn(operation.options) > 0) {
      index ??= new PatternTrie();
      index.add(interestOf(operation.filter)?.subject ?? "", operation.filter);
    }
  }
  return index;
}

/**
 * Queueing a retained message does not count, because a client that cannot subscribe may never
 * acknowledge anything.
 */
function addsMessage({ operation }: Submission): boolean {
  return operation?.kind === "publish" || operation?.kind === "hold";
}

function operationsOf({ operation, following = [] }: Submission): readonly Operation[] {
  return operation === null ? following : [operation, ...following];
}

function isNeeded({ operation, isNeeded: condition }: Submission): boolean {
  return operation !== null && (condition?.() ?? true);
}
