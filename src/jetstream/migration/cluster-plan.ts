// Decides, from the inventories of all servers, which replica of each stream a cluster starts with. Every server computes the same
// plan. The meta leader later copies the chosen replica to as many servers as the stream's configuration asks for.

import { readableText } from "../../base/byte-text.ts";
import { decodeConsumerDescription } from "../consumer/config/consumer-config-json.ts";
import { decodeStreamDescription } from "../stream/config/stream-config-json.ts";
import type {
  Assigned,
  AssignedStream,
  Assignments,
  HeldConsumer,
  HeldStream,
  Inventory,
} from "./inventory.ts";
import { type OnProblem, reportOn, streamLabel } from "./nats-store.ts";
import type { EncodedConsumer } from "./stream-writer.ts";

export interface ServerInventory extends Inventory {
  /** The ID that nats-server derives from the server's name. */
  readonly peer: string;
  readonly serverName: string;
}

export interface PlannedStream {
  readonly account: string;
  readonly name: string;
  readonly description: Uint8Array;
  /** The server whose replica is used. Null for a memory stream, which is created empty, as after a restart of nats-server. */
  readonly server: ServerInventory | null;
  readonly consumers: readonly EncodedConsumer[];
}

interface Replica<T> {
  readonly server: ServerInventory;
  readonly held: T;
}

/** Returns the assignment according to one server's own copy of the meta group's state. */
type KnownTo<T extends Assigned = AssignedStream> = (server: ServerInventory) => T | undefined;

export function planCluster(
  inventories: readonly ServerInventory[],
  onProblem: OnProblem,
): readonly PlannedStream[] {
  const servers = inventories.toSorted((one, other) => (one.peer < other.peer ? -1 : 1));
  const keyOf = ({ account, name }: HeldStream | AssignedStream): string => `${account} ${name}`;
  const replicas = Map.groupBy(
    servers.flatMap((server) => server.streams.map((held) => ({ server, held }))),
    ({ held }) => keyOf(held),
  );
  const [latest] = servers
    .flatMap(({ assignments }) => assignments ?? [])
    .sort((one, other) => other.index - one.index);
  const byKey = (assignments: Assignments | null | undefined): Map<string, AssignedStream> =>
    new Map(assignments?.streams.map((stream) => [keyOf(stream), stream]));
  const assigned = byKey(latest);
  const known = new Map(servers.map((server) => [server, byKey(server.assignments)]));
  const plan: PlannedStream[] = [];
  for (const [key, { account, name }] of new Map<string, HeldStream | AssignedStream>([
    ...servers.flatMap(({ streams }) => streams.map((held) => [keyOf(held), held] as const)),
    ...assigned,
  ])) {
    const report = reportOn(streamLabel({ account, name: readableText(name) }), onProblem);
    const assignment = assigned.get(key);
    const knownTo: KnownTo = (server) => known.get(server)?.get(key);
    const candidates = assignedAmong(replicas.get(key) ?? [], assignment, knownTo);
    const best = mostAdvanced(candidates, plan.length);
    if (assignment !== undefined && isInMemory(assignment)) {
      plan.push({ ...assignment, server: null, consumers: consumersOf([], assignment, knownTo) });
    } else if (best === undefined) {
      report("error", "no server has its files, so it is not imported");
    } else if (assignment === undefined && latest !== undefined) {
      report(
        "warning",
        "the cluster had deleted it, so the files that were left of it are not imported",
      );
    } else {
      if (candidates.some(({ held }) => compareReplicas(held, best.held) !== 0)) {
        const each = candidates.map(
          ({ server, held }) =>
            `${server.serverName} has ${held.messages} messages up to sequence ${held.lastSequence}`,
        );
        report(
          "warning",
          `its replicas differ, and that of ${best.server.serverName} is used: ${each.join(", ")}`,
        );
      }
      const { description } = assignment ?? best.held;
      plan.push({
        account,
        name,
        description,
        server: best.server,
        consumers: consumersOf(candidates, assignment, knownTo),
      });
    }
  }
  return plan;
}

/**
 * Leaves out the copies of servers that were no longer members, or that were down while the stream or consumer was deleted and
 * created again. A test that no copy passes is ignored: servers may have been renamed, and older versions of nats-server change the
 * creation time when a create request is repeated.
 */
function assignedAmong<T>(
  candidates: readonly Replica<T>[],
  assignment: Assigned | undefined,
  knownTo: KnownTo<Assigned>,
): readonly Replica<T>[] {
  const members = preferred(candidates, ({ server }) => assignment?.peers.includes(server.peer));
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

/** `turn` spreads the streams over the servers when their replicas are equal. */
function mostAdvanced(
  candidates: readonly Replica<HeldStream>[],
  turn: number,
): Replica<HeldStream> | undefined {
  const sorted = candidates.toSorted((one, other) => compareReplicas(one.held, other.held));
  const equal = sorted.filter(({ held }) => compareReplicas(held, sorted[0]?.held ?? held) === 0);
  return equal[turn % equal.length];
}

/** Orders the most advanced first. With the same last sequence, an intact replica with fewer messages has applied more removals. */
function compareReplicas(one: HeldStream, other: HeldStream): number {
  const byMessages = one.isDamaged ? other.messages - one.messages : one.messages - other.messages;
  return (
    other.lastSequence - one.lastSequence ||
    Number(one.isDamaged) - Number(other.isDamaged) ||
    byMessages
  );
}

/** The Raft index comes first, because a reset moves a consumer back. */
function compareConsumers(
  { held: one }: Replica<HeldConsumer>,
  { held: other }: Replica<HeldConsumer>,
): number {
  return (
    other.logIndex - one.logIndex ||
    other.deliveries - one.deliveries ||
    other.deliveredSequence - one.deliveredSequence ||
    one.pending - other.pending
  );
}

/** A consumer may have fewer replicas than its stream, so its state may come from another server than the messages. */
function consumersOf(
  candidates: readonly Replica<HeldStream>[],
  stream: AssignedStream | undefined,
  knownTo: KnownTo,
): readonly EncodedConsumer[] {
  const all = candidates.flatMap(({ server, held }) =>
    held.consumers.map((one) => ({ server, held: one })),
  );
  const byName = Map.groupBy(all.sort(compareConsumers), ({ held }) => held.name);
  if (stream === undefined) {
    return [...byName.values()].flatMap(([best]) => best?.held ?? []);
  }
  const known = new Map(
    candidates.map(({ server }) => [
      server,
      new Map(knownTo(server)?.consumers.map((one) => [one.name, one])),
    ]),
  );
  return stream.consumers.flatMap((assignment) => {
    const { name, description } = assignment;
    const [best] = assignedAmong(byName.get(name) ?? [], assignment, (server) =>
      known.get(server)?.get(name),
    );
    const decoded = decodeConsumerDescription(description);
    // A durable consumer whose state was in memory starts again. An ephemeral one is recreated by its client.
    const isKept =
      decoded.ok &&
      !decoded.value.config.direct &&
      (best !== undefined || decoded.value.config.durable !== "");
    return isKept ? { name, description, snapshot: best?.held.snapshot ?? null } : [];
  });
}

function isInMemory({ description }: AssignedStream): boolean {
  const decoded = decodeStreamDescription(description);
  return decoded.ok && decoded.value.config.storage === "memory";
}
