// Writes the manifests of one epoch: the pages that changed, and after the store's sync, a root. It
// also deletes the manifest files that the current root has replaced.

import { assert, required } from "../../../base/assert.ts";
import { equalBytes } from "../../../base/bytes.ts";
import type { Clock } from "../../../ports/clock.ts";
import type { MessageStore } from "../../store/message-store.ts";
import type { Archive, RemoteObject } from "../../store/store-tier.ts";
import type { OnDiverged } from "./archive-ownership.ts";
import type { ArchiveSweeper } from "./archive-sweeper.ts";
import { type ArchivedState, messagesIn, pageOf, summaryOfState } from "./archived-state.ts";
import { BucketError, type BucketRequests } from "./bucket-requests.ts";
import { epochOfFile, type ManifestSummary, type ManifestWriter, ownerPrefix } from "./manifest.ts";
import type { RetiredObjects } from "./retired-objects.ts";

export interface PublisherDeps {
  readonly store: MessageStore;
  readonly archive: Archive;
  readonly clock: Clock;
  readonly requests: BucketRequests;
  readonly sweeper: ArchiveSweeper;
  readonly retired: RetiredObjects;
  /** The time for which the archive's uploaders have run, which each root records. */
  readonly runMillis: () => number;
  readonly isStopped: () => boolean;
  readonly diverged: OnDiverged;
}

interface WrittenPage {
  readonly key: string;
  readonly objects: readonly RemoteObject[];
  /** The number of messages that were present in the objects. */
  readonly messages: number;
  readonly isFull: boolean;
}

interface Written {
  readonly key: string;
  readonly summary: ManifestSummary;
  readonly pages: readonly WrittenPage[];
  /** The keys of all its pages, including those of retired objects. */
  readonly pageKeys: readonly string[];
}

const maxPageObjects = 256;

export class ManifestPublisher {
  /**
   * Set by a sweep, and by a root whose write has failed: that root may exist, and must be
   * superseded before its files are deleted.
   */
  isRootDue = true;
  readonly #deps: PublisherDeps;
  #written: Written | null = null;
  /** The keys of manifest files to delete once this epoch has a root. */
  readonly #outdated: Set<string> = new Set();
  /** The keys of the written pages that have vanished from the bucket. */
  readonly #lostPages: Set<string> = new Set();

  constructor(deps: PublisherDeps) {
    this.#deps = deps;
  }

  /** The current root, or null if this epoch has none yet. */
  get root(): Pick<Written, "key" | "summary"> | null {
    return this.#written;
  }

