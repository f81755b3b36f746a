// Decides when a replica may delete its local copies of uploaded messages. Each replica checks for
// itself, just before the deletion, that the manifest covers the messages and that the bucket has
// their objects.

import { backoffMillis } from "../../../base/backoff.ts";
import { firstWhere } from "../../../base/lists.ts";
import { messageOrRethrow } from "../../../base/server-error.ts";
import { Timer } from "../../../base/timer.ts";
import { MessageView } from "../../store/message-view.ts";
import type { Archive, RemoteObject, StoreTier } from "../../store/store-tier.ts";
import type { StreamCore } from "../../stream/stream-core.ts";
import type { ArchiveKeeper } from "../archive/archive-keeper.ts";
import { BucketRequests, inParallel } from "../archive/bucket-requests.ts";
import { summaryOf, withRoot } from "../archive/manifest.ts";
import { positionOf } from "../local/remote-messages.ts";
import type { TieredStorage } from "../tiered-storage.ts";
import { type CheckResult, lookUp, type ObjectCheck } from "./object-check.ts";

export interface EvictionGuardDeps {
  readonly stream: StreamCore;
  readonly tier: StoreTier;
  readonly storage: TieredStorage;
  /** Null unless this server is the stream's uploader. */
  readonly uploader: () => {
    readonly keeper: ArchiveKeeper | null;
    readonly check: ObjectCheck;
  } | null;
}

interface Request {
  readonly below: number;
  readonly proceed: () => void;
  readonly startMillis: number;
  /** The store's `uploadedSequence` when this server first failed to reach the bucket, or null. */
  unreachableAt: number | null;
  failures: number;
  isLogged: boolean;
}

const firstRetryMillis = 200;
const maxRetryMillis = 5000;
/**
 * A wait is logged after this time. A short one is normal, because the manifest follows each
 * upload.
 */
const quietMillis = 60_000;
const unlisted: CheckResult = { kind: "damaged", reason: "the manifest does not list them yet" };

export class EvictionGuard implements Disposable {
  readonly #deps: EvictionGuardDeps;
  readonly #requests: BucketRequests;
  #request: Request | null = null;
  /** Runs between two attempts. */
  readonly #retry = new Timer();
  /** The last sequence of the manifest that this replica has read most recently. */
  #manifest: { readonly owner: string; readonly lastSequence: number } | null = null;
  #isDisposed = false;

  constructor(deps: EvictionGuardDeps) {
    this.#deps = deps;
    this.#requests = new BucketRequests(deps.storage.bucket, deps.stream.timers, 1);
  }

  /**
   * Calls `proceed` when the messages below a sequence are safe in the bucket. Does nothing while
   * an earlier request is waiting.
   */
  whenSafe(below: number, proceed: () => void): void {
    if (this.#request === null) {
      const startMillis = this.#deps.stream.clock.monotonicMillis();
      const progress = { unreachableAt: null, failures: 0, isLogged: false };
      this.#request = { below, proceed, startMillis, ...progress };
      this.#attempt(this.#request);
    }
  }

  /** Repeats a waiting request now. */
  wake(): void {
    if (this.#retry.isRunning && this.#request !== null) {
      this.#attempt(this.#request);
    }
  }

  [Symbol.dispose](): void {
    this.#isDisposed = true;
    this.#retry.stop();
    this.#requests[Symbol.dispose]();
  }

