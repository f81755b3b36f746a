// Decides, from the inventories of all servers, which replica of each stream a cluster starts with.
// Every server computes the same plan. The meta leader later copies the chosen replica to as many
// servers as the stream's configuration asks for.

import { plural } from "../../base/plural.ts";
import { decodeConsumerDescription } from "../consumer/config/consumer-config-json.ts";
import { decodeStreamDescription } from "../stream/config/stream-config-json.ts";
import type { Report } from "./import-problem.ts";
import {
  type Assigned,
  type AssignedStream,
  type Assignments,
  byRecency,
  type FoundConsumer,
  type FoundStream,
  type Inventory,
} from "./inventory.ts";
import { contradict } from "./message-digest.ts";
import { type OnProblem, reportOn, streamLabel } from "./nats-store.ts";
import type { EncodedConsumer } from "./stream-writer.ts";

export interface ServerInventory extends Inventory {
  /** The ID that nats-server derives from the server's name. */
  readonly peer: string;
  readonly serverName: string;
}

export interface ClusterPlan {
  readonly streams: readonly PlannedStream[];
  /**
   * The number of streams for which the plan may lose messages. It is applied only if the operator
   * accepts that.
   */
  readonly conflicts: number;
}

export interface PlannedStream extends Pick<FoundStream, "account" | "name" | "description"> {
  /**
   * The server whose replica is used. Null for a memory stream, which is created empty, as after a
   * restart of nats-server.
   */
  readonly server: ServerInventory | null;
  /** The names of the remaining servers that had its replicas. */
  readonly formerServers: readonly string[];
  /** The size of the chosen replica. */
  readonly bytes: number;
  readonly consumers: readonly EncodedConsumer[];
}

interface Replica<T> {
  readonly server: ServerInventory;
  readonly found: T;
}

/** Returns the assignment according to one server's own copy of the meta group's state. */
type KnownTo<T extends Assigned = AssignedStream> = (server: ServerInventory) => T | undefined;

export function planCluster(
  inventories: readonly ServerInventory[],
  onProblem: OnProblem,
): ClusterPlan {
  const servers = inventories.toSorted((one, other) => (one.peer < other.peer ? -1 : 1));
  const replicas = Map.groupBy(
    servers.flatMap((server) => server.streams.map((found) => ({ server, found }))),
    ({ found }) => keyOf(found),
  );
  const [latest] = servers.toSorted(byRecency).flatMap(({ assignments }) => assignments ?? []);
  const byKey = (assignments: Assignments | null | undefined): Map<string, AssignedStream> =>
    new Map(assignments?.streams.map((stream) => [keyOf(stream), stream]));
  const assigned = byKey(latest);
  const known = new Map(servers.map((server) => [server, byKey(server.assignments)]));
  const plan: PlannedStream[] = [];
  let conflicts = 0;
  for (const [key, { account, name }] of new Map<string, FoundStream | AssignedStream>([
    ...servers.flatMap(({ streams }) => streams.map((found) => [keyOf(found), found] as const)),
    ...assigned,
  ])) {
    const report = reportOn(streamLabel({ account, name }), onProblem);
    const assignment = assigned.get(key);
    const knownTo: KnownTo = (server) => known.get(server)?.get(key);
    const all = replicas.get(key) ?? [];
    const isMemory = assignment !== undefined && isInMemory(assignment);
    const candidates = isMemory ? [] : assignedAmong(all, assignment, knownTo);
    reportOutdated(
      all.filter((one) => !candidates.includes(one)),
      report,
    );
    const best = chooseAmong(candidates, plan.length);
    const reportChoice = (isSafe: boolean, text: string): void => {
      conflicts += isSafe ? 0 : 1;
      report(
        isSafe ? "warning" : "error",
        `${text}: ${candidates.map(describeReplica).join(", ")}`,
      );
    };
    const formerServers = formerServersOf(servers, assignment, candidates);
    if (isMemory) {
      const consumers = consumersOf([], assignment, knownTo);
      plan.push({ ...assignment, server: null, formerServers, bytes: 0, consumers });
    } else if (best === undefined) {
      conflicts++;
      report("error", "no server has its files, so it is not imported");
    } else if (assignment === undefined && latest !== undefined) {
      reportChoice(...whyLeftOut(servers, candidates, knownTo));
    } else {
      const objection = objectionTo(best, candidates, assignment);
      if (objection !== null) {
        reportChoice(...objection);
      }
      plan.push({
        account,
        name,
        description: (assignment ?? best.found).description,
        server: best.server,
        formerServers,
        bytes: best.found.bytes,
        consumers: consumersOf(candidates, assignment, knownTo),
      });
    }
  }
  return { streams: plan, conflicts };
}

