// Restores streams from a point, by sending each to the server as a backup in the standard format.

import { messageOrRethrow } from "../base/server-error.ts";
import { textOfBytes, utf8Bytes } from "../base/text.ts";
import { requestApi } from "../client/api-request.ts";
import { ArchiveUpload } from "../client/archive-upload.ts";
import { type JsonObject, parseJsonObject } from "../formats/json-fields.ts";
import type { BackupApi } from "./backup-api.ts";
import { backupError } from "./backup-deps.ts";
import { type BackupDirectory, type Point, timeText } from "./backup-directory.ts";
import { readLiveSet } from "./live-sets.ts";
import { isWhole, type Manifest, type SavedStream } from "./manifest.ts";
import { liveMessages, readEntries } from "./message-blocks.ts";
import { absenceText, earlierPointAdvice } from "./point-choice.ts";
import { restoreWarnings } from "./restore-warnings.ts";
import {
  type RestoreOptions,
  restoredConfig,
  savedConfigOf,
  subjectRenaming,
} from "./restored-config.ts";
import { copiesBeforeOrigins } from "./stream-order.ts";

export interface RestoreRequest extends RestoreOptions {
  readonly point: Point;
  /** Empty for all streams of the point. */
  readonly names: readonly string[];
  /** Called once for each stream, as soon as its outcome is known. */
  readonly onOutcome: (outcome: RestoreOutcome) => void;
}

export type RestoreOutcome =
  | { readonly stream: string; readonly messages: number; readonly consumers: number }
  | { readonly stream: string; readonly error: string };

/** A stream that fails does not stop the others. Rejects with ServerError before any change. */
export async function restorePoint(
  directory: BackupDirectory,
  api: BackupApi,
  request: RestoreRequest,
): Promise<void> {
  const { point, names, copyName, onOutcome } = request;
  const manifest = directory.read(point);
  const streams = chosenStreams(directory, manifest, request);
  const attempt = (stream: string, work: () => Promise<void>): Promise<void> =>
    work().catch((failure: unknown) => onOutcome({ stream, error: messageOrRethrow(failure) }));
  for (const stream of names.length === 0 ? manifest.missing : []) {
    onOutcome({ stream, error: absenceText(directory, point, stream) });
  }
  const wanted: SavedStream[] = [];
  for (const saved of streams) {
    await attempt(copyName ?? saved.name, async () => {
      if (await api.hasStream(copyName ?? saved.name)) {
        throw backupError("it exists: delete it first, or restore a copy with --as");
      }
      for (const warning of restoreWarnings(directory, saved, restoredConfig(saved, request))) {
        directory.deps.warn(warning);
      }
      wanted.push(saved);
    });
  }
  for (const saved of copiesBeforeOrigins(wanted, savedConfigOf).flat().reverse()) {
    await attempt(copyName ?? saved.name, async () =>
      onOutcome(await restoreStream(directory, api, saved, request)),
    );
  }
}

function chosenStreams(
  directory: BackupDirectory,
  manifest: Manifest,
  { point, names, copyName }: RestoreRequest,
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
  }
  if (!manifest.consistent && streams.length > 1) {
    directory.deps.warn(`${title} may lack jobs that were moving between its streams`);
  }
  return streams;
}

async function restoreStream(
  { packs, deps }: BackupDirectory,
  api: BackupApi,
  saved: SavedStream,
  options: RestoreOptions,
): Promise<RestoreOutcome> {
  const isCopy = options.copyName !== null;
  const stream = options.copyName ?? saved.name;
  const config = restoredConfig(saved, options);
  const rename = subjectRenaming(saved.name, options.copyName);
  const live = readLiveSet(packs, saved.live);
  const consumers = isCopy || saved.consumers === null ? [] : readEntries(packs, saved.consumers);
  const state: JsonObject = { ...saved.state, consumer_count: consumers.length };
  const ready = await api.retrying(() =>
    api.request(`STREAM.RESTORE.${stream}`, { config, state }),
  );
  const { client } = api.login;
  const upload = new ArchiveUpload({
    send: (chunk) => requestApi(client, chunk, (text) => parseJsonObject(text || "{}")),
    maxPayload: client.maxPayload,
    s2: deps.compression.s2,
    subject: String(ready["deliver_subject"]),
    state: { ...state, midge_origins: (isCopy ? null : saved.origins) ?? undefined },
    errorOf: (failure) => api.failure(failure),
  });
  let bytes = 0;
  try {
    await upload.send(consumers);
    for (const page of liveMessages(packs, saved, live)) {
      await upload.send(
        rename === null
          ? page
          : page.map((one) => ({ ...one, name: utf8Bytes(rename(textOfBytes(one.name))) })),
      );
      bytes += page.reduce((sum, { name, content }) => sum + name.length + content.length, 0);
      deps.progress(`restoring ${stream}`, bytes);
    }
  } catch (failure) {
    await upload.abandon();
    throw failure;
  }
  await upload.finish();
  return { stream, messages: live.size, consumers: consumers.length };
}
