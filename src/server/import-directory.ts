// Reads and writes the files that an import leaves next to the imported streams: the fingerprint of
// the original, and the state of a cluster's import.

import { utf8Text } from "../base/bytes.ts";
import { ServerError } from "../base/server-error.ts";
import { utf8Bytes } from "../base/text.ts";
import type { JetStreamOptions } from "../config/options/jetstream-options.ts";
import type { Options } from "../config/options/options.ts";
import { isJsonObject, parseJsonObject } from "../formats/json-fields.ts";
import type { Fingerprint, ImportFiles } from "../jetstream/public/nats-import.ts";
import type { Host } from "../ports/host.ts";
import type { Sealer } from "../storage/crypto/sealing.ts";
import { readWhole, replaceFileNow } from "../storage/file/atomic-file.ts";
import type { LogDeps } from "../storage/log/log-deps.ts";
import { clusterSealer, openClusterStorage } from "./jetstream-stores.ts";

const fingerprintName = "original";
const clusterName = "cluster-import";
const acceptedName = "accepted";
/** Followed by a peer ID. */
const lostPrefix = "without-";
const fingerprintVersion = 1;

export function writeFingerprint(host: Host, directory: string, paths: Fingerprint): void {
  const content = utf8Bytes(JSON.stringify({ version: fingerprintVersion, paths }));
  replaceFileNow(openClusterStorage(host), directory, fingerprintName, content);
}

/** Returns null if the file is missing or damaged. */
export function readFingerprint(host: Host, directory: string): Fingerprint | null {
  const content = readWhole(openClusterStorage(host), `${directory}/${fingerprintName}`);
  const parsed = content && parseJsonObject(utf8Text(content));
  const paths =
    parsed?.ok && parsed.value["version"] === fingerprintVersion ? parsed.value["paths"] : null;
  return isJsonObject(paths) ? (paths as Fingerprint) : null;
}

/**
 * The files with which a cluster completes its import. They contain configurations, so they are
 * encrypted like streams.
 */
export function clusterImportFiles(
  host: Host,
  options: JetStreamOptions,
  parent: string,
): ImportFiles {
  const directory = `${parent}/${clusterName}`;
  const open = (): { storage: LogDeps; sealer: Sealer | null } => {
    const storage = openClusterStorage(host);
    return { storage, sealer: clusterSealer({ host, options, directory }, storage) };
  };
  return {
    isAccepted: () => host.disk.exists(`${directory}/${acceptedName}`),
    declaredLost: () =>
      host.disk
        .list(directory)
        .flatMap((name) => (name.startsWith(lostPrefix) ? name.slice(lostPrefix.length) : [])),
    withdrawLost: (peer) => host.disk.remove(`${directory}/${lostPrefix}${peer}`),
    read: (name) => {
      const path = `${directory}/${name}`;
      if (!host.disk.exists(path)) {
        return null;
      }
      const { storage, sealer } = open();
      const content = readWhole(storage, path);
      if (content === null) {
        const advice = `if the cluster has completed its import, delete ${directory}`;
        throw new ServerError("import", `${path} is damaged: ${advice}`);
      }
      return sealer === null ? content : sealer.open(content).slice();
    },
    write: (name, content) => {
      const { storage, sealer } = open();
      replaceFileNow(storage, directory, name, sealer === null ? content : sealer.seal(content));
    },
  };
}

/**
 * Lets the next start apply the cluster's plan although it may lose messages. Throws ServerError.
 */
export function acceptClusterPlan(host: Host, parent: string): void {
  replaceFileNow(
    openClusterStorage(host),
    pendingIn(host, parent),
    acceptedName,
    new Uint8Array(0),
  );
}

/** Makes the import stop waiting for a peer. `directory` is the result of `pendingIn`. */
export function markPeerLost(host: Host, directory: string, peer: string): void {
  replaceFileNow(openClusterStorage(host), directory, lostPrefix + peer, new Uint8Array(0));
}

/** The names that the servers of a cluster may have, according to one server's configuration. */
export function serverNameHints({ serverName, cluster, gateway }: Options): readonly string[] {
  const urls = [
    ...(cluster?.routes ?? []),
    ...(gateway?.gateways.flatMap((one) => one.urls) ?? []),
  ];
  const hosts = urls.flatMap(({ host }) => [host, host.split(".")[0] ?? ""]);
  return [...new Set([serverName ?? "", ...hosts])];
}

/** Returns the directory of a cluster's unfinished import. Throws ServerError if there is none. */
export function pendingIn(host: Host, parent: string): string {
  const directory = `${parent}/${clusterName}`;
  if (!isPlanPending(host, directory)) {
    throw new ServerError("import", `"${parent}" has no unfinished import of a cluster`);
  }
  return directory;
}

function isPlanPending({ disk }: Host, directory: string): boolean {
  return disk.exists(`${directory}/inventory`) && !disk.exists(`${directory}/remainder`);
}

/**
 * A standalone server changes the imported replicas, so a cluster must never choose among them
 * afterwards.
 */
export function abandonClusterImport(host: Host, parent: string): void {
  const { disk, log } = host;
  const directory = `${parent}/${clusterName}`;
  if (isPlanPending(host, directory)) {
    log.warn(
      "JetStream import: the store is from a cluster, but this server is standalone: it serves its own replicas as unreplicated streams",
    );
    disk.removeDirectory(directory);
    disk.syncDirectoryNow(parent);
  }
}
