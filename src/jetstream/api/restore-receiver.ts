// Receives a backup chunk by chunk and acknowledges each. The last reply is the restored stream's
// info or an error. A failed restore leaves nothing behind.

import { containedError, withoutDetails } from "../../base/input-guard.ts";
import type { LoadCause } from "../../base/load-cause.ts";
import type { JobQueue } from "../../base/scheduler.ts";
import { Timer } from "../../base/timer.ts";
import type { PassingMessage } from "../../broker/message.ts";
import type { S2Codec } from "../../ports/compression.ts";
import type { Timers } from "../../ports/timers.ts";
import { type ApiError, apiErrors } from "../api-error.ts";
import { BackupError } from "../backup/backup-error.ts";
import { BackupReader } from "../backup/backup-reader.ts";
import type { BackupRequest } from "../backup/restored-messages.ts";
import type { AccountClient } from "../client/account-client.ts";
import type { ApiStream, StreamRestore } from "./api-context.ts";
import { afterChunkTimeout } from "./chunk-timeout.ts";

export interface RestoreReceiverDeps {
  readonly accountClient: AccountClient;
  readonly timers: Timers;
  readonly work: JobQueue;
  readonly s2: S2Codec;
  /** The request that began the restore. */
  readonly cause: LoadCause;
  readonly restore: StreamRestore;
  readonly wanted: BackupRequest;
  /** The subject on which chunks arrive. */
  readonly subject: string;
  /** Requests on this subject get an empty reply until the restore has ended. */
  readonly probeSubject: string | undefined;
  /** Builds the final reply, as JSON, from the stream or the error. */
  readonly replyOf: (error: ApiError | null, stream: ApiStream | null) => string;
  readonly onEnd: (failure: string | null, bytes: number) => void;
}

export class RestoreReceiver {
  readonly #deps: RestoreReceiverDeps;
  readonly #reader: BackupReader;
  #subscription: Disposable | null = null;
  #probes: Disposable | null = null;
  readonly #timer = new Timer();
  #bytes = 0;

  constructor(deps: RestoreReceiverDeps) {
    this.#deps = deps;
    this.#reader = new BackupReader(deps.restore, deps.wanted, deps.s2);
  }

  start(): void {
    const { accountClient, subject, probeSubject, timers, cause } = this.#deps;
    this.#subscription = accountClient.subscribe(subject, {
      deliver: (message) => timers.scheduler.load.charge(cause, () => this.#take(message)),
    });
    if (probeSubject !== undefined) {
      this.#probes = accountClient.subscribe(probeSubject, {
        deliver: (message) => {
          if (message.hasReply) {
            accountClient.publish(message.reply, "");
          }
        },
      });
    }
    this.#awaitMore();
  }

  #take(message: PassingMessage): void {
    if (this.#subscription === null) {
      return;
    }
    const { reply } = message;
    if (!message.hasReply) {
      this.#fail("requires reply subject for each chunk", "");
      return;
    }
    if (message.bodyLength === 0) {
      this.#finish(reply);
      return;
    }
    this.#bytes += message.bodyLength;
    if (this.#attempt(() => this.#reader.write(message.body.slice()), reply)) {
      this.#awaitMore();
      this.#deps.accountClient.publish(reply, "");
    }
  }

  #finish(reply: string): void {
    this.#stop();
    const { work } = this.#deps;
    const ending = this.#reader.end();
    let hasEnded = false;
    const advance = (): void => {
      do {
        hasEnded = ending.next().done === true;
      } while (!hasEnded && !work.isSpent);
    };
    work.begin("restore", () => {
      const isValid = this.#attempt(advance, reply);
      if (isValid && hasEnded) {
        this.#open(reply);
      }
      return isValid && !hasEnded;
    });
  }

  #open(reply: string): void {
    const { restore, accountClient, replyOf, onEnd } = this.#deps;
    restore.finish((error, stream) => {
      const refusal = error === null ? null : apiErrors.streamRestore(error.description);
      accountClient.publish(reply, replyOf(refusal, stream));
      this.#probes?.[Symbol.dispose]();
      onEnd(error?.description ?? null, this.#bytes);
    });
  }

  /** Returns false if the backup is invalid. The error reply has then been sent. */
  #attempt(action: () => void, reply: string): boolean {
    try {
      action();
      return true;
    } catch (failure) {
      // The stream is not visible yet and is discarded, so any exception ends only this restore.
      this.#fail(failure instanceof BackupError ? failure.message : containedError(failure), reply);
      return false;
    }
  }

  #fail(reason: string, reply: string): void {
    this.#stop();
    const { restore, accountClient, replyOf, onEnd } = this.#deps;
    this.#probes?.[Symbol.dispose]();
    restore.abandon();
    if (reply !== "") {
      accountClient.publish(reply, replyOf(apiErrors.streamRestore(withoutDetails(reason)), null));
    }
    onEnd(reason, this.#bytes);
  }

  #awaitMore(): void {
    afterChunkTimeout(this.#timer, this.#deps, () => this.#fail("is stalled", ""));
  }

  #stop(): void {
    this.#timer.stop();
    this.#subscription?.[Symbol.dispose]();
    this.#subscription = null;
  }
}
