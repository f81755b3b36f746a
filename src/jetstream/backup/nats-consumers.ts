// Completes the consumer states in nats-server's files, for stores and backups alike, where they
// alone would make this server deliver or remove other messages than nats-server does.

import type { Gradual } from "../../base/gradual.ts";
import { type ConsumerConfig, feedsCopy, filtersOf } from "../consumer/config/consumer-config.ts";
import type { ConsumerBackup } from "../consumer/state/consumer-backup.ts";
import type { MessageStore } from "../store/message-store.ts";
import { MessageView } from "../store/message-view.ts";
import { SubjectFilter } from "../store/subject-filter.ts";
import type { BlockRecord } from "./message-block.ts";

/** The most messages of one stream that are kept although its consumers have passed them. */
const maxPassedMessages = 1_000_000;
const matchesPerStep = 1024;

export interface ConsumerWithState {
  readonly config: ConsumerConfig;
  readonly state: ConsumerBackup | null;
}

/** nats-server 2.10 stores no position for such a consumer until its first delivery. */
export function startsAtLastMessage(config: ConsumerConfig): boolean {
  return config.deliverPolicy === "last" && filtersOf(config).length === 0;
}

/** The state of a consumer that has delivered nothing, and begins at this sequence. */
export function stateStartingAt(sequence: number): ConsumerBackup {
  const before = Math.max(sequence - 1, 0);
  return {
    deliveredConsumer: 0,
    deliveredStream: before,
    floorConsumer: 0,
    floorStream: before,
    pending: [],
    redelivered: new Map(),
  };
}

/**
 * A purge by subject can move a consumer of nats-server past messages that it never delivered. Its
 * work queues keep those, whereas this server would take one above the ack floor for acknowledged,
 * and a replica of a release before 1.10 any of them. They are therefore listed as having used up
 * their deliveries, which keeps them too.
 * Interest streams need no correction: both servers remove such messages at the start.
 */
export function* keepingPassedMessages<T extends ConsumerWithState>(
  consumers: readonly T[],
  store: MessageStore,
): Gradual<readonly T[]> {
  const { lastSequence, consumerOf } = passedMessagesOf(consumers);
  const redelivered = consumers.map(({ state }) => new Map(state?.redelivered));
  const view = new MessageView();
  let [passed, matches] = [0, 0];
  for (let at = 1; passed < maxPassedMessages && store.next(SubjectFilter.all, at, view); at++) {
    at = view.sequence;
    if (at > lastSequence) {
      break;
    }
    const index = consumerOf(view);
    if (index >= 0) {
      redelivered[index]?.set(at, 1);
      passed++;
    }
    matches += consumers.length;
    if (matches >= matchesPerStep) {
      matches = 0;
      yield;
    }
  }
  const trackedFrom = firstUncopied(consumers);
  return consumers.map((one, index) => ({
    ...one,
    state: one.state && {
      ...one.state,
      ...(trackedFrom > 0 &&
        !feedsCopy(one.config) && {
          trackedFrom: Math.min(trackedFrom, one.state.floorStream + 1),
        }),
      redelivered: redelivered[index],
    },
  }));
}

/**
 * Returns the first sequence that a mirror or source may still need, or 0 if there is none. A job
 * that a worker has passed and a copy needs is finished, and must be removed once it is copied.
 */
function firstUncopied(consumers: readonly ConsumerWithState[]): number {
  const firsts = consumers
    .filter(({ config }) => feedsCopy(config))
    .map(({ state }) => (state?.floorStream ?? 0) + 1);
  return firsts.length === 0 ? 0 : firsts.reduce((one, other) => Math.min(one, other));
}

export interface PassedMessages {
  /** No later message has been passed. */
  readonly lastSequence: number;
  /**
   * Returns the index of a consumer that matches the message, preferably a worker, or -1 if none
   * matches or one still needs it.
   */
  consumerOf(
    message: Pick<BlockRecord, "sequence" | "bytes" | "subjectStart" | "subjectLength">,
  ): number;
}

/** Recognizes the messages of a work queue that its consumers have acknowledged or skipped. */
export function passedMessagesOf(consumers: readonly ConsumerWithState[]): PassedMessages {
  const readers = consumers.map(({ config, state }, index) => ({
    index,
    filter: new SubjectFilter(filtersOf(config)),
    needs: neededBy(config, state),
    isCopy: feedsCopy(config),
  }));
  readers.sort((one, other) => Number(one.isCopy) - Number(other.isCopy));
  const lastSequence = consumers.reduce(
    (max, { state }) => Math.max(max, state?.deliveredStream ?? 0),
    0,
  );
  return {
    lastSequence,
    consumerOf: ({ sequence, bytes, subjectStart, subjectLength }) => {
      if (sequence > lastSequence) {
        return -1;
      }
      const own = readers.filter(({ filter }) =>
        filter.matchesAt(bytes, subjectStart, subjectLength),
      );
      return own.some(({ needs }) => needs(sequence)) ? -1 : (own[0]?.index ?? -1);
    },
  };
}

function neededBy(
  { ackPolicy }: ConsumerConfig,
  state: ConsumerBackup | null,
): (sequence: number) => boolean {
  if (state === null) {
    return () => true;
  }
  const pending = new Set(state.pending.map(({ sequence }) => sequence));
  const passed = ackPolicy === "explicit" ? state.deliveredStream : state.floorStream;
  return (sequence) =>
    sequence > passed ||
    pending.has(sequence) ||
    state.redelivered.has(sequence) ||
    state.backlogged?.has(sequence) === true;
}
