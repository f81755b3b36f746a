// Lists what a peer of an older release may lack, and how a peer announces what it has. Other files
// ask for a feature by its name, and compare no version numbers. docs/internals/older-peers.md
// describes the fallbacks.

/** The protocol level from which a server has each feature. */
export const featureLevels = {
  /** Responds to a follower's request for the read index. */
  readIndex: 1,
  /** Applies log entries of kind `changes`. */
  changes: 2,
  /** Honours the metadata keys `midge.order.*` and `midge.reads`. */
  guarantees: 2,
  /** Applies the `limits` of an entry in the MQTT session log. */
  mqttLimits: 3,
  /** Applies the log entries of tiered storage. */
  tier: 4,
  /** Keeps the consumers that a leader announces before it logs them. */
  announcedConsumers: 4,
  /** Responds to pings, joins fragments, and pipelines and resumes snapshots. */
  pacing: 5,
  /** Keeps the waiting pull requests that its leader reports, and continues them. */
  handover: 6,
  /**
   * Honours the metadata key `midge.write_caching`, and decodes `hasPartialCopy` in a pre-vote
   * request.
   */
  caching: 7,
  /** Decodes the continued reply subjects in its leader's reports. */
  continuedReplies: 8,
  /**
   * Decodes the origins of reported pull requests, and sends its copy of the reports to a new
   * leader that requests it.
   */
  pullOrigins: 9,
  /** Keeps the receipts that its leader reports. */
  receipts: 10,
  /** Gives a consumer without a name the one that the owner of the request has chosen. */
  consumerNames: 11,
  /** Responds to requests for the digest of a replica's state. */
  stateDigests: 12,
  /**
   * Decodes the senders in a report of receipts, and the repeated publishes that have
   * `uniqueAfter`.
   */
  receiptSenders: 12,
  /** Applies meta entries of kind `reclaimed`. */
  reclaims: 12,
  /**
   * Gives the copy of a migration the creation time, source positions and consumer states of its
   * origin.
   */
  migratedState: 12,
  /** Responds to a request for the infos of several streams. */
  listBatches: 13,
  /** Applies meta entries of kind `dissolved`. */
  dissolution: 14,
  /** Fires schedules in the time zones `Local`, `posix/` and `right/`. */
  zoneAliases: 14,
  /** Keeps the details of the source positions that an `origins` entry marks as unchanged. */
  changedPositions: 15,
  /** Responds to a request for the names of its local streams. */
  streamSurveys: 16,
} as const;

export type PeerFeature = keyof typeof featureLevels;

/** False if the level is unknown. */
export function hasFeature(level: number | null, feature: PeerFeature): boolean {
  return level !== null && level >= featureLevels[feature];
}

/** False if the level is unknown. */
export function lacksFeature(level: number | null, feature: PeerFeature): boolean {
  return level !== null && level < featureLevels[feature];
}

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
