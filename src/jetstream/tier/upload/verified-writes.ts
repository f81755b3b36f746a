// Writes an uploader's objects and checks their size with a read. An attempt that fails may still
// leave its object in the bucket, where no limit counts it. Further attempts therefore wait until
// that object can be read, or is gone.

import type { ObjectStore } from "../../../ports/object-store.ts";

export class VerifiedWrites {
  readonly #bucket: ObjectStore;
  /** The key of a write that may have succeeded, and that no read has confirmed. */
  #unverified: string | null = null;

  constructor(bucket: ObjectStore) {
    this.#bucket = bucket;
  }

  /**
   * Called before an object is built. Resolves to the reason why it must not be written yet, or to
   * null.
   */
  async obstacle(): Promise<string | null> {
    const key = this.#unverified;
    if (key === null) {
      return null;
    }
    const found = await this.#bucket.head(key);
    if ("failure" in found && found.failure !== "missing" && !(await this.#isUnlisted(key))) {
      return found.failure === "rejected" ? unreadable(found.reason) : found.reason;
    }
    this.#unverified = null;
    return null;
  }

  /** Resolves to the reason for a failure, or to null. */
  async put(key: string, bytes: Uint8Array): Promise<string | null> {
    const failure = await this.#bucket.put(key, bytes);
    const stored = failure ?? (await this.#bucket.head(key));
    if (!("failure" in stored)) {
      const { size } = stored;
      return size === bytes.length ? null : `${key} has ${size} bytes instead of ${bytes.length}`;
    }
    this.#unverified = failure?.failure === "rejected" ? null : key;
    return failure === null && stored.failure === "rejected"
      ? unreadable(stored.reason)
      : stored.reason;
  }

  /**
   * S3 refuses to read a missing key if the right to list is restricted to a prefix, so a refusal
   * does not show that it exists.
   */
  async #isUnlisted(key: string): Promise<boolean> {
    const listing = await this.#bucket.list(key, { isShallow: false, continuation: null });
    return !("failure" in listing) && listing.objects.length === 0 && listing.next === null;
  }
}

function unreadable(reason: string): string {
  return `an uploaded object cannot be read back: ${reason}; the server needs s3:GetObject, and kms:Decrypt for a KMS key`;
}
