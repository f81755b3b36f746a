// Chooses the servers for a stream's replicas: eligible servers with enough space, on different
// hosts if possible, least loaded first. Ties are broken at random, so that streams placed at the
// same time do not all go to one server.

import type { IntegerSource } from "../../base/ids.ts";
import { accepted, type Result, refused } from "../../base/result.ts";
import type { PeerId } from "../../replication/replica-id.ts";
import { accessMismatch, type BucketAccess, bucketAccessOf } from "./bucket-access.ts";
import type { MetaServer } from "./meta-entry.ts";
import { hostCount, hostsOf } from "./server-hosts.ts";

/** Servers with this tag get no replicas. */
const excludingTag = "!jetstream";
/**
 * A server with less than this share of the space of the largest eligible one is chosen last for an
 * unreplicated stream.
 */
const minShareOfSpace = 0.1;

export interface Candidate extends Pick<MetaServer, "peer" | "cluster" | "tags"> {
  readonly isOnline: boolean;
  /** The meta leader has had no contact with it since its own start, so it may be down. */
  readonly isUnconfirmed?: boolean;
  /** An unfit server is chosen only if too few others are eligible. */
  readonly handicap?: number;
  /** Unreserved space of the storage type that the stream uses. */
  readonly availableBytes: number;
  /** The number of replicas on the server, and how many of those belong to replicated streams. */
  readonly streams: number;
  readonly replicated: number;
  /** How many replicated streams were placed with this server as their first leader. */
  readonly leaders: number;
}

/** Placement rules for all streams, from the meta leader's configuration. */
export interface PlacementRules {
  /**
   * No two replicas of a stream are on servers that share a tag with this prefix; "" disables the
   * rule.
   */
  readonly uniqueTag: string;
  /** The most replicated streams that one server may have; 0 means no limit. */
  readonly maxReplicatedStreams: number;
}

export interface PlacementRequest extends PlacementRules {
  readonly replicas: number;
  /** All replicas go to one cluster: the first of these that has enough eligible servers. */
  readonly clusters: readonly string[];
  /** Tags that a server must have. A tag prefixed with "!" must be absent. */
  readonly tags: readonly string[];
  /** For a tiered stream, the access that a server must share. No server shares null. */
  readonly bucket?: BucketAccess | null | undefined;
  /** The bytes that each replica reserves. */
  readonly maxBytes: number;
  /** Servers that keep their replica. */
  readonly staying: readonly PeerId[];
  readonly excluded: readonly PeerId[];
  /**
   * Offline servers that may be chosen if too few others are eligible, as long as a quorum of the
   * replicas is online.
   */
  readonly awaited?: readonly PeerId[];
}

/** Where a stream that was imported from nats-server had its replicas. */
export interface FormerPlacement {
  /** Server names. The meta leader adds those that it chooses in place of lost servers. */
  readonly servers: string[];
  readonly bytes: number;
  /** The size of all imported replicas on each server, by its name. All streams share this map. */
  readonly importedBytes: Map<string, number>;
}

/** Why servers were passed over. */
interface Rejections {
  readonly reasons: Set<(typeof reasons)[number]>;
  readonly missingTags: Set<string>;
  readonly unwantedTags: Set<string>;
}

/** In the order in which they are reported. */
const reasons = [
  "peer offline",
  "exclude tag set",
  "tiered storage bucket not configured",
  "different JetStream encryption key for tiered storage",
  "insufficient storage",
  "server tag not unique",
  "miscellaneous issue",
  "jetstream not enabled in cluster",
] as const;

function textOf(why: Rejections): string {
  const listed = (what: string, tags: ReadonlySet<string>): readonly string[] =>
    tags.size > 0 ? [`${what} [${[...tags].map((tag) => `'${tag}'`).join(", ")}]`] : [];
  return [
    "no suitable peers for placement",
    ...reasons.filter((reason) => why.reasons.has(reason)),
    ...listed("tags not matched", why.missingTags),
    ...listed("tags excluded", why.unwantedTags),
  ].join(", ");
}

