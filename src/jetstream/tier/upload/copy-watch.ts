// Finds the copies in the bucket that contain another history of a running stream: the other side
// of a fork, or an earlier stream of the same name. A listing may be incomplete, so the leader
// keeps looking, at growing intervals while it finds none.

import { backoffMillis } from "../../../base/backoff.ts";
import { plural } from "../../../base/plural.ts";
import { messageOrRethrow } from "../../../base/server-error.ts";
import type { Archive } from "../../store/store-tier.ts";
import type { StreamCore } from "../../stream/stream-core.ts";
import type { ArchiveCatalog, StreamCopy } from "../archive/archive-catalog.ts";
import { maxSweepMillis } from "../archive/archive-sweeper.ts";
import type { OtherCopy } from "./tier-status.ts";

/** The pause before the first look, in which a deleted stream of the same name is marked. */
const firstCheckMillis = 1000;
const repeatCheckMillis = 30_000;

export class CopyWatch implements Disposable {
  found: readonly OtherCopy[] = [];
  readonly #stream: StreamCore;
  readonly #archives: () => ArchiveCatalog | null;
  /** The owner for which the last look found nothing, and the pause after the next such look. */
  #clearOwner = "";
  #clearChecks = 0;
  #dueMillis: number;
  #isDisposed = false;

  constructor(stream: StreamCore, archives: () => ArchiveCatalog | null) {
    this.#stream = stream;
    this.#archives = archives;
    this.#dueMillis = stream.clock.monotonicMillis() + firstCheckMillis;
  }

  /** Called about once a second. */
  tick(): void {
    const stream = this.#stream;
    const archive = stream.store.tier?.archive ?? null;
    const isDue = stream.clock.monotonicMillis() >= this.#dueMillis;
    const isNewOwner = this.#clearOwner !== "" && archive?.owner !== this.#clearOwner;
    if (archive !== null && (isDue || isNewOwner)) {
      this.#clearOwner = "";
      this.#dueMillis = Number.POSITIVE_INFINITY;
      this.#look(archive).catch((error: unknown) => stream.halt(error));
    }
  }

  [Symbol.dispose](): void {
    this.#isDisposed = true;
  }

  async #look(archive: Archive): Promise<void> {
    const { account, name, clock, log } = this.#stream;
    const copies = await this.#archives()
      ?.otherHistories({ account, stream: name }, archive)
      .catch(messageOrRethrow);
    this.#dueMillis = clock.monotonicMillis() + repeatCheckMillis;
    if (typeof copies !== "object" || this.#isDisposed) {
      return;
    }
    const known = new Set(this.found.map(({ owner }) => owner));
    this.found = copies.map((copy) => ({ owner: copy.owner, problem: problemOf(copy, archive) }));
    for (const { problem } of this.found.filter(({ owner }) => !known.has(owner))) {
      log.warn(`JetStream stream '${account} > ${name}': ${problem}; ${otherCopyAdvice}`);
    }
    if (copies.length === 0) {
      this.#clearOwner = archive.owner;
      const pauseMillis = backoffMillis(repeatCheckMillis, maxSweepMillis, this.#clearChecks++);
      this.#dueMillis = clock.monotonicMillis() + pauseMillis;
    }
  }
}

export const otherCopyAdvice: string =
  "restore that copy under another name (tier restore --copy --as) or instead of this stream, and release it when it is no longer needed";

function problemOf({ directory, owner, summary }: StreamCopy, own: Archive): string {
  const content =
    typeof summary === "string"
      ? "which this server cannot read"
      : `with ${plural(summary.messages, "message")} up to sequence ${summary.lastSequence}`;
  return directory === own.directory
    ? `it has forked from copy ${owner} in the bucket, ${content}, so their later sequences hold different messages`
    : `it does not continue the earlier stream of this name in the bucket, copy ${owner}, ${content}`;
}
