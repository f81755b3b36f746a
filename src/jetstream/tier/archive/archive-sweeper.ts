// Deletes the objects that an owner no longer needs, unless another owner of the archive may need
// them. The caller's own manifest must have stopped listing them before. A restore takes the
// opposite order (its own manifest first, then the source's again), so at least one of the two
// notices the other.

import { objectKey, objectsPrefix } from "../tiered-storage.ts";
import { markerKey, otherOwners, ownersKey, unlistedRootProblem } from "./archive-owners.ts";
import { BucketError, type BucketRequests, inParallel } from "./bucket-requests.ts";
import {
  isMarkedDeleted,
  type ManifestLocation,
  ownerPrefix,
  readObjectNames,
  withRoot,
} from "./manifest.ts";

/**
 * After an event that may leave an object behind, sweeps repeat at doubling intervals, because a
 * timed-out write can arrive late.
 */
export const firstSweepMillis: number = 30_000;
/**
 * Every sweep also rewrites the root, so a manifest that is much older than this belongs to a
 * stream that is not running.
 */
export const maxSweepMillis: number = 3_600_000;
/**
 * After this many refused deletions, the rest of a list is not tried. Lists begin with the oldest
 * key, whose lock ends first.
 */
const maxRefusals = 32;

/**
 * The deletions that the bucket has refused, for example because of a retention lock, and those
 * that were not tried after them.
 */
export interface Refused {
  readonly keys: readonly string[];
  readonly reason: string;
}

const objectName = /^([0-9a-f]+)-([0-9]+)-/;

/** Returns null for a key that no uploader has written. */
export function uploaderOf(
  name: string,
): { readonly owner: string; readonly epoch: number } | null {
  const [, owner, epoch] = objectName.exec(name) ?? [];
  return owner === undefined ? null : { owner, epoch: Number(epoch) };
}

/** Returns NaN for a key that no uploader has written. */
export function firstSequenceOf(name: string): number {
  return uploaderOf(name) === null ? Number.NaN : Number(name.split("-")[2]);
}

/**
 * Whether the owner uploaded the first object after the second one. The objects that it has
 * inherited are older than all of its own.
 */
export function isNewer(name: string, than: string, owner: string): boolean {
  const orderOf = (one: string): readonly [epoch: number, attempt: number] => {
    const uploader = uploaderOf(one);
    return uploader?.owner === owner ? [uploader.epoch, Number(one.split("-")[3])] : [0, 0];
  };
  const [[epoch, attempt], [otherEpoch, otherAttempt]] = [orderOf(name), orderOf(than)];
  return epoch === otherEpoch ? attempt > otherAttempt : epoch > otherEpoch;
}

/** Every method rejects with BucketError, except if the bucket refuses a deletion. */
export class ArchiveSweeper {
  readonly #requests: BucketRequests;
  readonly #at: ManifestLocation;
  /** The object names in the other owners' pages, by the page's key. Pages never change. */
  #pages: ReadonlyMap<string, readonly string[]> = new Map();

  constructor(requests: BucketRequests, at: ManifestLocation) {
    this.#requests = requests;
    this.#at = at;
  }

