// Defines the options of the cluster block, which configures routes to the other servers of the
// cluster.

import {
  type CompressionOptions,
  defaultMeshOptions,
  type LinkUrl,
  type MeshOptions,
} from "./link-options.ts";
import type { SubjectLists } from "./user-options.ts";

export const defaultRoutePort = 6222;

export interface ClusterOptions extends MeshOptions {
  readonly routes: readonly LinkUrl[];
  /**
   * Do not advertise the other servers to clients, or this server's client address to the other
   * servers.
   */
  readonly noAdvertise: boolean;
  /** The subjects that this server may import from and export to routes. Null allows everything. */
  readonly permissions: {
    readonly import: SubjectLists;
    readonly export: SubjectLists;
  } | null;
  /**
   * The number of route connections to each server. 0 or less means a single connection and no
   * dedicated account routes.
   */
  readonly poolSize: number;
  /**
   * The configured accounts with a dedicated route. The system account also gets one, unless
   * pooling is disabled.
   */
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