/**
 * Reports the streams of a server that was removed from the meta group; the plan uses none of them.
 * Returns the number of those that have messages and that the cluster does not have.
 */
export function reportRemoved(
  server: ServerInventory,
  { streams }: ClusterPlan,
  onProblem: OnProblem,
): number {
  const planned = new Set(streams.map(keyOf));
  let conflicts = 0;
  for (const found of server.streams) {
    const isSafe = found.messages === 0 || planned.has(keyOf(found));
    conflicts += isSafe ? 0 : 1;
    reportOn(streamLabel({ ...found, name: found.name }), onProblem)(
      isSafe ? "warning" : "error",
      `this server was removed from the cluster, so its replica is not imported${isSafe ? "" : ", and the cluster has no such stream"}: ${describeReplica({ server, found })}`,
    );
  }
  return conflicts;
}

function keyOf({ account, name }: Pick<FoundStream, "account" | "name">): string {
  return `${account} ${name}`;
}

/** Whether the server had another name, and thus another ID, when it last ran nats-server. */
export function isRenamed({ peer, peers }: ServerInventory): boolean {
  return peers.length > 0 && !peers.includes(peer);
}

/** A renamed server has another ID than in the assignment, so it is recognized by its replica. */
function formerServersOf(
  servers: readonly ServerInventory[],
  assignment: Assigned | undefined,
  candidates: readonly Replica<FoundStream>[],
): readonly string[] {
  const assigned = servers.filter(({ peer }) => assignment?.peers.includes(peer));
  const all = new Set([...assigned, ...candidates.map(({ server }) => server)]);
  return [...all].map(({ serverName }) => serverName);
}

/** Returns null if the chosen replica is assigned to its server, and equal to all others. */
function objectionTo(
  { server, found }: Replica<FoundStream>,
  candidates: readonly Replica<FoundStream>[],
  assignment: Assigned | undefined,
): [isSafe: boolean, text: string] | null {
  const { peer, serverName } = server;
  if (assignment?.peers.includes(peer) === false && !isRenamed(server)) {
    return [false, `its servers have no files, and an outdated replica on ${serverName} is chosen`];
  }
  if (mayLackCommitted(found, candidates, assignment)) {
    return [
      false,
      `messages after sequence ${found.lastSequence} may have been acknowledged, but are only in its Raft logs (to include them, start the nats-server cluster, stop it cleanly while it is idle, and import again)`,
    ];
  }
  return candidates.every((one) => isSame(one.found, found))
    ? null
    : [isUndisputed(found, candidates), `its replicas differ, and that of ${serverName} is chosen`];
}

/**
 * Whether a quorum may have logged a message that the chosen replica lacks. A replica without files
 * may have had it too.
 */
function mayLackCommitted(
  chosen: FoundStream,
  candidates: readonly Replica<FoundStream>[],
  assignment: Assigned | undefined,
): boolean {
  const replicas = Math.max(assignment?.peers.length ?? 0, candidates.length);
  const without = candidates.filter(
    ({ found }) => found.lastSequence + found.unstoredMessages <= chosen.lastSequence,
  );
  return without.length < candidates.length && 2 * without.length < replicas;
}

