// Makes sure that one uploader alone writes the manifest of an archive's owner. It takes over from
// the earlier uploader, objects to the inquiries of others, and checks the roots that appear later.

import type { Timers } from "../../../ports/timers.ts";
import type { MessageStore } from "../../store/message-store.ts";
import type { Archive, StoreTier } from "../../store/store-tier.ts";
import type { TieredStorage } from "../tiered-storage.ts";
import {
  type FormerManifest,
  readFormerManifest,
  readMissedManifest,
  type TakeoverDeps,
} from "./archive-takeover.ts";
import { BucketError, type BucketRequests } from "./bucket-requests.ts";
import { epochOfFile, ManifestWriter, ownerPrefix } from "./manifest.ts";
import { hasOtherUploader, writeObjection } from "./other-uploader.ts";

export interface OwnershipDeps {
  readonly tieredStorage: TieredStorage;
  readonly store: MessageStore;
  readonly tier: StoreTier;
  /** The archive's epoch is committed and synced, and belongs to this uploader. */
  readonly archive: Archive;
  /** Whether a replica still has the messages of the stream's newest object. */
  readonly hasNewestObject: () => Promise<boolean>;
  /** Resolves to true once a quorum has confirmed this server as the leader. */
  readonly confirmLeadership: () => Promise<boolean>;
  readonly timers: Timers;
}

/** Stops the keeper because another server writes the manifest. Returns the error to throw. */
export type OnDiverged = (reason?: string) => BucketError;

export interface TakenOver {
  readonly writer: ManifestWriter;
  readonly former: FormerManifest | null;
}

export class ArchiveOwnership implements Disposable {
  /**
   * Ends the names of this uploader's objects, and identifies its inquiry. Servers that start from
   * copies of one store directory have the same owner and epoch.
   */
  readonly uploaderId: string;
  /** The store's last sequence when the epoch began. */
  readonly firstLastSequence: number;
  /**
   * True if the earlier manifest could not be read, so that any unknown object may be a retired
   * one.
   */
  isFormerUnknown = false;
  readonly #deps: OwnershipDeps;
  readonly #requests: BucketRequests;
  readonly #diverged: OnDiverged;
  /** The newest root of an earlier epoch that has been compared with the store. */
  #formerRoot = "";
  /** Objects to inquiries about this owner, from the start of the takeover. */
  #watch: Disposable | null = null;
  #isDisposed = false;

  constructor(deps: OwnershipDeps, requests: BucketRequests, diverged: OnDiverged) {
    this.#deps = deps;
    this.#requests = requests;
    this.#diverged = diverged;
    this.firstLastSequence = deps.store.state.lastSequence;
    this.uploaderId = deps.tieredStorage.newId();
  }

  /**
   * Continues from the manifest in the bucket, which must describe an earlier state of this store.
   */
  async takeOver(): Promise<TakenOver> {
    const { archive, tier, tieredStorage, hasNewestObject } = this.#deps;
    const deps = this.#takeoverDeps;
    let former = await readFormerManifest(deps);
    const { inquiries } = tieredStorage;
    // Of two servers that ask at the same time, each must get the other's objection.
    if (!this.#isDisposed) {
      this.#watch ??= inquiries.watch(this.#deps.timers, archive.owner, (id) => this.#object(id));
    }
    const isExclusive = former.kind === "none" || inquiries.exclusiveOwners.has(archive.owner);
    if (former.kind !== "ahead" && !isExclusive) {
      if (await hasOtherUploader(tieredStorage, this.#requests, archive, this.uploaderId)) {
        throw this.#diverged("another server may be using its copy in the bucket");
      }
      // An uploader that has begun meanwhile could not object yet.
      former = await readFormerManifest(deps);
    }
    if (former.kind === "ahead") {
      throw this.#diverged();
    }
    // After a start with the wrong url, new objects must not go to a different place than the only
    // copy of the older ones.
    if (
      former.kind === "none" &&
      archive.epoch > 1 &&
      tier.objects.length > 0 &&
      (await this.#requests.directories(archive.directory)).length === 0 &&
      !(await hasNewestObject())
    ) {
      throw new BucketError(
        "missing",
        `the stream's earlier objects are not in ${tieredStorage.url}; correct the url, or copy ${archive.directory} there`,
      );
    }
    this.isFormerUnknown = former.kind === "unlisted" || former.kind === "damaged";
    if (former.kind === "found") {
      this.#formerRoot = former.key;
    }
    inquiries.exclusiveOwners.add(archive.owner);
    const writer = new ManifestWriter(this.#requests, archive, deps.sealer);
    return { writer, former: former.kind === "found" ? former : null };
  }

  /** Rejects if these files of the owner show a manifest with changes that the store lacks. */
  async checkListed(writer: ManifestWriter, files: readonly string[]): Promise<void> {
    const { archive } = this.#deps;
    const prefix = ownerPrefix(archive);
    let formerRoot = this.#formerRoot;
    for (const name of files) {
      // A server that started at the same time from a copy of the store directory has written it.
      if (writer.isAhead(name)) {
        throw this.#diverged();
      }
      const [key, epoch] = [`${prefix}${name}`, epochOfFile(name) ?? Number.POSITIVE_INFINITY];
      if (epoch < archive.epoch && name.startsWith("root-") && key > formerRoot) {
        formerRoot = key;
      }
    }
    if (formerRoot !== this.#formerRoot) {
      if ((await readMissedManifest(this.#takeoverDeps, formerRoot)).kind === "ahead") {
        throw this.#diverged();
      }
      this.#formerRoot = formerRoot;
    }
  }

  [Symbol.dispose](): void {
    this.#isDisposed = true;
    this.#watch?.[Symbol.dispose]();
  }

  get #takeoverDeps(): TakeoverDeps {
    const { tieredStorage, archive, store } = this.#deps;
    const sealer = tieredStorage.sealerOf(archive, "none");
    return {
      requests: this.#requests,
      archive,
      sealer,
      store,
      lastSequence: this.firstLastSequence,
    };
  }

  /** A leader that is cut off from its cluster must not object to its own successor. */
  async #object(id: string): Promise<boolean> {
    if (id === this.uploaderId) {
      return true;
    }
    const { archive, confirmLeadership } = this.#deps;
    const write = (): Promise<void> => writeObjection(this.#requests, archive, id);
    return (await confirmLeadership()) && (await write().catch(() => false)) !== false;
  }
}