  #attempt(request: Request): void {
    this.#retry.stop();
    this.#verify(request.below)
      .then((result) => {
        if (!this.#isDisposed) {
          this.#conclude(request, result);
        }
      })
      .catch((error: unknown) => {
        if (!this.#isDisposed) {
          this.#deps.stream.halt(error);
        }
      });
  }

  #conclude(request: Request, result: CheckResult): void {
    const { stream, tier, uploader } = this.#deps;
    const isCutOff = result.kind === "unknown" && uploader() === null;
    request.unreachableAt = isCutOff ? (request.unreachableAt ?? tier.uploadedSequence) : null;
    // A follower that alone cannot reach the bucket would fill its disk. The leader still uploads,
    // and guards its own copy.
    const isLeftToLeader = tier.uploadedSequence > (request.unreachableAt ?? tier.uploadedSequence);
    if (result.kind === "intact" || isLeftToLeader) {
      this.#request = null;
      request.proceed();
      return;
    }
    if (!request.isLogged && stream.clock.monotonicMillis() - request.startMillis >= quietMillis) {
      request.isLogged = true;
      stream.log.warn(
        `JetStream stream '${stream.account} > ${stream.name}': uploaded messages stay on the local disk: ${result.reason}`,
      );
    }
    const retryMillis = backoffMillis(firstRetryMillis, maxRetryMillis, request.failures++);
    this.#retry.start(stream.timers, retryMillis, () => this.#attempt(request));
  }

  async #verify(below: number): Promise<CheckResult> {
    const result = await this.#lookUpAll(this.#givenUp());
    return result.kind === "intact" ? this.#verifyLocal(below) : result;
  }

  /**
   * Returns the objects whose messages count as remote since a snapshot, although a segment still
   * has all of them.
   */
  #givenUp(): readonly RemoteObject[] {
    const { stream, tier } = this.#deps;
    const { store } = stream;
    const view = new MessageView();
    const isStored = (sequence: number): boolean =>
      store.integrity?.peekStored(sequence, view) === true;
    const { objects, firstStoredSequence, firstLocalSequence } = tier;
    const found: RemoteObject[] = [];
    const end = positionOf(objects, firstLocalSequence);
    for (const object of objects.slice(positionOf(objects, firstStoredSequence), end)) {
      const first = store.nextPresent(object.firstSequence);
      if (first >= firstStoredSequence) {
        if (!isStored(lastPresent(store, object))) {
          break;
        }
        found.push(object);
      }
    }
    return found;
  }

  async #verifyLocal(below: number): Promise<CheckResult> {
    const { stream, tier, uploader } = this.#deps;
    const { archive, objects } = tier;
    const first = stream.store.nextPresent(tier.firstLocalSequence);
    const start = positionOf(objects, first);
    const needed = objects
      .slice(start, positionOf(objects, below - 1) + 1)
      .filter((one) => one.firstSequence < below);
    const last = needed.at(-1);
    if (archive === null || last === undefined || first >= below) {
      return { kind: "intact" };
    }
    const [oldest, previous] = start > 0 ? [objects[0], objects[start - 1]] : [];
    const listed = await this.#checkManifest(archive, Math.min(below - 1, last.lastSequence));
    const known = uploader()?.check.damaged.find(({ object }) => needed.includes(object));
    if (listed.kind !== "intact" || known !== undefined) {
      return known === undefined ? listed : about(known.object, { kind: "damaged", ...known });
    }
    const result = await this.#lookUpAll(needed);
    return result.kind === "intact" && oldest && previous
      ? this.#checkEarlier(oldest, previous)
      : result;
  }

  async #lookUpAll(objects: readonly RemoteObject[]): Promise<CheckResult> {
    for await (const result of inParallel(objects, (object) => this.#lookUp(object))) {
      if (result.kind !== "intact") {
        return result;
      }
    }
    return { kind: "intact" };
  }

  /**
   * If the objects without a local copy are missing at both ends, the url may be wrong, and this
   * bucket may not be the last one.
   */
  async #checkEarlier(oldest: RemoteObject, newest: RemoteObject): Promise<CheckResult> {
    const result = await this.#lookUp(newest);
    return result.kind === "damaged" ? this.#lookUp(oldest) : result;
  }

  async #lookUp(object: RemoteObject): Promise<CheckResult> {
    const result = await lookUp(this.#deps, object);
    if (result.kind === "damaged") {
      this.#deps.uploader()?.check.suspect([object]);
    }
    return about(object, result);
  }

  async #checkManifest(archive: Archive, sequence: number): Promise<CheckResult> {
    const uploader = this.#deps.uploader();
    if (uploader !== null) {
      const { keeper } = uploader;
      if ((keeper?.published?.summary.lastSequence ?? 0) >= sequence) {
        return { kind: "intact" };
      }
      keeper?.publishSoon(sequence);
      return keeper?.problem ? { kind: "unknown", reason: keeper.problem } : unlisted;
    }
    const covers = (): boolean =>
      this.#manifest?.owner === archive.owner && this.#manifest.lastSequence >= sequence;
    try {
      if (!covers()) {
        const sealer = this.#deps.storage.sealerOf(archive, "none");
        const summary = await withRoot(
          this.#requests,
          archive,
          (root) => root && summaryOf(root, sealer),
        );
        this.#manifest = summary && { owner: archive.owner, lastSequence: summary.lastSequence };
      }
    } catch (failure) {
      return { kind: "unknown", reason: messageOrRethrow(failure) };
    }
    return covers() ? { kind: "intact" } : unlisted;
  }
}

/** Searches by counting, which needs no read. */
function lastPresent({ index }: StreamCore["store"], object: RemoteObject): number {
  const { firstSequence, lastSequence } = object;
  const isEmptyFrom = (from: number): boolean => index.countBetween(from, lastSequence) === 0;
  return firstWhere(firstSequence + 1, lastSequence + 1, isEmptyFrom) - 1;
}

function about({ name }: RemoteObject, result: CheckResult): CheckResult {
  return result.kind === "intact"
    ? result
    : { kind: result.kind, reason: `object ${name}: ${result.reason}` };
}