/**
 * For a stream without an assignment. A server that still has the assignment was down when the
 * stream was deleted. If that is a majority, the deletion was never committed.
 */
function whyLeftOut(
  servers: readonly ServerInventory[],
  replicas: readonly Replica<FoundStream>[],
  knownTo: KnownTo,
): [isSafe: boolean, text: string] {
  const unaware = servers.filter((server) => knownTo(server) !== undefined);
  const wasDeleted =
    2 * unaware.length <= servers.length &&
    replicas.every(({ server }) => unaware.includes(server));
  const reason = wasDeleted ? "the cluster had deleted it" : "the meta group does not list it";
  const isEmpty = replicas.every(({ found }) => found.messages === 0);
  return [wasDeleted || isEmpty, `${reason}, so its files are not imported`];
}

function reportOutdated(replicas: readonly Replica<FoundStream>[], report: Report): void {
  for (const one of replicas) {
    report(
      "warning",
      `a replica of an earlier assignment is not imported: ${describeReplica(one)}`,
    );
  }
}

function describeReplica({ server, found }: Replica<FoundStream>): string {
  const checksum = (found.checkpoints.at(-1)?.sum ?? 0).toString(16);
  return `${server.serverName} has ${plural(found.messages, "message")} up to sequence ${found.lastSequence} (${found.bytes} bytes, checksum ${checksum})`;
}

/**
 * Leaves out the copies of servers that were no longer members, or that were down while the stream
 * or consumer was deleted and created again. A test that no copy passes is ignored: an outdated
 * copy is then the only one, and older versions of nats-server change the creation time when a
 * create request is repeated.
 */
function assignedAmong<T>(
  candidates: readonly Replica<T>[],
  assignment: Assigned | undefined,
  knownTo: KnownTo<Assigned>,
): readonly Replica<T>[] {
  const members = preferred(
    candidates,
    ({ server }) => isRenamed(server) || assignment?.peers.includes(server.peer),
  );
  return preferred(members, ({ server }) => {
    const own = knownTo(server);
    return own === undefined || own.created === assignment?.created;
  });
}

function preferred<T>(
  all: readonly T[],
  isPreferred: (one: T) => boolean | undefined,
): readonly T[] {
  const some = all.filter(isPreferred);
  return some.length > 0 ? some : all;
}

/**
 * Chooses among the replicas with the highest sequence: that of a majority, or else the one with
 * the most messages. `turn` spreads the streams over the servers when their replicas are equal.
 */
function chooseAmong(
  candidates: readonly Replica<FoundStream>[],
  turn: number,
): Replica<FoundStream> | undefined {
  const sorted = candidates.toSorted((one, other) => compareReplicas(one.found, other.found));
  const latest = sorted.filter(({ found }) => found.lastSequence === sorted[0]?.found.lastSequence);
  const best = latest.find(({ found }) => hasMajority(found, candidates)) ?? latest[0];
  const equal = latest.filter(({ found }) => isSame(found, best?.found ?? found));
  return equal[turn % equal.length];
}

function hasMajority(replica: FoundStream, all: readonly Replica<FoundStream>[]): boolean {
  const equal = all.filter(({ found }) => isSame(found, replica));
  return !replica.isDamaged && 2 * equal.length > all.length;
}

/**
 * Counts cannot tell lost messages from removed ones. Without a majority, a choice is therefore
 * safe only if the other replicas are merely behind, are known to be damaged, or have expired more
 * messages because their servers stopped later. The messages that they have must also match.
 */
