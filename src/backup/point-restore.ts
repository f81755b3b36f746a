// Restores streams from a point. It first decides which of them can be restored, and checks their
// files, so that an unsuitable point changes nothing.

import { Semaphore } from "../base/semaphore.ts";
import { messageOrRethrow } from "../base/server-error.ts";
import { maxConcurrentRequests } from "../client/concurrency.ts";
import type { RestoreGap } from "../protocol/restore-extension.ts";
import { isMqttStream, mqttLogStream, mqttRetainedStream } from "../subjects/reserved.ts";
import type { BackupApi } from "./backup-api.ts";
import { backupError } from "./backup-deps.ts";
import { type BackupDirectory, type Point, timeText } from "./backup-directory.ts";
import { isWhole, type Manifest, type SavedStream } from "./manifest.ts";
import { absenceText, earlierPointAdvice } from "./point-choice.ts";
import { RestoreFileCheck } from "./restore-file-check.ts";
import { gapAfter, highestSequences } from "./restore-sequences.ts";
import { RestoreTierCheck } from "./restore-tier-check.ts";
import { restoreWarnings } from "./restore-warnings.ts";
import { type RestoreOptions, restoredConfig, savedConfigOf } from "./restored-config.ts";
import { awaitReplicas } from "./restored-replicas.ts";
import { copiesBeforeOrigins } from "./stream-order.ts";
import { type UploadedStream, uploadStream } from "./stream-upload.ts";
import { lackingStreamsText } from "./vanished-streams.ts";

export interface RestoreRequest extends RestoreOptions {
  readonly point: Point;
  /** The user has chosen the point by its time. */
  readonly hasTime: boolean;
  /** Empty for all streams of the point. */
  readonly names: readonly string[];
  /** Called once for each stream, as soon as its outcome is known. */
  readonly onOutcome: (outcome: RestoreOutcome) => void;
}

export type RestoreOutcome =
  | (UploadedStream & { readonly stream: string; readonly gap: RestoreGap | null })
  | { readonly stream: string; readonly error: string };

/** A stream that fails does not stop the others. Rejects with ServerError before any change. */
export async function restorePoint(
  directory: BackupDirectory,
  api: BackupApi,
  request: RestoreRequest,
): Promise<void> {
  const { point, names, copyName, onOutcome } = request;
  const files = new RestoreFileCheck(directory, point);
  const manifest = files.readManifest();
  const streams = chosenStreams(directory, manifest, request);
  for (const stream of names.length === 0 ? manifest.missing : []) {
    onOutcome({ stream, error: absenceText(directory, point, stream) });
  }
  const tier = new RestoreTierCheck(api);
  const absent = await eachStream(streams, request, (saved) =>
    requireRestorable(api, tier, saved, request),
  );
  files.requireBestPoint(absent);
  const intact = await eachStream(absent, request, (saved) => {
    const damage = files.damageOf(saved);
    if (damage !== null) {
      throw damage;
    }
    for (const warning of restoreWarnings(directory, saved, restoredConfig(saved, request))) {
      directory.deps.warn(warning);
    }
  });
  const highest = copyName === null ? highestSequences(directory) : new Map<string, number>();
  // The next stream is sent while the replicas of the earlier ones catch up.
  const slots = new Semaphore(maxConcurrentRequests);
  const waits: Promise<unknown>[] = [];
  const ordered = copiesBeforeOrigins(intact, savedConfigOf).flat().reverse();
  await eachStream(ordered, request, async (saved) => {
    const stream = copyName ?? saved.name;
    const gap = gapAfter(saved, highest);
    const uploaded = await uploadStream(directory, api, saved, request, gap);
    const replicas = Number(restoredConfig(saved, request)["num_replicas"] ?? 1);
    waits.push(
      eachStream([saved], request, async () => {
        await slots.run(() => awaitReplicas(api, { stream, replicas, bytes: saved.state.bytes }));
        onOutcome({ stream, ...uploaded, gap });
      }),
    );
  });
  await Promise.all(waits);
}

/** Reports the streams for which `work` fails, and returns the others. */
async function eachStream(
  streams: readonly SavedStream[],
  { copyName, onOutcome }: RestoreRequest,
  work: (saved: SavedStream) => void | Promise<void>,
): Promise<readonly SavedStream[]> {
  const passed: SavedStream[] = [];
  for (const saved of streams) {
    try {
      await work(saved);
      passed.push(saved);
    } catch (failure) {
      onOutcome({ stream: copyName ?? saved.name, error: messageOrRethrow(failure) });
    }
  }
  return passed;
}

/** Rejects with ServerError if the stream exists, or if tiered storage has a newer copy. */
async function requireRestorable(
  api: BackupApi,
  tier: RestoreTierCheck,
  saved: SavedStream,
  { copyName, names, hasTime }: RestoreRequest,
): Promise<void> {
  const stream = copyName ?? saved.name;
  if (await api.hasStream(stream)) {
    throw backupError(
      isMqttStream(stream)
        ? `it exists, and MQTT clients recreate it: restart the servers without their mqtt block, delete ${mqttLogStream} and ${mqttRetainedStream}, restore both, and then put the block back`
        : "it exists: add its missing messages with backup replay or rollback, or restore a copy with --as",
    );
  }
  const newer = copyName === null ? await tier.newerCopyText(saved) : null;
  if (newer === null) {
    return;
  }
  if (!hasTime || names.length === 0) {
    throw backupError(
      `${newer}: run midge tier restore ${stream}, or name the stream and pass --at to restore the point anyway`,
    );
  }
  api.deps.warn(newer);
}

function chosenStreams(
  directory: BackupDirectory,
  manifest: Manifest,
  { point, hasTime, names, copyName }: RestoreRequest,
): readonly SavedStream[] {
  const absent = names.find((name) => !manifest.streams.some((saved) => saved.name === name));
  if (absent !== undefined) {
    throw backupError(absenceText(directory, point, absent));
  }
  const streams = manifest.streams.filter(({ name }) => names.length === 0 || names.includes(name));
  const title = `the point from ${timeText(point)}`;
  if (streams.length === 0) {
    const advice = earlierPointAdvice(directory, point, (other) => other.streams.length > 0);
    throw backupError(`${title} has no streams${advice}`);
  }
  if (copyName !== null && streams.length > 1) {
    throw backupError("--as needs the name of one stream");
  }
  if (names.length === 0 && manifest.selected) {
    const advice = earlierPointAdvice(directory, point, isWhole);
    directory.deps.warn(`${title} has only the streams that --streams selected${advice}`);
  } else if (names.length === 0 && !hasTime) {
    const lacking = lackingStreamsText(directory, point, manifest);
    if (lacking !== null) {
      directory.deps.warn(lacking);
    }
  }
  if (!manifest.consistent && streams.length > 1) {
    directory.deps.warn(`${title} may lack jobs that were moving between its streams`);
  }
  return streams;
}
