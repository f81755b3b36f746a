// Sends a backup to the requesting client in chunks, with a limited window of unacknowledged
// chunks, and ends with a message that says whether it is complete.

import { backoffMillis } from "../../base/backoff.ts";
import type { LoadCause } from "../../base/load-cause.ts";
import { messageOf } from "../../base/server-error.ts";
import { utf8Bytes } from "../../base/text.ts";
import { Timer } from "../../base/timer.ts";
import type { Timers } from "../../ports/timers.ts";
import type { BackupWriter } from "../backup/backup-writer.ts";
import type { AccountClient } from "../client/account-client.ts";
import { UnreadableError } from "../store/unreadable.ts";
import { afterChunkTimeout } from "./chunk-timeout.ts";

/** The backup fails if the downloads from tiered storage for one chunk take this long. */
const downloadTimeoutMillis = 30_000;
/** How long the sender waits for the client to subscribe. */
const interestTimeoutMillis = 2000;
/**
 * Clients subscribe as soon as they have the reply, so the checks are frequent at first and then
 * back off.
 */
const interestCheckMillis = { first: 1, max: 100 };
/**
 * The bytes produced and sent in one turn. The minimum is sent even without time left, so that the
 * backup of a busy stream can catch up with it.
 */
const turnBytes = { min: 256 << 10, max: 1 << 20 };

const statusHeaders = {
  complete: "NATS/1.0 204\r\n\r\n",
  noInterest: "NATS/1.0 408 No Interest\r\n\r\n",
  noFlow: "NATS/1.0 408 No Flow Response\r\n\r\n",
} as const;

export interface SnapshotSenderDeps {
  readonly accountClient: AccountClient;
  readonly timers: Timers;
  /** The request that began the backup. */
  readonly cause: LoadCause;
  readonly writer: Pick<BackupWriter, "prepare" | "take" | "whenReadable">;
  readonly deliverSubject: string;
  /** The prefix of the subjects on which acknowledgements arrive. */
  readonly ackSubject: string;
  readonly chunkBytes: number;
  readonly windowBytes: number;
  /** `failure` is null if the whole backup was sent. */
  readonly onEnd: (failure: string | null) => void;
}

export class SnapshotSender {
  readonly #deps: SnapshotSenderDeps;
  readonly #maxInFlight: number;
  #acks: Disposable | null = null;
  readonly #timer = new Timer();
  #download: Disposable | null = null;
  /** True while `#timer` limits the wait for the next chunk, and not for an acknowledgement. */
  #isChunkLate = false;
  #inFlight = 0;
  #sent = 0;
  #isWaiting = false;
  /**
   * The client subscribed to exactly the deliver subject. A wildcard subscription over its inboxes
   * does not count.
   */
  #wasSubscribed = false;
  #hasEnded = false;

  constructor(deps: SnapshotSenderDeps) {
    this.#deps = deps;
    this.#maxInFlight = Math.max(1, Math.floor(deps.windowBytes / deps.chunkBytes));
  }

