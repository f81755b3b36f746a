// Defines the fields that Midge adds to the INFO and CONNECT of links.

/** Servers send this in the INFO of a route. nats-server sends none, and has version 0. */
export const meshVersion = 2;

const meshFeatureVersions = {
  /** Exchanges lists of the servers that it has routes to. */
  peerLists: 1,
  /**
   * Requests a pool index for each route that it dials, and resolves simultaneous dials by
   * comparing server ids.
   */
  orderedDials: 1,
  /** Knows the standby queue groups of stopping servers. */
  standbyGroups: 2,
} as const;

export function hasMeshFeature(
  info: { readonly meshVersion: number },
  feature: keyof typeof meshFeatureVersions,
): boolean {
  return info.meshVersion >= meshFeatureVersions[feature];
}

/**
 * The fields that Midge adds to the INFO and CONNECT of links, each with the value that applies to
 * a peer that omits it.
 */
export const linkFields = {
  replicas: ["midge_replicas", false],
  peer: ["midge_peer", ""],
  group: ["midge_group", ""],
  emptyGroup: ["midge_group_empty", false],
  dissolved: ["midge_dissolved", []],
  refused: ["midge_refused", false],
  holds: ["midge_holds", false],
  responses: ["midge_responses", null],
  mesh: ["midge_mesh", 0],
  peerList: ["midge_peer_list", false],
  peers: ["midge_peers", []],
  systemGateway: ["midge_system_gateway", false],
  moves: ["midge_moves", false],
  imports: ["midge_imports", false],
  importToken: ["midge_import_token", ""],
} as const;
