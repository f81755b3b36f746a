// Keeps other clients from opening a closed stream or a copy. One guard stream per account reserves
// subjects that overlap those of the guarded streams, so the server rejects an update that restores
// them. The functions take the streams' original configurations.

import { Fields, type JsonObject } from "../formats/json-fields.ts";
import { PatternTrie } from "../subjects/pattern-trie.ts";
import { hasWildcard } from "../subjects/subject.ts";
import { migrationError, type Side } from "./side.ts";
import { ownMetadata, replicasOf, subjectPrefix, temporaryPrefix } from "./stream-configs.ts";

export const guardName: string = `${temporaryPrefix}GUARD`;
const ownSubject = `${subjectPrefix}.guard`;
/**
 * The guard has one metadata key for each guarded stream, whose value lists the reserved subjects,
 * separated by spaces.
 */
const keyPrefix = "for.";

export async function hasGuard(side: Side): Promise<boolean> {
  return (await side.streamNames(ownSubject)).includes(guardName);
}

/**
 * The guard is as available as the streams, and in one of their tiers. Returns 0 if they have no
 * subjects to guard.
 */
export function guardReplicas(configs: readonly JsonObject[]): number {
  return configs
    .filter((config) => subjectsOf(config).length > 0)
    .reduce((max, config) => Math.max(max, replicasOf(config)), 0);
}

/** Creates a guard that reserves nothing yet. Without a guard, the functions below do nothing. */
export async function createGuard(side: Side, configs: readonly JsonObject[]): Promise<void> {
  const replicas = guardReplicas(configs);
  if (replicas === 0 || (await hasGuard(side))) {
    return;
  }
  const request = `STREAM.CREATE.${guardName}`;
  const guard = {
    name: guardName,
    description: "Keeps updates from opening the streams that midge migrate has closed",
    subjects: [ownSubject],
    num_replicas: replicas,
    // No message fits. The guard does not reply, because some clients return normally from a
    // publish that gets an error reply.
    max_bytes: 1,
    discard: "new",
    no_ack: true,
  };
  let reply = await side.attempt(request, { ...guard, storage: "file" });
  if (!reply.ok && configs.every((config) => config["storage"] === "memory")) {
    reply = await side.attempt(request, { ...guard, storage: "memory" });
  }
  if (!reply.ok) {
    throw migrationError(
      `the ${side.role} rejects the stream ${guardName}: ${reply.refusal.description}; allow it, or use --no-guard`,
    );
  }
}

/** The other streams, except the guard, whose subjects overlap those of this one. */
export async function rivalStreams(side: Side, config: JsonObject): Promise<readonly string[]> {
  const names = new Set<string>();
  for (const subject of subjectsOf(config)) {
    for (const name of await side.streamNames(subject)) {
      names.add(name);
    }
  }
  return [...names].filter((name) => name !== guardName && name !== config["name"]);
}

/** Rejects if one of the streams is open. */
export function reserveSubjects(side: Side, configs: readonly JsonObject[]): Promise<void> {
  return updateGuard(side, configs, overlappingSubjects);
}

export function releaseSubjects(side: Side, configs: readonly JsonObject[]): Promise<void> {
  return updateGuard(side, configs, () => []);
}

export async function deleteUnusedGuard(side: Side): Promise<void> {
  if ((await hasGuard(side)) && subjectsOf((await side.stream(guardName)).config).length === 1) {
    await side.deleteStream(guardName);
  }
}

/**
 * Also drops overlapping subjects that are reserved for other streams, such as deleted ones, which
 * would keep these from opening.
 */
async function updateGuard(
  side: Side,
  configs: readonly JsonObject[],
  reservedFor: (config: JsonObject) => readonly string[],
): Promise<void> {
  if (configs.length === 0 || !(await hasGuard(side))) {
    return;
  }
  const { config: guard } = await side.stream(guardName);
  const needed = PatternTrie.of(configs.flatMap(subjectsOf));
  const reserved = new Map<string, readonly string[]>();
  for (const [key, value] of Object.entries(ownMetadata(guard, keyPrefix))) {
    const subjects = String(value).split(" ");
    reserved.set(
      key,
      subjects.filter((subject) => !needed.collides([subject])),
    );
  }
  for (const config of configs) {
    reserved.set(`${keyPrefix}${config["name"]}`, reservedFor(config));
  }
  const entries = [...reserved].filter(([, subjects]) => subjects.length > 0);
  const metadata = Object.fromEntries(entries.map(([key, subjects]) => [key, subjects.join(" ")]));
  if (JSON.stringify(metadata) !== JSON.stringify(ownMetadata(guard, keyPrefix))) {
    const subjects = [ownSubject, ...new Set([...reserved.values()].flat())];
    await side.update({ ...guard, subjects, metadata });
  }
}

/**
 * Prefers unused subjects inside the wildcards, so that publishers get "no responders" instead of a
 * timeout.
 */
function overlappingSubjects(config: JsonObject): readonly string[] {
  const subjects = subjectsOf(config);
  const unused = subjects
    .filter((subject) => hasWildcard(subject))
    .map((subject) => subject.replace(/(?<=^|\.)[*>](?=\.|$)/g, subjectPrefix));
  return unused.length > 0 ? unused : subjects;
}

function subjectsOf(config: JsonObject): readonly string[] {
  return new Fields(config).strings("subjects");
}