  /**
   * Deletes those of the objects that no other owner lists, or has uploaded and may be about to
   * list. For the `urgent` ones, which may contain erased messages, deleted streams do not count.
   */
  async deleteUnshared(
    names: readonly string[],
    urgent: ReadonlySet<string> = new Set(),
  ): Promise<Refused | null> {
    if (names.length === 0) {
      return null;
    }
    const { owner: own, directory } = this.#at;
    const others = await this.#otherOwners(names);
    const deleted = urgent.size === 0 ? [] : await this.#deletedAmong(others);
    const mayKeep = (owner: string, name: string): boolean =>
      others.includes(owner) && !(urgent.has(name) && deleted.includes(owner));
    const unshared = new Set(names.filter((name) => !mayKeep(uploaderOf(name)?.owner ?? "", name)));
    if (others.length > 0 && unshared.size > 0) {
      await this.#dropListed(others, unshared, mayKeep);
      // A restore that began meanwhile may share an object that its source dropped before its
      // manifest was read here.
      if ((await this.#otherOwners([])).some((owner) => !others.includes(owner))) {
        throw new BucketError("unreachable", `a restore from ${directory} has begun`);
      }
    }
    const byAge = (one: string, other: string): number =>
      Number(isNewer(one, other, own)) - Number(isNewer(other, one, own));
    return this.deleteKeys([...unshared].sort(byAge).map((name) => objectKey(this.#at, name)));
  }

  /**
   * Deletes the owner's manifest, and then all objects that no other owner needs. While a root
   * stays, so does what it lists.
   */
  async deleteOwner(): Promise<Refused | null> {
    const [requests, at] = [this.#requests, this.#at];
    const prefix = ownerPrefix(at);
    const [roots, rest, objects]: [string[], string[], string[]] = [[], [], []];
    await requests.eachName(prefix, (name) =>
      (name.startsWith("root-") ? roots : rest).push(`${prefix}${name}`),
    );
    // The oldest root goes first, so that an outdated one never becomes the current one.
    for (const key of [markerKey(at), ...roots]) {
      const refused = await this.deleteKeys([key]);
      if (refused !== null) {
        return refused;
      }
    }
    const refusedFiles = await this.deleteKeys(rest.filter((key) => key !== markerKey(at)));
    await requests.eachName(objectsPrefix(at), (name) => {
      if (uploaderOf(name) !== null) {
        objects.push(name);
      }
    });
    const refused = (await this.deleteUnshared(objects)) ?? refusedFiles;
    const isLast = refused === null && (await this.#otherOwners([])).length === 0;
    return isLast && (await requests.exists(ownersKey(at)))
      ? this.deleteKeys([ownersKey(at)])
      : refused;
  }

  async deleteKeys(keys: Iterable<string>): Promise<Refused | null> {
    const left: string[] = [];
    let reason = "";
    const remove = async (key: string): Promise<void> => {
      if (left.length >= maxRefusals) {
        left.push(key);
        return;
      }
      try {
        await this.#requests.delete(key);
      } catch (failure) {
        if (!(failure instanceof BucketError && failure.code === "rejected")) {
          throw failure;
        }
        reason ||= failure.message;
        left.push(key);
      }
    };
    await Array.fromAsync(inParallel(keys, remove));
    return left.length === 0 ? null : { keys: left, reason };
  }

  /** Includes the uploaders of these objects, if they still have a manifest. */
  async #otherOwners(names: readonly string[]): Promise<readonly string[]> {
    const uploaders = new Set(names.flatMap((name) => uploaderOf(name)?.owner ?? []));
    return (await otherOwners(this.#requests, this.#at, uploaders)).map(({ owner }) => owner);
  }

  async #deletedAmong(owners: readonly string[]): Promise<readonly string[]> {
    const { directory } = this.#at;
    const marks = await Array.fromAsync(
      inParallel(owners, (owner) => isMarkedDeleted(this.#requests, { directory, owner })),
    );
    return owners.filter((_, at) => marks[at]);
  }

  async #dropListed(
    owners: readonly string[],
    names: Set<string>,
    mayKeep: (owner: string, name: string) => boolean,
  ): Promise<void> {
    const pages = new Map<string, readonly string[]>();
    for (const owner of owners) {
      const at = { directory: this.#at.directory, owner };
      await withRoot(this.#requests, at, async (root) => {
        if (root === null) {
          throw new BucketError("unreachable", unlistedRootProblem(at));
        }
        for (const key of [...root.pageKeys, ...root.retiredKeys]) {
          const known = pages.get(key) ?? this.#pages.get(key);
          const listed = known ?? (await readObjectNames(this.#requests, key));
          pages.set(key, listed);
          for (const name of listed.filter((one) => mayKeep(owner, one))) {
            names.delete(name);
          }
        }
      });
    }
    this.#pages = pages;
  }
}
