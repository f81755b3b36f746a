// Provides the keys that sign S3 requests. It keeps temporary keys, and renews them before they
// expire.

import type { Clock } from "../../ports/clock.ts";
import type { AccessKeys, BucketSettings, ObjectFailure } from "../../ports/object-store.ts";
import { credentialSource, type TemporarySource } from "./credential-source.ts";
import { rejected } from "./s3-http.ts";
import { type KeyRequestDeps, requestKeys } from "./temporary-keys.ts";

export interface CredentialsDeps extends KeyRequestDeps {
  readonly clock: Pick<Clock, "wallMillis" | "monotonicMillis">;
}

interface Session {
  readonly keys: AccessKeys;
  /** Wall times. */
  readonly renewMillis: number;
  readonly expiresMillis: number;
}

/** The least time between two requests for temporary keys. */
const retryMillis = 1000;

export class S3Credentials {
  readonly #deps: CredentialsDeps;
  #renewed: RenewedKeys | null = null;

  constructor(deps: CredentialsDeps) {
    this.#deps = deps;
  }

  /** Resolves to null if no credentials are configured. */
  keys(settings: BucketSettings): Promise<AccessKeys | ObjectFailure | null> {
    const source = credentialSource(settings, this.#deps.environment);
    if (source.kind === "fixed" || source.kind === "invalid") {
      return Promise.resolve(source.kind === "fixed" ? source.keys : rejected(source.reason));
    }
    if (this.#renewed === null || !Bun.deepEquals(this.#renewed.source, source)) {
      this.#renewed = new RenewedKeys(this.#deps, source);
    }
    return this.#renewed.keys();
  }

  /** S3 did not accept these keys. If they are temporary, the next request gets new ones. */
  refused(keys: AccessKeys): void {
    this.#renewed?.forget(keys);
  }
}

class RenewedKeys {
  readonly source: TemporarySource;
  readonly #deps: CredentialsDeps;
  #session: Session | null = null;
  /** The latest request for keys. */
  #renewal: Promise<AccessKeys | ObjectFailure> | null = null;
  /** The monotonic time from which another request may be sent. */
  #nextMillis = 0;

  constructor(deps: CredentialsDeps, source: TemporarySource) {
    this.source = source;
    this.#deps = deps;
  }

  /**
   * Keys that are due for renewal stay in use until they expire, so a short outage of their source
   * delays no request.
   */
  keys(): Promise<AccessKeys | ObjectFailure> {
    const { clock } = this.#deps;
    const [session, now] = [this.#session, clock.wallMillis()];
    const isDue = session === null || now >= session.renewMillis;
    if (this.#renewal === null || (isDue && clock.monotonicMillis() >= this.#nextMillis)) {
      this.#renewal = this.#renew();
    }
    return session !== null && now < session.expiresMillis
      ? Promise.resolve(session.keys)
      : this.#renewal;
  }

  forget(keys: AccessKeys): void {
    if (this.#session?.keys === keys) {
      this.#session = null;
    }
  }

  async #renew(): Promise<AccessKeys | ObjectFailure> {
    const { clock } = this.#deps;
    this.#nextMillis = Number.POSITIVE_INFINITY;
    const result = await requestKeys(this.#deps, this.source);
    this.#nextMillis = clock.monotonicMillis() + retryMillis;
    if ("failure" in result) {
      return result;
    }
    const now = clock.wallMillis();
    const lifetime = result.endMillis - now;
    this.#session = {
      keys: result.keys,
      renewMillis: now + lifetime / 2,
      // The margin covers a slow request and a small difference between the clocks.
      expiresMillis: now + lifetime * 0.9,
    };
    return result.keys;
  }
}