  start(): void {
    const { accountClient, ackSubject } = this.#deps;
    this.#acks = accountClient.subscribe(`${ackSubject}.>`, {
      loadLabel: this.#deps.cause,
      deliver: () => {
        if (this.#inFlight > 0 && !this.#isChunkLate && !this.#hasEnded) {
          this.#awaitAck();
        }
        this.#inFlight = Math.max(0, this.#inFlight - 1);
        // The acknowledgements of a whole window can arrive in one turn.
        this.#pumpLater();
      },
    });
    this.#awaitInterest(interestTimeoutMillis, 0);
  }

  #awaitInterest(leftMillis: number, attempt: number): void {
    const { timers, accountClient, deliverSubject } = this.#deps;
    this.#wasSubscribed = accountClient.hasListener(deliverSubject);
    if (leftMillis <= 0 || this.#wasSubscribed) {
      this.#pump();
      return;
    }
    const millis = backoffMillis(interestCheckMillis.first, interestCheckMillis.max, attempt);
    this.#timer.start(timers, millis, () => this.#awaitInterest(leftMillis - millis, attempt + 1));
  }

  get #hasInterest(): boolean {
    const { accountClient, deliverSubject } = this.#deps;
    return this.#wasSubscribed
      ? accountClient.hasListener(deliverSubject)
      : accountClient.hasInterest(deliverSubject);
  }

  #pump(): void {
    if (this.#hasEnded || this.#isWaiting) {
      return;
    }
    if (!this.#hasInterest) {
      this.#end("no interest", statusHeaders.noInterest);
      return;
    }
    const { timers, accountClient, chunkBytes } = this.#deps;
    for (let bytes = 0; bytes < turnBytes.max && this.#inFlight < this.#maxInFlight;) {
      bytes += chunkBytes;
      if (!this.#sendChunk()) {
        return;
      }
      if (accountClient.mustWait(() => this.#resume())) {
        this.#isWaiting = true;
        return;
      }
      if (bytes >= turnBytes.min && timers.scheduler.background.isSpent) {
        break;
      }
    }
    if (this.#inFlight < this.#maxInFlight) {
      this.#pumpLater();
    }
  }

  #pumpLater(): void {
    if (!this.#isWaiting) {
      this.#isWaiting = true;
      this.#deps.timers.scheduler.background.add("backup", () => this.#resume());
    }
  }

  #resume(): void {
    this.#isWaiting = false;
    this.#pump();
  }

  /** Waits for the download that a chunk needs, or ends the transfer if there is none. */
  #onFailedChunk(failure: unknown): void {
    const { writer, timers } = this.#deps;
    const reason = messageOf(failure);
    const fail = (): void =>
      this.#end(reason, `NATS/1.0 500 ${reason.replace(/[\r\n]+/g, " ")}\r\n\r\n`);
    this.#download =
      failure instanceof UnreadableError ? writer.whenReadable(() => this.#resume()) : null;
    if (this.#download === null) {
      fail();
      return;
    }
    this.#isWaiting = true;
    if (!this.#isChunkLate) {
      this.#isChunkLate = true;
      this.#timer.start(timers, downloadTimeoutMillis, fail);
    }
  }

  /** Returns false if the transfer has ended, or waits for a download or the next turn. */
  #sendChunk(): boolean {
    const { accountClient, writer, deliverSubject, ackSubject, chunkBytes } = this.#deps;
    let chunk: Uint8Array;
    try {
      if (!writer.prepare(chunkBytes)) {
        this.#pumpLater();
        return false;
      }
      chunk = writer.take(chunkBytes);
    } catch (failure) {
      this.#onFailedChunk(failure);
      return false;
    }
    this.#isChunkLate = false;
    if (chunk.length < chunkBytes) {
      if (chunk.length > 0) {
        accountClient.publish(deliverSubject, chunk);
      }
      // A backup of less than one chunk ends without a status, as it does in nats-server.
      this.#end(null, this.#sent > 0 ? statusHeaders.complete : "");
      return false;
    }
    this.#sent++;
    this.#inFlight++;
    accountClient.publish(deliverSubject, chunk, {
      reply: `${ackSubject}.${chunk.length}.${this.#sent}`,
    });
    this.#awaitAck();
    return true;
  }

  #awaitAck(): void {
    afterChunkTimeout(this.#timer, this.#deps, () =>
      this.#end("no flow response", statusHeaders.noFlow),
    );
  }

  #end(failure: string | null, headers: string): void {
    if (this.#hasEnded) {
      return;
    }
    this.#hasEnded = true;
    this.#timer.stop();
    this.#acks?.[Symbol.dispose]();
    this.#download?.[Symbol.dispose]();
    const { accountClient, deliverSubject, onEnd } = this.#deps;
    accountClient.publish(
      deliverSubject,
      "",
      headers === "" ? {} : { headers: utf8Bytes(headers) },
    );
    onEnd(failure);
  }
}
