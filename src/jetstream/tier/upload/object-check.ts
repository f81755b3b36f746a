// Checks that the bucket still has a stream's objects, and lists those that it has lost. The leader
// looks up the objects that a listing did not show, and verifies one block of one object a minute.

import type { DamagedObject, RemoteObject, StoreTier } from "../../store/store-tier.ts";
import { attemptRead } from "../../store/unreadable.ts";
import type { StreamCore } from "../../stream/stream-core.ts";
import { ObjectIndex } from "../format/object-index.ts";
import { objectKey, type TieredStorage } from "../tiered-storage.ts";
import { objectFrom } from "./upload-plan.ts";

export type CheckResult =
  { readonly kind: "intact" } | { readonly kind: "damaged" | "unknown"; readonly reason: string };

interface Entry extends DamagedObject {
  /** The block that failed verification, or null if the object is missing or has the wrong size. */
  readonly block: number | null;
}

export interface ObjectCheckDeps {
  readonly stream: StreamCore;
  readonly tier: StoreTier;
  readonly storage: TieredStorage;
  readonly onDamaged: () => void;
}

const sampleMillis = 60_000;
/**
 * The interval at which damaged objects are checked again, and the most that are checked each time.
 */
const recheckMillis = 30_000;
const maxRechecks = 16;
const damageLogMillis = 10_000;
const intact: CheckResult = { kind: "intact" };

/** Looks an object up by its key. Any replica may call it. */
export async function lookUp(
  { storage, tier }: Pick<ObjectCheckDeps, "storage" | "tier">,
  object: RemoteObject,
): Promise<CheckResult> {
  const found = await storage.bucket.head(
    objectKey(tier.archive ?? { directory: "" }, object.name),
  );
  if ("failure" in found) {
    return found.failure === "missing"
      ? { kind: "damaged", reason: `it is missing (${found.reason})` }
      : { kind: "unknown", reason: found.reason };
  }
  return found.size === object.size
    ? intact
    : { kind: "damaged", reason: `it has ${found.size} bytes instead of ${object.size}` };
}

export class ObjectCheck implements Disposable {
  readonly #deps: ObjectCheckDeps;
  readonly #damaged: Map<string, Entry> = new Map();
  /** The objects to check, by name. Each is one of the stream's objects. */
  readonly #queue: Map<string, Pick<Entry, "object" | "block">> = new Map();
  readonly #timers: readonly Disposable[];
  #sampleFrom = 0;
  #loggedMillis = Number.NEGATIVE_INFINITY;
  #isWorking = false;
  #isDisposed = false;