function isUndisputed(chosen: FoundStream, all: readonly Replica<FoundStream>[]): boolean {
  const decoded = decodeStreamDescription(chosen.description);
  const expires =
    decoded.ok && (decoded.value.config.maxAgeNanos > 0n || decoded.value.config.allowMessageTtl);
  const absentIn = ({ lastSequence, messages }: FoundStream): number => lastSequence - messages;
  const isCovered = ({ found }: Replica<FoundStream>): boolean =>
    found.lastSequence < chosen.lastSequence
      ? found.messages === 0 || absentIn(chosen) <= absentIn(found)
      : found.messages === chosen.messages ||
        (found.messages < chosen.messages && (found.isDamaged || expires));
  return (
    hasMajority(chosen, all) ||
    all.every((one) => isCovered(one) && !contradict(chosen.checkpoints, one.found.checkpoints))
  );
}

function isSame(one: FoundStream, other: FoundStream): boolean {
  return compareReplicas(one, other) === 0 && !contradict(one.checkpoints, other.checkpoints);
}

/** Orders the most complete first. */
function compareReplicas(one: FoundStream, other: FoundStream): number {
  return (
    other.lastSequence - one.lastSequence ||
    Number(one.isDamaged) - Number(other.isDamaged) ||
    other.messages - one.messages
  );
}

/**
 * Chooses the most advanced replica of a consumer. The Raft position comes first, because a reset
 * moves a consumer back. A purge by subject can move some replicas past messages that were never
 * delivered, so among those that made the same deliveries, the one with the lowest position is
 * chosen. It skips again what the consumer does not need.
 */
function chooseState(replicas: readonly Replica<FoundConsumer>[]): FoundConsumer | undefined {
  const sorted = replicas
    .map(({ found }) => found)
    .sort(
      (one, other) =>
        byLog(one, other) || other.deliveries - one.deliveries || one.pending - other.pending,
    );
  const [best] = sorted;
  const [lowest] = sorted
    .filter((one) => best !== undefined && hasSameDeliveries(one, best))
    .sort((one, other) => one.deliveredSequence - other.deliveredSequence);
  return lowest ?? best;
}

function byLog(one: FoundConsumer, other: FoundConsumer): number {
  return other.logTerm - one.logTerm || other.logIndex - one.logIndex;
}

/**
 * A replica with a shorter log may lack acknowledgements, or the entry that sets the start
 * position.
 */
function hasSameDeliveries(one: FoundConsumer, best: FoundConsumer): boolean {
  return (
    one.snapshot !== null &&
    one.deliveries === best.deliveries &&
    (byLog(one, best) === 0 || (one.deliveries > 0 && one.pending === best.pending))
  );
}

/**
 * A consumer may have fewer replicas than its stream, so its state may come from another server
 * than the messages.
 */
function consumersOf(
  candidates: readonly Replica<FoundStream>[],
  stream: AssignedStream | undefined,
  knownTo: KnownTo,
): readonly EncodedConsumer[] {
  const all = candidates.flatMap(({ server, found }) =>
    found.consumers.map((one) => ({ server, found: one })),
  );
  const byName = Map.groupBy(all, ({ found }) => found.name);
  if (stream === undefined) {
    return [...byName.values()].flatMap((replicas) => chooseState(replicas) ?? []);
  }
  const known = new Map(
    candidates.map(({ server }) => [
      server,
      new Map(knownTo(server)?.consumers.map((one) => [one.name, one])),
    ]),
  );
  return stream.consumers.flatMap((assignment) => {
    const { name, description } = assignment;
    const best = chooseState(
      assignedAmong(byName.get(name) ?? [], assignment, (server) => known.get(server)?.get(name)),
    );
    const decoded = decodeConsumerDescription(description);
    // A durable consumer whose state was in memory starts again. An ephemeral one is recreated by
    // its client.
    const isKept =
      decoded.ok &&
      !decoded.value.config.direct &&
      (best !== undefined || decoded.value.config.durable !== "");
    return isKept ? { name, description, snapshot: best?.snapshot ?? null } : [];
  });
}

function isInMemory({ description }: AssignedStream): boolean {
  const decoded = decodeStreamDescription(description);
  return decoded.ok && decoded.value.config.storage === "memory";
}
