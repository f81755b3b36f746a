// Acts on all running consumers of one stream when the stream changes its leader or restarts: it
// suspends them, carries their receivers over and stops them.

import { forEachInBatches, type Gradual } from "../../base/gradual.ts";
import type { Consumer } from "../consumer/consumer.ts";
import type { StopReason } from "../consumer/receive/pull-receiver.ts";
import type { LoggedConsumer } from "../consumer/state/consumer-store.ts";
import type { ReceiverState, Reportable } from "../stream/receiver-state.ts";
import type { StreamAccess } from "../stream/stream-access.ts";
import type { AccountDeps } from "./account-deps.ts";

export interface RunningDeps {
  readonly accountDeps: Pick<AccountDeps, "longWork">;
  readonly stream: StreamAccess;
}

/** One step of a change of leader handles this many consumers. */
const stepConsumers = 64;

export class RunningConsumers {
  /** The `Fence` that the consumers share. */
  readonly fence = { isClosed: false, isSuspended: false };
  readonly #deps: RunningDeps;
  readonly #byName: ReadonlyMap<string, Consumer>;

  /** The caller adds consumers to `byName` and removes them. */
  constructor(deps: RunningDeps, byName: ReadonlyMap<string, Consumer>) {
    this.#deps = deps;
    this.#byName = byName;
  }

  expirePulls(onDone: () => void): void {
    this.#eachInSteps((consumer) => consumer.expirePulls(), onDone);
  }

  *reportables(): Generator<Reportable> {
    for (const consumer of this.#byName.values()) {
      yield* consumer.reportables;
    }
  }

  get hasUnsent(): boolean {
    return this.#byName.values().some(({ hasUnsent }) => hasUnsent);
  }

  /** See `Fence.isSuspended`. */
  setSuspended(isSuspended: boolean): void {
    this.fence.isSuspended = isSuspended;
    if (!isSuspended) {
      this.wake();
    }
  }

  wake(): void {
    this.#eachInSteps(
      (consumer) => consumer.wantPump(),
      () => undefined,
    );
  }

  /**
   * For a stream that is about to stop and to start again on this server, where `attachReceivers`
   * follows.
   */
  detachReceivers(): readonly ReceiverState[] {
    this.setSuspended(true);
    return [...this.#byName.values()].flatMap((consumer) => consumer.detachReceivers());
  }

  attachReceivers(all: readonly ReceiverState[]): void {
    for (const [name, states] of Map.groupBy(all, ({ consumer }) => consumer)) {
      this.#byName.get(name)?.inheritReceivers({ states, settleMillis: 0 });
    }
  }

  /** The current state of all consumers except direct ones, even if they have been stopped. */
  get logged(): readonly LoggedConsumer[] {
    return [...this.#byName.values()].flatMap((one) => (one.config.direct ? [] : one.logged));
  }

  async stop(reason: StopReason): Promise<void> {
    await Promise.all([...this.#byName.values()].map((consumer) => consumer.stop(reason)));
  }

  async stopForScaling(): Promise<void> {
    const ends: Promise<void>[] = [];
    await new Promise<void>((resolve) =>
      this.#eachInSteps((consumer) => ends.push(consumer.stop("leadership")), resolve),
    );
    await Promise.all(ends);
  }

  stopInSteps(onStopped: () => void): void {
    this.fence.isClosed = true;
    for (const consumer of this.#byName.values()) {
      consumer.stopBackgroundWork();
    }
    this.#eachInSteps((consumer) => void consumer.stop("leadership"), onStopped);
  }

  /** The first step runs at once, and is the only one for most streams. */
  #eachInSteps(visit: (consumer: Consumer) => void, onDone: () => void): void {
    const { stream, accountDeps } = this.#deps;
    const consumers = this.#byName.values();
    function* visitAll(): Gradual<void> {
      yield* forEachInBatches(consumers, stepConsumers, stream.guarded(visit));
      onDone();
    }
    const work = visitAll();
    if (work.next().done !== true) {
      accountDeps.longWork.run("consumer maintenance", work);
    }
  }
}
