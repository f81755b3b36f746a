// Postpones the input of clients and of leaf nodes while a link that their messages may need moves
// to another server, and after a freeze of this process. A connection stops being read when it
// first sends something, so idle ones cost nothing.

import type { Account } from "../../accounts/account.ts";
import { FreezeDetector, missedInterest } from "../../base/freeze-detector.ts";
import type { JobQueue } from "../../base/scheduler.ts";
import { Timer } from "../../base/timer.ts";
import type { Host } from "../../ports/host.ts";
import type { SlotIndex } from "../../wasm/fabric-handles.ts";

const watchMillis = 1000;
/**
 * A server that was frozen waits this long for its routes to confirm that it has read their
 * buffered input.
 */
const maxCatchUpMillis = 1000;
/** The time that it then gets to act on that input, and to read its other links. */
const catchUpMillis = 50;

interface Pausable {
  readonly slot: SlotIndex;
  resumeInput(): void;
}

type Sender = { readonly account: Account | null } & (
  | { readonly identity: object | null }
  | { readonly waitsForMoves: boolean }
);

interface Pause extends Disposable {
  readonly linked: Account | null;
}

type SenderAt = (slot: SlotIndex) => Sender | undefined;

export class InputPauses {
  readonly #senderAt: SenderAt;
  readonly #work: JobQueue;
  readonly #pauses: Set<Pause> = new Set();
  readonly #waiting: Set<Pausable> = new Set();
  readonly #freezes: FreezeDetector = new FreezeDetector(missedInterest);
  #onFreezeEnded: (() => void) | null = null;

  constructor(senderAt: SenderAt, work: JobQueue) {
    this.#senderAt = senderAt;
    this.#work = work;
  }

  /**
   * Pauses the senders that can reach the account, or those of all accounts with null, until the
   * result is disposed of.
   */
  begin(linked: Account | null): Pause {
    const pause = {
      linked,
      [Symbol.dispose]: (): void => {
        this.#pauses.delete(pause);
        for (const connection of this.#waiting) {
          this.#work.add("publisher", () => {
            if (this.#waiting.delete(connection)) {
              connection.resumeInput();
            }
          });
        }
      },
    };
    this.#pauses.add(pause);
    return pause;
  }

  /**
   * Pauses all senders briefly after each freeze. Their messages would follow subscription interest
   * that is out of date.
   */
  watchFreezes(
    { clock, timers }: Pick<Host, "clock" | "timers">,
    flushRoutes: (onFlushed: () => void) => void,
  ): Disposable {
    const resources = new DisposableStack();
    const timer = new Timer();
    this.#onFreezeEnded = (): void => {
      if (!(timer.isRunning || resources.disposed)) {
        const pause = this.begin(null);
        const resume = (): void => {
          // Otherwise a server whose turns are all long would never read its clients.
          this.#freezes.noteRunning(clock.monotonicMillis());
          pause[Symbol.dispose]();
        };
        timer.start(timers, maxCatchUpMillis, resume);
        flushRoutes(() => {
          if (this.#pauses.has(pause)) {
            timer.start(timers, catchUpMillis, resume);
          }
        });
      }
    };
    resources.use(
      timers.every(watchMillis, () => this.noteRunning(clock.monotonicMillis()), "shared"),
    );
    resources.defer(() => timer.close());
    return resources;
  }

  /** Call this before any input is processed. */
  noteRunning(nowMillis: number): void {
    if (this.#freezes.noteRunning(nowMillis)) {
      this.#onFreezeEnded?.();
    }
  }

  /** If true, the caller suspends its input until resumeInput(). */
  mustWait(connection: Pausable): boolean {
    if (this.#pauses.size === 0 || !this.#isAffected(connection)) {
      return false;
    }
    this.#waiting.add(connection);
    return true;
  }

  #isAffected({ slot }: Pausable): boolean {
    const sender = this.#senderAt(slot);
    if (!sender?.account) {
      return false;
    }
    const { account } = sender;
    return (
      ("waitsForMoves" in sender ? sender.waitsForMoves : sender.identity !== null) &&
      this.#pauses.values().some(({ linked }) => mayReach(account, linked))
    );
  }
}

/** Service imports can form chains, so any of them may lead to the linked account. */
function mayReach(account: Account, linked: Account | null): boolean {
  return (
    linked === null || linked === account || account.importsAndExports.serviceImports.length > 0
  );
}
