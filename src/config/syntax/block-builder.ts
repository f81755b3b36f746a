// Collects the entries of a block in source order during parsing. Most blocks have few keys, so a hash table is created only for
// large ones.

import type { ConfigEntries, ConfigNode } from "./tree.ts";

const maxKeysWithoutIndex = 12;

export class BlockBuilder {
  readonly #few: ConfigNode[] = [];
  #many: Map<string, ConfigNode> | null = null;

  get(key: string): ConfigNode | undefined {
    return this.#many === null ? this.#few[this.#find(key)] : this.#many.get(key);
  }

  /** A repeated key replaces the earlier entry and takes the later position. */
  set(node: ConfigNode): void {
    if (this.#many === null && this.#few.length === maxKeysWithoutIndex) {
      this.#many = new Map(this.#few.map((one) => [one.key, one]));
    }
    if (this.#many !== null) {
      this.#many.delete(node.key);
      this.#many.set(node.key, node);
      return;
    }
    const former = this.#find(node.key);
    if (former >= 0) {
      this.#few.splice(former, 1);
    }
    this.#few.push(node);
  }

  entries(): ConfigEntries {
    return this.#many === null ? this.#few : [...this.#many.values()];
  }

  #find(key: string): number {
    for (let index = 0; index < this.#few.length; index++) {
      if (this.#few[index]?.key === key) {
        return index;
      }
    }
    return -1;
  }
}
