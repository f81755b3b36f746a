// The cluster block: routes to the other servers of the same cluster.

import {
  type CompressionOptions,
  defaultMeshOptions,
  type LinkUrl,
  type MeshOptions,
} from "./link-options.ts";
import type { SubjectLists } from "./options.ts";

export const defaultRoutePort = 6222;

export interface ClusterOptions extends MeshOptions {
  readonly routes: readonly LinkUrl[];
  /** Clients are not told of the other servers, nor these of our clients' address. */
  readonly noAdvertise: boolean;
  /** What may be asked for here (import), and what others may ask for (export); null is everything. */
  readonly permissions: {
    readonly import: SubjectLists;
    readonly export: SubjectLists;
  } | null;
  /** Connections to each other server; 0 and below is one for everything, without those for accounts of their own. */
  readonly poolSize: number;
  /** Accounts with a connection of their own, as written: the system account has one besides, unless there is no pool. */
  readonly accounts: readonly string[];
  readonly compression: CompressionOptions;
}

export const defaultClusterOptions: ClusterOptions = {
  ...defaultMeshOptions,
  routes: [],
  noAdvertise: false,
  permissions: null,
  poolSize: 3,
  accounts: [],
  compression: { mode: "accept", thresholdsMillis: [] },
};
