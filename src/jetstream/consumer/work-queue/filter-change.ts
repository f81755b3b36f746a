// Decides what a change of filter means for the messages that a consumer has already passed.

import type { Gradual } from "../../../base/gradual.ts";
import { accepted, type Result, refused } from "../../../base/result.ts";
import { SequenceSet } from "../../../base/sequence-set.ts";
import { type ApiError, apiErrors, unreadableNow } from "../../api-error.ts";
import { firstExisting } from "../../store/message-reads.ts";
import { MessageView } from "../../store/message-view.ts";
import { SubjectFilter } from "../../store/subject-filter.ts";
import { type ConsumerConfig, feedsCopy, filtersOf } from "../config/consumer-config.ts";
import type { ConsumerCore } from "../consumer-core.ts";
import { type FilterChange, maxBackloggedSetBytes } from "../state/order-state.ts";
import { matchedAlways } from "./acknowledgement-proof.ts";
import { formerFiltersOf, withoutFormerFilters, withReplacedFilter } from "./former-filters.ts";

/** The most jobs that one step of the search for passed jobs reads. */
const maxReadsPerStep = 256;

export type OnPrepared = (config: Result<ConsumerConfig, ApiError>) => void;

export function hasFilter(config: ConsumerConfig, filter: SubjectFilter): boolean {
  return sortedPatterns(new SubjectFilter(filtersOf(config))) === sortedPatterns(filter);
}

function sortedPatterns(filter: SubjectFilter): string {
  return filter.isAll ? ">" : [...filter.patterns].sort().join(" ");
}

/**
 * Whether the consumer delivers the jobs that it had passed before its filter matched them. The
 * reader of a mirror or source acknowledges all messages up to a sequence, so it needs them in
 * order. On other streams, a consumer goes back only as far as fairness has read ahead.
 */
export function goesBack({ config, deps, ledger, order }: ConsumerCore): boolean {
  return deps.stream.config.retention === "workqueue"
    ? config.ackPolicy === "explicit" && !feedsCopy(config)
    : ledger.order !== null && (order === null || order.isFair);
}

/** Whether `prepareFilterChange` must run before the consumer takes another filter. */
export function preparesFilterChange(core: ConsumerCore): boolean {
  return core.deps.stream.config.retention === "workqueue" || goesBack(core);
}

/**
 * Prepares a consumer for another filter. The jobs that it has passed and that only
 * the new filter matches become its backlog, which is durable before the filter is. Otherwise a
 * recovery would take them for acknowledged. Delivery must wait until the configuration is stored.
 */
export function prepareFilterChange(
  core: ConsumerCore,
  wanted: ConsumerConfig,
  onPrepared: OnPrepared,
): void {
  const { config, cursor, ledger, deps, stateStore } = core;
  // A search in the background would move the cursor.
  cursor.recount();
  if (!goesBack(core)) {
    const passed = Math.max(cursor.next, ledger.nextInStream) - 1;
    onPrepared(
      accepted(withReplacedFilter(wanted, config, passed, firstExisting(deps.stream.store))),
    );
    return;
  }
  const conclude = (failure: string | null): void =>
    onPrepared(
      failure === null
        ? accepted(withoutFormerFilters(wanted))
        : refused(apiErrors.consumerCreate(failure)),
    );
  const onFound = (jobs: SequenceSet | "unavailable"): void => {
    if (core.hasEnded || core.isFenced) {
      onPrepared(refused(apiErrors.clusterNotAvail));
    } else if (jobs === "unavailable") {
      conclude(unreadableNow);
    } else if (jobs.memoryBytes >= maxBackloggedSetBytes) {
      conclude("too many jobs wait on the added subjects; create another consumer for them");
    } else if (ledger.goBackFor(jobs) || ledger.filterChange !== null) {
      stateStore.writeSnapshot();
      // The state store logs the reason, which names files.
      stateStore.whenDurable((failure) =>
        conclude(failure && "the consumer's state cannot be stored"),
      );
    } else {
      conclude(null);
    }
  };
  deps.stream.scans.run(findPassedJobs(core, new SubjectFilter(filtersOf(wanted))), onFound, true);
}

/** Returns the stored jobs that `filter` matches and that the consumer's filters have skipped. */
function* findPassedJobs(core: ConsumerCore, filter: SubjectFilter): Gradual<SequenceSet> {
  const { config, ledger, deps, owner } = core;
  const { store } = deps.stream;
  const upTo = ledger.nextInStream - 1;
  const formerFilters = [...formerFiltersOf(config), { upTo, filter: owner.filter }];
  const jobs = new SequenceSet();
  const job = new MessageView();
  const change = deps.stream.config.retention === "workqueue" ? null : yield* noteChange(core);
  for (let from = change?.from ?? 1, reads = 1; ; reads++) {
    const sequence = yield* store.search.seekNext(filter, from, upTo);
    if (sequence > upTo) {
      break;
    }
    const isDelivered = change?.delivered.has(sequence) === true;
    if (!isDelivered && store.describe(sequence, job) && !matchedAlways(formerFilters, job)) {
      jobs.add(sequence);
    }
    from = sequence + 1;
    if (reads % maxReadsPerStep === 0) {
      if (jobs.memoryBytes >= maxBackloggedSetBytes) {
        break;
      }
      yield;
    }
  }
  return jobs;
}

/**
 * Notes where the read-ahead begins, and which of its messages were delivered. A stream that keeps
 * acknowledged messages cannot distinguish them from skipped ones once the filter excludes both.
 */
function* noteChange({ ledger, deps, owner }: ConsumerCore): Gradual<FilterChange> {
  const { order, deliveredConsumer, deliveredStream, filterChange: former } = ledger;
  const delivered = former?.delivered ?? new SequenceSet();
  // Only a delivery moves the consumer past the waiting messages that a filter has excluded.
  // Nothing is known about the messages before the former change, even if one has become blocked.
  const waiting = Math.min(order?.firstFrom(0) ?? Number.POSITIVE_INFINITY, deliveredStream + 1);
  const from =
    former?.deliveredConsumer === deliveredConsumer
      ? former.from
      : Math.max(former?.from ?? 1, waiting);
  const change = { from, deliveredConsumer, delivered };
  if (order === null) {
    return change;
  }
  order.filterChange = change;
  delivered.removeBelow(from);
  const { search } = deps.stream.store;
  for (let next = from, reads = 1; ; reads++) {
    next = order.backlogged.nextAbsent(next);
    const sequence = yield* search.seekNext(owner.filter, next, deliveredStream);
    if (sequence > deliveredStream) {
      return change;
    }
    if (!order.backlogged.has(sequence)) {
      delivered.add(sequence);
    }
    next = sequence + 1;
    if (reads % maxReadsPerStep === 0) {
      if (delivered.memoryBytes >= maxBackloggedSetBytes) {
        return change;
      }
      yield;
    }
  }
}
