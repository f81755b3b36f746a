// Defines the interface to a bucket of an object store such as S3. Keys are relative to the
// configured prefix. Each call is one attempt with a timeout, and the caller decides when to repeat
// it. A write that failed may still have taken effect, even later.

/** A failed request. Calls return it as a value, and never reject. */
export interface ObjectFailure {
  /**
   * "missing": the store says that the key does not exist, or that it is shorter than the requested
   * range. "rejected": repeating will not help until the configuration or the permissions change.
   * "unreachable": anything else, including a short body.
   */
  readonly failure: "missing" | "rejected" | "unreachable";
  /** For logs and status. It contains no credentials. */
  readonly reason: string;
}

export interface ObjectInfo {
  readonly key: string;
  readonly size: number;
}

export interface ObjectListing {
  /** In the byte order of their keys. */
  readonly objects: readonly ObjectInfo[];
  /**
   * If only direct children were requested: the deeper keys' common prefixes, each ending in "/".
   */
  readonly prefixes: readonly string[];
  /** The continuation token of the next page, or null after the last one. */
  readonly next: string | null;
}

export interface ObjectStore {
  /**
   * Success means that the store has confirmed a checksum of these bytes. They must not change
   * until the call resolves.
   */
  put(key: string, bytes: Uint8Array): Promise<ObjectFailure | null>;
  /** Reads a whole object. One that is larger than `maxBytes` is "rejected". */
  get(key: string, maxBytes: number): Promise<ObjectFailure | Uint8Array>;
  /** Reads exactly `length` bytes. The caller owns the result, and may detach its buffer. */
  getRange(key: string, start: number, length: number): Promise<ObjectFailure | Uint8Array>;
  head(key: string): Promise<ObjectFailure | ObjectInfo>;
  list(
    prefix: string,
    options: { readonly isShallow: boolean; readonly continuation: string | null },
  ): Promise<ObjectFailure | ObjectListing>;
  /** Deleting a missing key succeeds. */
  delete(key: string): Promise<ObjectFailure | null>;
}

export interface AccessKeys {
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
  readonly sessionToken: string | null;
}

/**
 * Identifies a bucket and how to reach it. A null field is taken from the `AWS_*` variables, or has
 * its usual default.
 */
export interface BucketSettings {
  readonly bucket: string;
  /** Empty, or ending in "/". */
  readonly prefix: string;
  readonly endpoint: string | null;
  readonly region: string | null;
  /** Whether the bucket's name is part of the path or of the host name. */
  readonly addressing: "path" | "virtual_host" | null;
  /**
   * The CA certificates for verifying the endpoints. Without any, the system's trust store is used.
   */
  readonly authorityFile: string | null;
  readonly keys: AccessKeys | null;
  /** The role to assume with the token in `webIdentityTokenFile`. */
  readonly roleArn: string | null;
  readonly webIdentityTokenFile: string | null;
  readonly stsEndpoint: string | null;
  /**
   * Whether the credentials come from the metadata service of the EC2 instance. It is never
   * contacted otherwise.
   */
  readonly usesInstanceProfile: boolean;
  readonly instanceMetadataEndpoint: string | null;
  /** The encryption that each upload requests. Null leaves it to the bucket's default. */
  readonly serverSideEncryption: "AES256" | "aws:kms" | "aws:kms:dsse" | null;
  readonly kmsKeyId: string | null;
}

export interface OpenBucket extends ObjectStore, Disposable {}

export interface ObjectStores {
  /**
   * Sends no request. `settings` is read for each request, so that reloaded credentials take
   * effect. Disposing the bucket makes the pending and all later requests fail.
   */
  open(settings: () => BucketSettings): OpenBucket;
}
