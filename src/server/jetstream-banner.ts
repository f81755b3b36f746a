// Logs the settings with which JetStream starts.

import type { Options } from "../config/options/options.ts";
import { bucketUrlOf } from "../config/options/tiered-storage-options.ts";
import { formatDuration, friendlyBytes } from "../config/syntax/quantity.ts";
import { apiLevel, type EngineSettings } from "../jetstream/public/settings.ts";
import type { Log } from "../ports/log.ts";

export function logSettings(
  log: Log,
  settings: EngineSettings,
  { jetStream }: Options,
  storeDirectory: string,
): void {
  const sync =
    jetStream.syncIntervalMillis === 0
      ? "always (acknowledged means synced)"
      : `every ${formatDuration(jetStream.syncIntervalMillis)}, after the acknowledgement`;
  log.notice("---------------- JETSTREAM ----------------");
  if (settings.isStrict) {
    log.notice("  Strict:          true");
  }
  if (jetStream.cachesWrites) {
    log.notice("  Write Caching:   replicated streams acknowledge before they sync, by default");
  }
  log.notice(`  Max Memory:      ${friendlyBytes(settings.maxMemory)}`);
  log.notice(`  Max Storage:     ${friendlyBytes(settings.maxStore)}`);
  if (jetStream.isInMemory) {
    log.notice("  Store Directory: none, everything is in memory");
  } else {
    log.notice(`  Store Directory: "${storeDirectory}"`);
    log.notice(`  Sync:            ${sync}`);
  }
  if (settings.domain !== "") {
    log.notice(`  Domain:          ${settings.domain}`);
  }
  if (jetStream.key !== null) {
    log.notice(
      `  Encryption:      ${jetStream.cipher === "aes" ? "AES-GCM" : "ChaCha20-Poly1305"}`,
    );
  }
  if (jetStream.tieredStorage !== null) {
    log.notice(`  Tiered Storage:  ${bucketUrlOf(jetStream.tieredStorage)}`);
  }
  log.notice(`  API Level:       ${apiLevel}`);
  log.notice("-------------------------------------------");
}
