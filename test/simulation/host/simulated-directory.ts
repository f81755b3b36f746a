// Models a directory of the simulated disk: its current entries, its durable entries and the
// changes since the last sync. After a power loss, only a prefix of those changes survives.

import { SimulatedFile } from "./simulated-file.ts";
import type { SimulatedRandom } from "./simulated-random.ts";

export type Node = SimulatedFile | SimulatedDirectory;

/** Entries that change atomically. A null node means that the entry is removed. */
type Change = readonly (readonly [string, Node | null])[];

export class SimulatedDirectory {
  readonly #names: Map<string, Node> = new Map();
  readonly #durable: Map<string, Node> = new Map();
  readonly #changes: Change[] = [];
  #settled = 0;

  get(name: string): Node | undefined {
    return this.#names.get(name);
  }

  list(): readonly string[] {
    return [...this.#names.keys()].sort();
  }

  get mark(): number {
    return this.#settled + this.#changes.length;
  }

  change(change: Change): void {
    this.#changes.push(change);
    apply(this.#names, change);
  }

  /** Adds an entry that is durable immediately. */
  put(name: string, node: Node): void {
    this.#names.set(name, node);
    this.#durable.set(name, node);
  }

  synced(mark: number): void {
    const count = mark - this.#settled;
    for (const change of this.#changes.splice(0, Math.max(0, count))) {
      apply(this.#durable, change);
    }
    this.#settled = Math.max(this.#settled, mark);
  }

  /** Syncs the directory and everything in it. */
  syncAll(): void {
    this.synced(this.mark);
    for (const node of this.#names.values()) {
      if (isDirectory(node)) {
        node.syncAll();
      } else {
        node.synced(node.mark);
      }
    }
  }

  afterPowerLoss(random: SimulatedRandom): SimulatedDirectory {
    const found = new Map(this.#durable);
    const kept = random.pick([0, this.#changes.length, random.below(this.#changes.length + 1)]);
    for (const change of this.#changes.slice(0, kept)) {
      apply(found, change);
    }
    const directory = new SimulatedDirectory();
    for (const [name, node] of found) {
      directory.put(name, node.afterPowerLoss(random));
    }
    return directory;
  }
}

function apply(names: Map<string, Node>, change: Change): void {
  for (const [name, node] of change) {
    if (node === null) {
      names.delete(name);
    } else {
      names.set(name, node);
    }
  }
}

export function isDirectory(node: Node | undefined): node is SimulatedDirectory {
  return node instanceof SimulatedDirectory;
}

export function isFile(node: Node | undefined): node is SimulatedFile {
  return node instanceof SimulatedFile;
}
