// Reports a consumer that no client has used for its inactive threshold, so that it is deleted.

import { bigNanosPerMilli, nanosPerMilli } from "../../base/time-units.ts";
import { isMigrationCopy } from "../../protocol/migration-copy.ts";
import { failoverActiveMillis } from "../failover/timing.ts";
import type { ConsumerCore } from "./consumer-core.ts";
import { OneShotTimer } from "./one-shot-timer.ts";
import type { PullReceiver } from "./receive/pull-receiver.ts";
import type { Receiver } from "./receive/receiver.ts";

/**
 * Pull consumers get a random grace period, for clients whose requests arrive at intervals equal to
 * the inactive threshold.
 */
const graceMillis = 100;
const graceRangeMillis = 900;
/**
 * After a migration, an unused consumer outlasts its inactive threshold for this long, so that its
 * client can switch servers.
 */
const maxSwitchMillis = 300_000;

export class InactivityWatch {
  readonly #core: ConsumerCore;
  readonly #receiver: Receiver;
  /** The same object as `#receiver`, or null for a push consumer. */
  readonly #pull: PullReceiver | null;
  /** Created on demand, because a durable consumer usually has no threshold. */
  #timer: OneShotTimer | null = null;
  #activeUntil: number = Number.NEGATIVE_INFINITY;
  /** Set while pending messages make the timer run for longer than the threshold. */
  #shorten: (() => void) | null = null;

  constructor(core: ConsumerCore, receiver: Receiver, pull: PullReceiver | null) {
    this.#core = core;
    this.#receiver = receiver;
    this.#pull = pull;
  }

  /** After a failover, the consumer counts as active until its clients can have returned. */
  onFailover(): void {
    this.#activeUntil = this.#core.now + failoverActiveMillis;
  }

  onAcknowledged(): void {
    if (this.#pull !== null) {
      this.#pull.lastUsed = this.#core.lastAcknowledged;
      this.#shorten?.();
    }
  }

  stop(): void {
    this.#timer?.stop();
  }

  /** Starts the timer that reports the consumer as inactive, if it has an inactive threshold. */
  restart(): void {
    const { random, events } = this.#core.deps;
    const { inactiveThresholdNanos } = this.#core.config;
    const grace = this.#pull === null ? 0 : graceMillis + random.below(graceRangeMillis);
    const threshold = Number(inactiveThresholdNanos) / nanosPerMilli + grace;
    const watchedSince = this.#core.now;
    const millisLeft = (): number => {
      const idleSince = Math.max(this.#receiver.idleSince, this.#activeUntil);
      const isInUse = idleSince === Number.POSITIVE_INFINITY || this.#awaitsSwitch(watchedSince);
      const left = isInUse ? threshold : idleSince + threshold - this.#core.now;
      this.#shorten = left > threshold ? countDown : null;
      return left;
    };
    // A client or an update may arrive while the deletion waits for a quorum or for its turn.
    const confirm = (): boolean => {
      const { hasEnded, config } = this.#core;
      if (hasEnded || config.inactiveThresholdNanos !== inactiveThresholdNanos) {
        return false;
      }
      const isInactive = millisLeft() <= 0;
      if (!isInactive) {
        this.restart();
      }
      return isInactive;
    };
    const countDown = (): void => {
      this.#shorten = null;
      this.#timer ??= new OneShotTimer(this.#core.deps);
      this.#timer.countDown(threshold, millisLeft, () => {
        this.#core.whenLeading(() => {
          if (confirm()) {
            events.onInactive(confirm);
          }
        });
      });
    };
    this.#timer?.stop();
    this.#shorten = null;
    if (inactiveThresholdNanos > 0n) {
      countDown();
    }
  }

  /**
   * Whether a migration has moved this consumer, and its client may still be connected to the
   * origin.
   */
  #awaitsSwitch(watchedSince: number): boolean {
    const { stream, clock } = this.#core.deps;
    if (isMigrationCopy(stream.config.metadata)) {
      // Watches, and the readers with which the command verifies the copy, have not moved.
      const { durable, ackPolicy, memoryStorage } = this.#core.config;
      return durable !== "" || ackPolicy !== "none" || !memoryStorage;
    }
    const { migratedMillis = 0 } = stream;
    const openMillis = clock.wallMillis() - migratedMillis;
    if (
      openMillis > maxSwitchMillis ||
      Number(this.#core.deps.createdNanos / bigNanosPerMilli) >= migratedMillis
    ) {
      return false;
    }
    const usedAt = this.#pull?.lastUsed ?? this.#receiver.idleSince;
    return usedAt <= Math.max(watchedSince, this.#core.now - openMillis);
  }
}
