// Caches OCSP responses for peer certificates, by fingerprint. Changes are saved after
// `save_interval`, and at shutdown.

import { messageOf } from "../../base/server-error.ts";
import { Timer } from "../../base/timer.ts";
import type { OcspCacheOptions } from "../../config/options/ocsp-options.ts";
import type { JsonObject } from "../../formats/json-fields.ts";
import type { Host } from "../../ports/host.ts";
import type {
  OcspAssertion,
  OcspCacheStats,
  OcspCertificate,
  OcspStatus,
} from "../../ports/ocsp.ts";
import { type CacheRow, readCacheFile, recordOf, writeCacheFile } from "./cache-file.ts";

/**
 * The maximum number of cached responses per status. The oldest is evicted first, and a good
 * response never displaces a revocation.
 */
export const maxCachedResponses = 16_384;

interface CachedResponse {
  readonly record: JsonObject;
  /** Null while a response from the file has not been verified. */
  assertion: OcspAssertion | null;
}

type ResponseCacheDeps = Pick<Host, "disk" | "timers" | "random" | "clock" | "log" | "compression">;

export class ResponseCache {
  readonly #deps: ResponseCacheDeps;
  readonly #byStatus: Readonly<Record<OcspStatus, Map<string, CachedResponse>>> = {
    good: new Map(),
    revoked: new Map(),
    unknown: new Map(),
  };
  readonly #saveTimer = new Timer();
  #options: OcspCacheOptions;
  #hasChanged = false;
  #lastSave: Promise<void> = Promise.resolve();
  #hits = 0;
  #misses = 0;

  constructor(deps: ResponseCacheDeps, options: OcspCacheOptions) {
    this.#deps = deps;
    this.#options = options;
    this.#open();
  }

  /** Null if caching is disabled. */
  get stats(): OcspCacheStats | null {
    if (this.#options.type === "none") {
      return null;
    }
    const { good, revoked, unknown } = this.#byStatus;
    return {
      hits: this.#hits,
      misses: this.#misses,
      good: good.size,
      revoked: revoked.size,
      unknown: unknown.size,
    };
  }

  /**
   * Applies reloaded options. With another type or directory, the cache is saved and then starts
   * from the new location.
   */
  configure(options: OcspCacheOptions): void {
    const { type, directory } = this.#options;
    void this.#save();
    this.#options = options;
    if (options.type !== type || options.directory !== directory) {
      this.#open();
    }
  }

  find(fingerprint: string): CachedResponse | undefined {
    const { good, revoked, unknown } = this.#byStatus;
    return good.get(fingerprint) ?? revoked.get(fingerprint) ?? unknown.get(fingerprint);
  }

  recordHit(): void {
    this.#hits += 1;
  }

  /**
   * Also removes the unusable response, if there is one, unless it is a revocation that must be
   * preserved.
   */
  recordMiss(fingerprint: string): void {
    this.#misses += 1;
    const isPreserved = this.#options.preservesRevoked && this.#byStatus.revoked.has(fingerprint);
    if (!isPreserved && this.#remove(fingerprint)) {
      this.#saveLater();
    }
  }

  store(
    { fingerprint, subject }: OcspCertificate,
    response: Uint8Array,
    assertion: OcspAssertion,
  ): void {
    if (this.#options.type === "local") {
      const { clock, compression } = this.#deps;
      const record = recordOf(subject, response, assertion, clock.wallNanos(), compression.s2);
      this.#insert(fingerprint, { record, assertion });
      this.#saveLater();
    }
  }

  close(): Promise<void> {
    this.#saveTimer.close();
    return this.#save();
  }

  #open(): void {
    const { disk, log } = this.#deps;
    const { type, directory } = this.#options;
    for (const responses of Object.values(this.#byStatus)) {
      responses.clear();
    }
    try {
      for (const [fingerprint, record] of type === "local" ? readCacheFile(disk, directory) : []) {
        this.#insert(fingerprint, { record, assertion: null });
      }
    } catch (failure) {
      log.warn(`Unable to load OCSP peer cache: ${messageOf(failure)}`);
    }
    log.notice(`OCSP peer cache online, type [${type}]`);
  }

  #insert(fingerprint: string, response: CachedResponse): void {
    this.#remove(fingerprint);
    const status = response.record["resp_status"];
    const responses =
      this.#byStatus[status === "good" || status === "revoked" ? status : "unknown"];
    if (responses.size >= maxCachedResponses) {
      const [oldest = ""] = responses.keys();
      responses.delete(oldest);
    }
    responses.set(fingerprint, response);
  }

  #remove(fingerprint: string): boolean {
    return Object.values(this.#byStatus).some((responses) => responses.delete(fingerprint));
  }

  #saveLater(): void {
    this.#hasChanged = true;
    this.#saveTimer.ensure(
      this.#deps.timers,
      this.#options.saveIntervalMillis,
      () => void this.#save(),
    );
  }

  /** Never rejects. A failed save is logged and repeated after the next interval. */
  #save(): Promise<void> {
    const { type, directory } = this.#options;
    this.#saveTimer.stop();
    if (this.#hasChanged && type === "local") {
      this.#hasChanged = false;
      const rows = Object.values(this.#byStatus).flatMap((responses) =>
        Array.from(responses, ([fingerprint, { record }]): CacheRow => [fingerprint, record]),
      );
      this.#lastSave = this.#lastSave
        .then(() => writeCacheFile(this.#deps, directory, rows))
        .catch((failure: unknown) => {
          this.#deps.log.error(`Unable to save OCSP peer cache: ${messageOf(failure)}`);
          this.#saveLater();
        });
    }
    return this.#lastSave;
  }
}
