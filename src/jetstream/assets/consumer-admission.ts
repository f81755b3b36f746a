// Decides whether a stream accepts a consumer beside its others: the limits on their number, and
// the rule that the filters of a work queue's consumers must not overlap.

import type { ApiConsumer } from "../api/api-context.ts";
import { replicasOf } from "../api/consumer-info.ts";
import { type ApiError, apiErrors } from "../api-error.ts";
import { type ConsumerConfig, feedsCopy } from "../consumer/config/consumer-config.ts";
import type { ConsumerBackup } from "../consumer/state/consumer-backup.ts";
import { WorkQueueFilters } from "../consumer/work-queue/work-queue-filters.ts";
import { type AccountResources, zeroLimits } from "../resources.ts";
import type { StreamConfig } from "../stream/config/stream-config.ts";
import type { StreamAccess } from "../stream/stream-access.ts";
import type { AccountDeps } from "./account-deps.ts";

export interface AdmissionDeps {
  readonly accountDeps: AccountDeps;
  readonly stream: StreamAccess;
  readonly resources: AccountResources;
}

export class ConsumerAdmission {
  readonly #deps: AdmissionDeps;
  /** The stream's consumers. Their owner reports each change to the methods below. */
  readonly #byName: ReadonlyMap<string, ApiConsumer>;
  /** Built when a work queue first validates a consumer, and then updated with `#byName`. */
  #filters: WorkQueueFilters | null = null;

  constructor(deps: AdmissionDeps, byName: ReadonlyMap<string, ApiConsumer>) {
    this.#deps = deps;
    this.#byName = byName;
  }

  onSet(consumer: ApiConsumer): void {
    this.#filters?.set(consumer);
  }

  /**
   * Keeps the other consumers from taking the filters of an update while it is being stored. Call
   * it without `next` if the update fails.
   */
  onChanging(name: string, next?: ConsumerConfig): void {
    const consumer = this.#byName.get(name);
    if (consumer !== undefined) {
      this.#filters?.set(consumer, next);
    }
  }

  onDeleted(name: string): void {
    this.#filters?.delete(name);
  }

  onCleared(): void {
    this.#filters = null;
  }

  refusalOfNew(config: ConsumerConfig): ApiError | null {
    if (feedsCopy(config)) {
      return null;
    }
    const { stream, accountDeps, resources } = this.#deps;
    const [ofTier, isInTier] = this.#tierOf(config, stream.config);
    const ofStream = stream.config.maxConsumers;
    const { maxConsumers: ofStreamTier } =
      resources.limitsFor(stream.config.replicas) ?? zeroLimits;
    const { defaultMaxConsumers } = accountDeps.settings;
    // The limit of the stream's tier raises the default, so that a consumer is never refused merely
    // for having fewer replicas than its stream.
    const byDefault = defaultMaxConsumers > 0 ? Math.max(defaultMaxConsumers, ofStreamTier) : 0;
    const max = ofStream > 0 || ofTier > 0 ? ofStream : byDefault;
    if (this.#hasReached(max, () => true) || this.#hasReached(ofTier, isInTier)) {
      return apiErrors.maximumConsumersLimit;
    }
    return this.#workQueueFilters()?.checkNew(config) ?? null;
  }

  refusalOfRestored(
    config: ConsumerConfig,
    stream: StreamConfig,
    state: ConsumerBackup,
  ): ApiError | null {
    const [ofTier, isInTier] = this.#tierOf(config, stream);
    if (!feedsCopy(config) && this.#hasReached(ofTier, isInTier)) {
      return apiErrors.maximumConsumersLimit;
    }
    // A stored consumer may overlap others, because older servers let an update remove its filter.
    const wasOnWorkQueue = state.trackedFrom !== undefined;
    return this.#workQueueFilters()?.checkNew(config, wasOnWorkQueue) ?? null;
  }

  refusalOfNewFilters(name: string, config: ConsumerConfig): ApiError | null {
    return this.#workQueueFilters()?.checkChanged(name, config) ?? null;
  }

  #workQueueFilters(): WorkQueueFilters | null {
    if (this.#deps.stream.config.retention !== "workqueue") {
      return null;
    }
    this.#filters ??= new WorkQueueFilters(this.#byName.values());
    return this.#filters;
  }

  /** Returns the account's limit in the tier of this consumer, and a test for that tier. */
  #tierOf(
    config: ConsumerConfig,
    stream: StreamConfig,
  ): readonly [maxConsumers: number, isInTier: (other: ConsumerConfig) => boolean] {
    const { resources } = this.#deps;
    const tierOf = (one: ConsumerConfig): number =>
      resources.consumerTier(replicasOf({ config: stream }, one), stream.replicas);
    const tier = tierOf(config);
    const { maxConsumers } = resources.limitsFor(tier) ?? zeroLimits;
    return [maxConsumers, (other): boolean => tierOf(other) === tier];
  }

  /** Whether the selected consumers have reached `max`. A `max` of 0 or less means no limit. */
  #hasReached(max: number, selects: (config: ConsumerConfig) => boolean): boolean {
    const counts = ({ config }: ApiConsumer): boolean => !feedsCopy(config) && selects(config);
    return (
      max > 0 && this.#byName.size >= max && [...this.#byName.values()].filter(counts).length >= max
    );
  }
}