/**
 * Returns the staying servers followed by the newly chosen ones, of which the best leader is first.
 * A refusal is the text of the API error.
 */
export function choosePeers(
  candidates: readonly Candidate[],
  request: PlacementRequest,
  draw: IntegerSource,
): Result<readonly PeerId[], string> {
  const { replicas, staying } = request;
  if (staying.length >= replicas) {
    return accepted(keptOf(candidates, staying, replicas));
  }
  const why: Rejections = { reasons: new Set(), missingTags: new Set(), unwantedTags: new Set() };
  for (const cluster of request.clusters) {
    const chosen = chooseIn(cluster, candidates, request, draw, why);
    if (chosen.length + staying.length >= replicas) {
      return accepted([...staying, ...chosen]);
    }
  }
  if (candidates.length === 0) {
    why.reasons.add("jetstream not enabled in cluster");
  }
  return refused(textOf(why));
}

function chooseIn(
  cluster: string,
  candidates: readonly Candidate[],
  request: PlacementRequest,
  draw: IntegerSource,
  why: Rejections,
): readonly PeerId[] {
  const { replicas, staying } = request;
  const isListed = request.tags.some((tag) => tag.replace(/^!/, "").startsWith(request.uniqueTag));
  const unique = new UniqueTags(isListed ? "" : request.uniqueTag);
  for (const candidate of candidates.filter(({ peer }) => staying.includes(peer))) {
    unique.take(candidate);
  }
  const eligible = shuffled(candidates, draw)
    .filter((candidate) => candidate.cluster === cluster)
    .filter(({ peer }) => !staying.includes(peer) && !request.excluded.includes(peer))
    .filter((candidate) => mayHave(candidate, request, why));
  const hosts = hostsOf(candidates.filter((candidate) => candidate.cluster === cluster));
  const ranked = eligible.sort(replicas > 1 ? forReplicated : forUnreplicated(eligible));
  const chosen = spread(ranked, hosts, staying, replicas, (candidate) => {
    const isUnique = unique.take(candidate);
    if (!isUnique) {
      why.reasons.add("server tag not unique");
    }
    return isUnique;
  }).sort((one, other) => fittestFirst(one, other) || one.leaders - other.leaders);
  const online = chosen.filter(({ isOnline }) => isOnline);
  const hasQuorum = 2 * online.length > replicas;
  return (hasQuorum ? chosen : online).map(({ peer }) => peer);
}

/**
 * Returns the servers that bring `placed` to `replicas`. Each is the fittest that `accepts` allows,
 * then the one whose host has the fewest replicas, then the first of `ranked`.
 */
function spread(
  ranked: readonly Candidate[],
  hosts: ReadonlyMap<PeerId, string>,
  placed: readonly PeerId[],
  replicas: number,
  accepts: (candidate: Candidate) => boolean,
): Candidate[] {
  const chosen: Candidate[] = [];
  const used = placed.map((peer) => hosts.get(peer));
  const neighbours = ({ peer }: Candidate): number =>
    used.filter((host) => host === hosts.get(peer)).length;
  let left = ranked;
  while (used.length < replicas && left.length > 0) {
    const best = left.reduce((one, other) =>
      (fittestFirst(one, other) || neighbours(one) - neighbours(other)) > 0 ? other : one,
    );
    left = left.filter((candidate) => candidate !== best);
    if (accepts(best)) {
      chosen.push(best);
      used.push(hosts.get(best.peer));
    }
  }
  return chosen;
}

/** Scales a stream down. The first server is its leader, which always keeps its replica. */
function keptOf(
  candidates: readonly Candidate[],
  staying: readonly PeerId[],
  replicas: number,
): readonly PeerId[] {
  const servers = staying.flatMap((peer) => candidates.find((one) => one.peer === peer) ?? []);
  const hosts = hostsOf(servers);
  if (servers.length < staying.length || hostCount(hosts, staying) === staying.length) {
    return staying.slice(0, replicas);
  }
  const others = servers.slice(1).map((one) => ({ ...one, handicap: 0, isUnconfirmed: false }));
  const first = staying.slice(0, 1);
  return [...first, ...spread(others, hosts, first, replicas, () => true).map(({ peer }) => peer)];
}

