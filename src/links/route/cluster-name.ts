// Keeps the cluster name. A server without a configured name generates one, and gives it up for a
// peer's configured name or for a generated one that sorts later. All servers therefore agree, in
// whatever order they connect.

import { newNuid } from "../../base/ids.ts";
import { compareText } from "../../base/text.ts";
import type { Options } from "../../config/options/options.ts";
import type { Random } from "../../ports/random.ts";

export class ClusterName {
  /** "" without a cluster. */
  text: string;
  /** The name was generated, or adopted from another server. */
  isDynamic: boolean;
  onChanged: ((former: string) => void) | null = null;
  readonly #hasCluster: boolean;

  constructor(configured: string | null, hasCluster: boolean, random: Random) {
    this.#hasCluster = hasCluster;
    this.isDynamic = hasCluster && configured === null;
    this.text = configured ?? (hasCluster ? newNuid(random) : "");
  }

  /** Applies a reload. A cluster whose name was removed keeps it as if it had been generated. */
  configure(configured: string | null): void {
    this.isDynamic = this.#hasCluster && configured === null;
    this.adopt(configured ?? (this.#hasCluster ? this.text : ""));
  }

  adopt(text: string): void {
    const former = this.text;
    this.text = text;
    if (text !== former) {
      this.onChanged?.(former);
    }
  }

  /**
   * Whether this server adopts the peer's name. Otherwise the peer must adopt this one or be
   * rejected.
   */
  yieldsTo(text: string, isDynamic: boolean): boolean {
    return this.isDynamic && (!isDynamic || compareText(this.text, text) < 0);
  }
}

/**
 * A standalone leaf node uses its server name as its cluster name. Returns null for any other
 * server.
 */
export function clusterOfLeafnode(
  { cluster, clusterName, leafnodes }: Options,
  serverName: string,
): string | null {
  const isStandaloneLeaf =
    cluster === null && clusterName === null && (leafnodes?.remotes ?? []).length > 0;
  return isStandaloneLeaf ? serverName : null;
}
