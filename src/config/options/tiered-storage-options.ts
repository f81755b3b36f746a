// Defines the options of the `tiered_storage` block: the bucket that stores old messages, and the
// limits on its use.

import type { BucketSettings } from "../../ports/object-store.ts";

export interface TieredStorageOptions extends BucketSettings {
  /** The limit on downloaded data that the server keeps for readers. */
  readonly cacheBytes: number;
  /**
   * The longest time that a message waits for its upload, which bounds what a restore from the
   * bucket loses.
   */
  readonly maxUploadDelayMillis: number;
  /**
   * How long an object stays in the bucket after its last use, so that an earlier copy of the store
   * directory still works.
   */
  readonly deletionDelayMillis: number;
  /** The limit on the size of all streams' objects. Null means no limit. */
  readonly maxRemoteBytes: number | null;
}

export const defaultTieredStorageOptions: TieredStorageOptions = {
  bucket: "",
  prefix: "",
  endpoint: null,
  region: null,
  addressing: null,
  authorityFile: null,
  keys: null,
  roleArn: null,
  webIdentityTokenFile: null,
  stsEndpoint: null,
  usesInstanceProfile: false,
  instanceMetadataEndpoint: null,
  serverSideEncryption: null,
  kmsKeyId: null,
  cacheBytes: 256 * 1024 * 1024,
  maxUploadDelayMillis: 5 * 60 * 1000,
  deletionDelayMillis: 48 * 3600 * 1000,
  maxRemoteBytes: null,
};

export function bucketUrlOf({ bucket, prefix }: BucketSettings): string {
  return `s3://${bucket}/${prefix}`.slice(0, -1);
}
