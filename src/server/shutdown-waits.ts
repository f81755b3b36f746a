// Implements the bounded waits of a shutdown that every server needs, with or without links.

import { Timer } from "../base/timer.ts";
import type { OpenConnection } from "../broker/connection/connection-registry.ts";
import { InputProgress } from "../broker/connection/input-progress.ts";
import type { Host } from "../ports/host.ts";
import type { Pending, ServerParts } from "./service.ts";

const pollMillis = 5;
/**
 * A stopping server waits this long for the input that its peers had sent before. A stream can
 * suspend a publisher for four seconds.
 */
export const maxInputMillis = 5000;
/**
 * A lack of CPU time prolongs the waits for input until at most this long after the stop began. By
 * default, Kubernetes kills a process after 30 seconds.
 */
export const maxStarvedStopMillis = 20_000;

/**
 * Calls the action after `millis`, not counting the time in which the process waited for a CPU.
 * That postpones the call until the monotonic time `latestMillis` at most.
 */
export function afterRunning(
  { clock, timers, process }: Host,
  millis: number,
  latestMillis: number,
  action: () => void,
): Disposable {
  const timer = new Timer();
  const starvedMillis = (): number => process.starvedMillis?.() ?? 0;
  const [dueMillis, starvedBefore] = [clock.monotonicMillis() + millis, starvedMillis()];
  timer.repeat(timers, pollMillis, () => {
    const postponedMillis = Math.min(dueMillis + starvedMillis() - starvedBefore, latestMillis);
    if (clock.monotonicMillis() >= Math.max(dueMillis, postponedMillis)) {
      timer.stop();
      action();
    }
  });
  return { [Symbol.dispose]: () => timer.stop() };
}

/**
 * Lifts the rate limits of these connections, and resolves when the server has processed what they
 * have sent so far. `latestMillis` is that of `afterRunning`.
 */
export function finishInput(
  { broker, host }: ServerParts,
  all: Iterable<OpenConnection>,
  latestMillis: number,
): Pending {
  let behind = Array.from(all, ({ connection }) => ({
    connection,
    input: new InputProgress(connection),
  }));
  const isDone = async (): Promise<boolean> => {
    for (const { connection, input } of behind) {
      // A client that was still logging in may have got its limits since the last time.
      broker.rates.lift(connection);
      input.mark();
    }
    await afterNextRead(host);
    behind = behind.filter(
      ({ connection, input }) => input.isBehind || connection.limited?.hasBacklog === true,
    );
    return behind.length === 0;
  };
  const wait = async (): Promise<void> => {
    let isLate = false;
    using _limit = afterRunning(host, maxInputMillis, latestMillis, () => {
      isLate = true;
    });
    while (!((await isDone()) || isLate)) {
      await pause(host);
    }
  };
  return behind.length === 0 ? null : wait();
}

/** Resolves when the backlogs of closed connections are written. Each has its own time limit. */
export function writeBacklogs({ broker, host }: ServerParts): Pending {
  const isDone = (): boolean => broker.closingBacklogs.isEmpty;
  return isDone() ? null : until(host, isDone, Number.POSITIVE_INFINITY);
}

export async function until(host: Host, isDone: () => boolean, maxMillis: number): Promise<void> {
  const endMillis = host.clock.monotonicMillis() + maxMillis;
  while (!isDone() && host.clock.monotonicMillis() < endMillis) {
    await pause(host);
  }
}

/** The sockets are read between the ends of two turns. */
export function afterNextRead({ timers }: Host): Promise<void> {
  return new Promise((resolve) => timers.endOfTurn(() => timers.endOfTurn(resolve)));
}

function pause({ timers }: Host): Promise<void> {
  return new Promise((resolve) => timers.after(pollMillis, resolve));
}
