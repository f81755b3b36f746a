// What the cluster is called. A server that was not told makes a name up, and gives it up for that of another: a configured
// one, or of two made up the one that sorts later. So all agree, whoever meets whom first.

import type { Options } from "../../config/options/options.ts";
import type { Random } from "../../ports/random.ts";

const letters = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
const madeUpLength = 22;

export class ClusterName {
  /** "" without a cluster. */
  text: string;
  /** Made up, or taken over from somebody. */
  isDynamic: boolean;

  constructor(configured: string | null, hasCluster: boolean, random: Random) {
    this.isDynamic = hasCluster && configured === null;
    this.text = configured ?? (hasCluster ? madeUp(random) : "");
  }

  /** Whether this server goes by their name from now on; else they must go by ours, or stay away. */
  yieldsTo(text: string, isDynamic: boolean): boolean {
    return this.isDynamic && (!isDynamic || this.text < text);
  }
}

/** A leaf node outside any cluster is one by itself, with its own name. Null: it has another, or none. */
export function clusterOfLeafnode(
  { cluster, clusterName, leafnodes }: Options,
  serverName: string,
): string | null {
  const isAlone = cluster === null && clusterName === null && (leafnodes?.remotes ?? []).length > 0;
  return isAlone ? serverName : null;
}

function madeUp(random: Random): string {
  const pick = (): string => letters.charAt(random.below(letters.length));
  return Array.from({ length: madeUpLength }, pick).join("");
}