  /** Whether the current manifest lists one of these objects. */
  listsAny(names: ReadonlySet<string>): boolean {
    const pages = names.size === 0 ? [] : (this.#written?.pages ?? []);
    return pages.some(({ objects }) => objects.some(({ name }) => names.has(name)));
  }

  async checkOwnRoot(): Promise<void> {
    if (this.#written !== null && !(await this.#deps.requests.exists(this.#written.key))) {
      throw this.#deps.diverged();
    }
  }

  /** Finds the outdated files among the owner's listed ones, and the pages that have vanished. */
  async reviewListed(files: readonly string[]): Promise<void> {
    const { archive } = this.#deps;
    const prefix = ownerPrefix(archive);
    const unlisted = new Set(this.#written?.pageKeys);
    const outdated: string[] = [];
    for (const name of files) {
      const [key, epoch] = [`${prefix}${name}`, epochOfFile(name) ?? Number.POSITIVE_INFINITY];
      const isCurrent = unlisted.delete(key) || key === this.#written?.key;
      if (epoch <= archive.epoch && !isCurrent) {
        outdated.push(key);
      }
    }
    for (const key of unlisted) {
      if (!(await this.#deps.requests.exists(key))) {
        this.#lostPages.add(key);
        this.#deps.retired.forgetPage(key);
      }
    }
    for (const key of outdated) {
      this.#outdated.add(key);
    }
  }

  /** Writes a root for the state, unless the last one says the same. */
  async publish(writer: ManifestWriter, state: ArchivedState): Promise<void> {
    const summary = summaryOfState(state, Math.floor(this.#deps.clock.wallMillis()));
    const retiredKeys = await this.#deps.retired.write(writer, (key) => this.#outdated.add(key));
    const pages = await this.#writePages(writer, state);
    const listingKeys = pages.map(({ key }) => key);
    const pageKeys = [...listingKeys, ...retiredKeys];
    const former = this.#written;
    const isSame =
      former !== null &&
      pageKeys.length === former.pageKeys.length &&
      pageKeys.every((key, at) => key === former.pageKeys[at]) &&
      summary.lastSequence === former.summary.lastSequence &&
      summary.firstSequence === former.summary.firstSequence &&
      equalBytes(summary.origins, former.summary.origins) &&
      equalBytes(summary.description, former.summary.description);
    await this.#synced();
    if (isSame && !this.isRootDue) {
      return;
    }
    await this.checkOwnRoot();
    assert(
      summary.lastSequence >= (former?.summary.lastSequence ?? 0),
      "a manifest never returns to an earlier state",
    );
    const runMillis = this.#deps.runMillis();
    this.isRootDue = true;
    const root = await writer.writeRoot(summary, listingKeys, { retiredKeys, runMillis });
    this.#written = { key: root, summary, pages, pageKeys };
    this.isRootDue = false;
    this.#lostPages.clear();
    for (const old of former === null ? [] : [former.key, ...former.pageKeys]) {
      this.#outdated.add(old);
    }
    for (const current of pageKeys) {
      this.#outdated.delete(current);
    }
  }

  async deleteOutdated(): Promise<void> {
    const { archive } = this.#deps;
    const root = required(this.#written, "files are deleted only after a root is written");
    assert(
      ![root.key, ...root.pageKeys].some((key) => this.#outdated.has(key)),
      "no file of the current manifest is deleted",
    );
    const outdated = [...this.#outdated].sort();
    for (const kind of ["root-", "page-"]) {
      const prefix = `${ownerPrefix(archive)}${kind}`;
      await this.#deps.sweeper.deleteKeys(outdated.filter((key) => key.startsWith(prefix)));
    }
    this.#outdated.clear();
  }

  /**
   * Reuses each page whose objects and messages are unchanged, and writes new pages for the objects
   * between those.
   */
  async #writePages(writer: ManifestWriter, state: ArchivedState): Promise<readonly WrittenPage[]> {
    const { objects } = state;
    const former = new Map(this.#written?.pages.map((page) => [page.objects[0]?.name, page]));
    const reusableAt = (at: number): WrittenPage | null => {
      const page = former.get(objects[at]?.name);
      const isIntact =
        page?.objects.every(({ name }, offset) => objects[at + offset]?.name === name) === true &&
        (page.isFull || at + page.objects.length === objects.length) &&
        !this.#lostPages.has(page.key) &&
        page.messages === messagesIn(state, page.objects);
      return isIntact ? page : null;
    };
    const pages: WrittenPage[] = [];
    for (let at = 0; at < objects.length;) {
      let page = reusableAt(at);
      if (page === null) {
        let end = at + 1;
        while (end < objects.length && end - at < maxPageObjects && reusableAt(end) === null) {
          end++;
        }
        const content = pageOf(state, objects.slice(at, end));
        const messages = messagesIn(state, content.objects);
        // Only the last page takes further objects.
        const isFull = at + content.objects.length < objects.length;
        page = { key: await writer.writePage(content), objects: content.objects, messages, isFull };
        this.#outdated.add(page.key);
      }
      pages.push(page);
      at += page.objects.length;
    }
    return pages;
  }

  /**
   * After a crash, an unsynced change may be undone, and the objects that it dropped are needed
   * again.
   */
  async #synced(): Promise<void> {
    const { store } = this.#deps;
    if (!this.#deps.isStopped() && store.failure === null) {
      await new Promise<void>((resolve) => store.whenSynced(resolve));
    }
    if (store.failure !== null) {
      throw new BucketError("cancelled", "the stream's storage has failed");
    }
  }
}