  constructor(deps: ObjectCheckDeps) {
    const { timers } = deps.stream;
    this.#deps = deps;
    this.#timers = [
      timers.every(sampleMillis, () => this.#sample()),
      timers.every(recheckMillis, () => this.#recheck()),
    ];
  }

  /** The objects that this check or a reader has found damaged. */
  get damaged(): readonly DamagedObject[] {
    for (const { object } of this.#damaged.values()) {
      if (!this.#isInUse(object)) {
        this.#damaged.delete(object.name);
      }
    }
    const read = this.#deps.tier.reads.damaged;
    return [
      ...this.#damaged.values(),
      ...read.filter((one) => !this.#damaged.has(one.object.name)),
    ];
  }

  suspect(objects: readonly RemoteObject[]): void {
    for (const object of objects) {
      if (!this.#damaged.has(object.name)) {
        this.#enqueue(object, null);
      }
    }
  }

  [Symbol.dispose](): void {
    this.#isDisposed = true;
    for (const timer of this.#timers) {
      timer[Symbol.dispose]();
    }
  }

  #isInUse({ name, firstSequence }: RemoteObject): boolean {
    return objectFrom(this.#deps.tier.objects, firstSequence)?.name === name;
  }

  /**
   * Starts at a random object, so that frequent restarts do not keep the later ones from being
   * checked.
   */
  #sample(): void {
    const { objects } = this.#deps.tier;
    const { random } = this.#deps.stream;
    const next = this.#sampleFrom > 0 ? objectFrom(objects, this.#sampleFrom) : undefined;
    const object = next ?? objects[random.below(Math.max(1, objects.length))];
    const blocks = object && this.#indexOf(object)?.blocks.checksums.length;
    this.#sampleFrom = (object?.lastSequence ?? -1) + 1;
    if (object !== undefined && blocks && !this.#damaged.has(object.name)) {
      this.#enqueue(object, random.below(blocks));
    }
  }

  /** Takes the entries in rotation. */
  #recheck(): void {
    for (const entry of [...this.#damaged.values().take(maxRechecks)]) {
      this.#damaged.delete(entry.object.name);
      this.#damaged.set(entry.object.name, entry);
      this.#enqueue(entry.object, entry.block);
    }
  }

  #enqueue(object: RemoteObject, block: number | null): void {
    this.#queue.set(object.name, { object, block });
    if (!this.#isWorking) {
      this.#work().catch((error: unknown) => {
        if (!this.#isDisposed) {
          this.#deps.stream.halt(error);
        }
      });
    }
  }

  async #work(): Promise<void> {
    this.#isWorking = true;
    for (const { object, block } of this.#queue.values()) {
      const first = this.#isInUse(object) ? await this.#check(object, block) : intact;
      // Bytes can be corrupted in transit.
      const isRechecked = first.kind === "damaged" && block !== null && !this.#isDisposed;
      const result = isRechecked ? await this.#check(object, block) : first;
      if (this.#isDisposed) {
        return;
      }
      this.#queue.delete(object.name);
      if (result.kind === "intact") {
        this.#damaged.delete(object.name);
      } else if (result.kind === "damaged") {
        this.#record({ object, block, reason: result.reason });
      }
    }
    this.#isWorking = false;
  }

  async #check(object: RemoteObject, block: number | null): Promise<CheckResult> {
    const { storage, tier } = this.#deps;
    const result = await lookUp(this.#deps, object);
    const isSampled = result.kind === "intact" && block !== null && !this.#isDisposed;
    const blocks = isSampled ? this.#indexOf(object)?.blocks : undefined;
    const [start, end] = blocks?.offsets.slice(block ?? 0, (block ?? 0) + 2) ?? [];
    if (block === null || start === undefined || end === undefined || tier.archive === null) {
      return result;
    }
    const stored = await storage.bucket.getRange(
      objectKey(tier.archive, object.name),
      start,
      end - start,
    );
    if ("failure" in stored) {
      return { kind: "unknown", reason: stored.reason };
    }
    return storage.formatDeps.checksum.of(stored) === blocks?.checksums[block]
      ? intact
      : { kind: "damaged", reason: `block ${block} has a wrong checksum` };
  }

  #indexOf(object: RemoteObject): ObjectIndex | null {
    const encoded = attemptRead(() => this.#deps.tier.indexOf(object));
    return encoded === "unavailable" ? null : ObjectIndex.decode(encoded);
  }

  #record(entry: Entry): void {
    const { stream, storage, tier, onDamaged } = this.#deps;
    const { object, reason } = entry;
    if (this.#damaged.has(object.name) || !this.#isInUse(object) || tier.archive === null) {
      return;
    }
    this.#damaged.set(object.name, entry);
    const now = stream.clock.monotonicMillis();
    if (now - this.#loggedMillis >= damageLogMillis) {
      this.#loggedMillis = now;
      stream.log.error(
        `JetStream stream '${stream.account} > ${stream.name}': object ${storage.url}/${objectKey(tier.archive, object.name)} is damaged: ${reason}. It holds sequences ${object.firstSequence} to ${object.lastSequence}, which are uploaded again if a replica still has them`,
      );
    }
    onDamaged();
  }
}
