// Sends one stream of a point to the server, as a backup in the standard format.

import { textOfBytes, utf8Bytes } from "../base/text.ts";
import { type ApiFailure, requestApi } from "../client/api-request.ts";
import { ArchiveUpload } from "../client/archive-upload.ts";
import { noRespondersError, timeoutError } from "../client/client-connection.ts";
import { Fields, type JsonObject, parseJsonObject } from "../formats/json-fields.ts";
import { headerBlock } from "../protocol/headers.ts";
import {
  parseRestoreGaps,
  type RestoreGap,
  restoreGapsHeader,
  restoreGapsKey,
  restoreGapsText,
  restoreProbeField,
  restoreProbeHeader,
} from "../protocol/restore-extension.ts";
import type { BackupApi } from "./backup-api.ts";
import type { BackupDirectory } from "./backup-directory.ts";
import { readLiveSet } from "./live-sets.ts";
import type { SavedStream } from "./manifest.ts";
import { liveMessages, readEntries } from "./message-blocks.ts";
import { type RestoreOptions, restoredConfig, subjectRenaming } from "./restored-config.ts";

const progressMillis = 500;

export interface UploadedStream {
  readonly messages: number;
  readonly consumers: number;
}

/** Resolves when one replica has the stream. Rejects with ServerError. */
export async function uploadStream(
  { packs, deps }: BackupDirectory,
  api: BackupApi,
  saved: SavedStream,
  options: RestoreOptions,
  gap: RestoreGap | null,
): Promise<UploadedStream> {
  const isCopy = options.copyName !== null;
  const stream = options.copyName ?? saved.name;
  const { config, gaps } = withoutGaps(restoredConfig(saved, options));
  const allGaps = isCopy ? "" : restoreGapsText(gap === null ? gaps : [...gaps, gap]);
  const headers = headerBlock([
    [restoreProbeHeader, "true"],
    [restoreGapsHeader, allGaps],
  ]);
  const rename = subjectRenaming(saved.name, options.copyName);
  const live = readLiveSet(packs, saved.live);
  const consumers = isCopy || saved.consumers === null ? [] : readEntries(packs, saved.consumers);
  const state: JsonObject = {
    ...saved.state,
    ...(gap !== null && { last_seq: gap.last }),
    ...(gap !== null && live.size === 0 && { first_seq: gap.last + 1 }),
    consumer_count: consumers.length,
  };
  const ready = await api.retrying(() =>
    api.request(`STREAM.RESTORE.${stream}`, { config, state }, headers),
  );
  const { client } = api.login;
  const upload = new ArchiveUpload({
    send: (chunk) => requestApi(client, chunk, (text) => parseJsonObject(text || "{}")),
    maxPayload: client.maxPayload,
    s2: deps.compression.s2,
    subject: String(ready["deliver_subject"]),
    state: { ...state, midge_origins: (isCopy ? null : saved.origins) ?? undefined },
    errorOf: (failure) => api.failure(explained(failure)),
  });
  let bytes = 0;
  using _progress = deps.timers.every(progressMillis, () =>
    deps.progress(`restoring ${stream}`, bytes),
  );
  try {
    await upload.send(consumers);
    for (const page of liveMessages(packs, saved, live)) {
      await upload.send(
        rename === null
          ? page
          : page.map((one) => ({ ...one, name: utf8Bytes(rename(textOfBytes(one.name))) })),
      );
      bytes += page.reduce((sum, { name, content }) => sum + name.length + content.length, 0);
    }
  } catch (failure) {
    await upload.abandon();
    throw failure;
  }
  const subject = ready[restoreProbeField];
  await upload.finish(typeof subject === "string" ? { subject, timers: deps.timers } : null);
  return { messages: live.size, consumers: consumers.length };
}

/**
 * The gaps are sent in a header. A server that does not know the key would store it, and then
 * reject the create request with which an application declares the stream.
 */
function withoutGaps(config: JsonObject): { config: JsonObject; gaps: readonly RestoreGap[] } {
  const { [restoreGapsKey]: text, ...metadata } = new Fields(config).object("metadata") ?? {};
  return typeof text === "string"
    ? { config: { ...config, metadata }, gaps: parseRestoreGaps(text) }
    : { config, gaps: [] };
}

function explained(failure: ApiFailure): ApiFailure {
  const description =
    "the server that was receiving it has stopped responding: if the stream exists when that server is back, delete it, and then restore it again";
  return [timeoutError, noRespondersError].includes(failure.description)
    ? { code: null, description }
    : failure;
}
