// Completes the consumer states in nats-server's files, for stores and backups alike, where they alone would make this server
// deliver or remove other messages than nats-server does.

import type { Gradual } from "../../base/gradual.ts";
import { type ConsumerConfig, filtersOf } from "../consumer/config/consumer-config.ts";
import type { ConsumerBackup } from "../consumer/state/consumer-backup.ts";
import type { MessageStore } from "../store/message-store.ts";
import { MessageView } from "../store/message-view.ts";
import { SubjectFilter } from "../store/subject-filter.ts";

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
 * A purge by subject can move a consumer of nats-server past messages that it never delivered. Its work queues keep
 * those, whereas this server would remove them as acknowledged when the stream starts. They are therefore listed as having used up
 * their deliveries, which keeps them too. Interest streams need no correction: both servers remove such messages at the start.
 */
export function* keepingPassedMessages<T extends ConsumerWithState>(
  consumers: readonly T[],
  store: MessageStore,
): Gradual<readonly T[]> {
  const readers = consumers.map(({ config, state }) => ({
    filter: new SubjectFilter(filtersOf(config)),
    needs: neededBy(config, state),
    redelivered: new Map(state?.redelivered),
  }));
  const last = consumers.reduce((max, { state }) => Math.max(max, state?.deliveredStream ?? 0), 0);
  const view = new MessageView();
  let [passed, matches] = [0, 0];
  for (let at = 1; passed < maxPassedMessages && store.next(SubjectFilter.all, at, view); at++) {
    at = view.sequence;
    if (at > last) {
      break;
    }
    const { bytes, subjectStart, subjectLength } = view;
    const own = readers.filter(({ filter }) =>
      filter.matchesAt(bytes, subjectStart, subjectLength),
    );
    if (own[0] !== undefined && !own.some(({ needs }) => needs(at))) {
      own[0].redelivered.set(at, 1);
      passed++;
    }
    matches += readers.length;
    if (matches >= matchesPerStep) {
      matches = 0;
      yield;
    }
  }
  return consumers.map((one, index) => ({
    ...one,
    state: one.state && { ...one.state, redelivered: readers[index]?.redelivered },
  }));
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
    state.heldBack?.has(sequence) === true;
}