function fittestFirst(one: Candidate, other: Candidate): number {
  return (
    Number(other.isOnline) - Number(one.isOnline) ||
    Number(one.isUnconfirmed === true) - Number(other.isUnconfirmed === true) ||
    (one.handicap ?? 0) - (other.handicap ?? 0)
  );
}

/** Servers advertise their tags in lower case. */
export function hasTag(tags: readonly string[], wanted: string): boolean {
  return tags.includes(wanted.trim().toLowerCase());
}

export function isExcluded({ tags }: Pick<MetaServer, "tags">): boolean {
  return tags.includes(excludingTag);
}

/** Whether a server with this many replicated streams may not get another. */
export function isAtReplicatedLimit(replicated: number, rules: PlacementRules): boolean {
  return rules.maxReplicatedStreams > 0 && replicated >= rules.maxReplicatedStreams;
}

function mayHave(candidate: Candidate, request: PlacementRequest, why: Rejections): boolean {
  const { tags, isOnline, availableBytes, replicated } = candidate;
  if (!isOnline) {
    why.reasons.add("peer offline");
    if (request.awaited?.includes(candidate.peer) !== true) {
      return false;
    }
  }
  if (isExcluded(candidate)) {
    why.reasons.add("exclude tag set");
    return false;
  }
  const mismatch =
    request.bucket === undefined ? null : accessMismatch(request.bucket, bucketAccessOf(candidate));
  if (mismatch !== null) {
    why.reasons.add(
      mismatch === "key"
        ? "different JetStream encryption key for tiered storage"
        : "tiered storage bucket not configured",
    );
    return false;
  }
  for (const tag of request.tags) {
    if (tag.startsWith("!") && hasTag(tags, tag.slice(1))) {
      why.unwantedTags.add(tag.slice(1));
      return false;
    }
    if (!tag.startsWith("!") && !hasTag(tags, tag)) {
      why.missingTags.add(tag);
      return false;
    }
  }
  if (request.maxBytes > availableBytes) {
    why.reasons.add("insufficient storage");
    return false;
  }
  if (request.replicas > 1 && isAtReplicatedLimit(replicated, request)) {
    why.reasons.add("miscellaneous issue");
    return false;
  }
  return true;
}

function forReplicated(one: Candidate, other: Candidate): number {
  return (
    one.replicated - other.replicated ||
    one.leaders - other.leaders ||
    other.availableBytes - one.availableBytes ||
    one.streams - other.streams
  );
}

/** Counts come before space, because a server uses one core however large its disk is. */
function forUnreplicated(
  eligible: readonly Candidate[],
): (one: Candidate, other: Candidate) => number {
  const maxSpace = eligible.reduce((max, { availableBytes }) => Math.max(max, availableBytes), 0);
  const isSmall = (one: Candidate): number =>
    Number(one.availableBytes < maxSpace * minShareOfSpace);
  return (one, other) =>
    isSmall(one) - isSmall(other) ||
    one.streams - one.replicated - (other.streams - other.replicated) ||
    one.leaders - other.leaders ||
    other.availableBytes - one.availableBytes;
}

class UniqueTags {
  readonly #prefix: string;
  readonly #taken: Set<string> = new Set();

  constructor(prefix: string) {
    this.#prefix = prefix;
  }

  /**
   * Returns false if the candidate has no tag with the prefix, or another server has already taken
   * its tag.
   */
  take({ tags }: Candidate): boolean {
    if (this.#prefix === "") {
      return true;
    }
    const tag = tags.find((one) => one.startsWith(this.#prefix));
    if (tag === undefined || this.#taken.has(tag)) {
      return false;
    }
    this.#taken.add(tag);
    return true;
  }
}

function shuffled<T>(items: readonly T[], draw: IntegerSource): T[] {
  const left = [...items];
  return items.flatMap(() => left.splice(draw.below(left.length), 1));
}
