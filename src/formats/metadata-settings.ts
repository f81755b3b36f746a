// Declares the `midge.*` settings in the metadata of streams and consumers, for the server, the
// dashboard and `midge apply`.

export type AssetKind = "stream" | "consumer";

export interface MetadataSetting {
  readonly key: string;
  readonly asset: AssetKind;
  /**
   * The server rejects any other value, except the empty one, which means the default. Null leaves
   * the value to the code that reads it.
   */
  readonly values: readonly string[] | null;
  /** The stored values that an update keeps if it omits the key. "any" excludes the empty value. */
  readonly kept: readonly string[] | "any";
  /** The value is kept only if the update has this other key. */
  readonly keptWith: string | null;
  /**
   * The guarantee that depends on this setting. The log reports an update that removes it, and
   * `required_guarantees` can demand it of a stream. An asset has the guarantee if it has a kept
   * value, unless `src/jetstream/guarantees.ts` has a rule for the name.
   */
  readonly guarantee: string | null;
  /** The update for which `midge apply` needs `--force`, or null if every update is safe. */
  readonly unsafeUpdate: UnsafeUpdate | null;
}

export interface UnsafeUpdate {
  /**
   * - `fromKept`: the stored value is a kept one.
   * - `toUnkept`: the new value is not a kept one.
   * - `addsGuarantee`: the stored metadata has no key of this guarantee.
   */
  readonly when: "fromKept" | "toUnkept" | "addsGuarantee";
  /** A key of `risks` in `src/definitions/update-rules.ts`. */
  readonly risk: "discards" | "skips" | "repeats" | "isPermanent" | "endsProtection";
}

export const metadataSettings = {
  reads: {
    key: "midge.reads",
    asset: "stream",
    values: ["linearizable"],
    kept: "any",
    keptWith: null,
    guarantee: "linearizable_reads",
    unsafeUpdate: null,
  },
  allowStale: {
    key: "midge.direct_get.allow_stale",
    asset: "stream",
    values: null,
    kept: [],
    keptWith: null,
    guarantee: "recent_reads",
    unsafeUpdate: null,
  },
  writeCaching: {
    key: "midge.write_caching",
    asset: "stream",
    values: ["true", "false"],
    kept: ["false"],
    keptWith: null,
    guarantee: "synced_writes",
    // The default depends on the server, so an empty value may turn caching on too.
    unsafeUpdate: { when: "toUnkept", risk: "discards" },
  },
  tierLocalBytes: {
    key: "midge.tier.local_bytes",
    asset: "stream",
    values: null,
    kept: [],
    keptWith: null,
    guarantee: "tiered_storage",
    // Tiered storage cannot be turned off once the bucket has messages of the stream.
    unsafeUpdate: { when: "addsGuarantee", risk: "isPermanent" },
  },
  tierLocalAge: {
    key: "midge.tier.local_age",
    asset: "stream",
    values: null,
    kept: [],
    keptWith: null,
    guarantee: "tiered_storage",
    unsafeUpdate: { when: "addsGuarantee", risk: "isPermanent" },
  },
  protected: {
    key: "midge.protected",
    asset: "stream",
    values: ["true"],
    kept: ["true"],
    keptWith: null,
    guarantee: "protection",
    unsafeUpdate: { when: "fromKept", risk: "endsProtection" },
  },
  deadLetterSubject: {
    key: "midge.dead_letter.subject",
    asset: "consumer",
    values: null,
    kept: "any",
    keptWith: null,
    guarantee: "dead_letters",
    unsafeUpdate: { when: "toUnkept", risk: "discards" },
  },
  // The server rejects every update of this key, so it needs no guarantee and no `--force`.
  orderKey: {
    key: "midge.order.key",
    asset: "consumer",
    values: null,
    kept: [],
    keptWith: null,
    guarantee: null,
    unsafeUpdate: null,
  },
  orderOnFailure: {
    key: "midge.order.on_failure",
    asset: "consumer",
    values: ["continue", "block"],
    kept: ["block"],
    // A request without the order key is rejected, and its error must name that key.
    keptWith: "midge.order.key",
    guarantee: "block_on_failure",
    unsafeUpdate: { when: "fromKept", risk: "skips" },
  },
  fairKey: {
    key: "midge.fair.key",
    asset: "consumer",
    values: null,
    kept: [],
    keptWith: null,
    guarantee: null,
    unsafeUpdate: null,
  },
  fairMaxInFlight: {
    key: "midge.fair.max_in_flight",
    asset: "consumer",
    values: null,
    kept: [],
    keptWith: null,
    guarantee: null,
    unsafeUpdate: null,
  },
  retryIsolate: {
    key: "midge.retry.isolate",
    asset: "consumer",
    values: ["true", "false"],
    kept: [],
    keptWith: null,
    guarantee: null,
    unsafeUpdate: null,
  },
  retryNak: {
    key: "midge.retry.nak",
    asset: "consumer",
    values: ["backoff", "immediate"],
    kept: [],
    keptWith: null,
    guarantee: null,
    unsafeUpdate: null,
  },
  allowMissed: {
    key: "midge.allow_missed",
    asset: "consumer",
    values: null,
    kept: [],
    keptWith: null,
    guarantee: null,
    unsafeUpdate: null,
  },
} as const;

export const allSettings: readonly MetadataSetting[] = Object.values(metadataSettings);

export function settingsOf(asset: AssetKind): readonly MetadataSetting[] {
  return allSettings.filter((setting) => setting.asset === asset);
}

/** The keys that an update cannot remove by omitting them. It must give them an empty value. */
export const keptKeys: readonly string[] = allSettings
  .filter(({ kept }) => kept === "any" || kept.length > 0)
  .map(({ key }) => key);

export function isKept({ kept }: MetadataSetting, value: string): boolean {
  return kept === "any" ? value !== "" : kept.includes(value);
}

/** Describes the first setting whose value is not among its `values`, or returns null. */
export function invalidValueReason(
  asset: AssetKind,
  metadata: Readonly<Record<string, string>> | null,
): string | null {
  for (const { key, values } of settingsOf(asset)) {
    const value = metadata?.[key] ?? "";
    if (values !== null && value !== "" && !values.includes(value)) {
      const choices = values.map((one) => `"${one}"`).join(" or ");
      return `metadata ${key} must be ${choices}${values.length === 1 ? " or empty" : ""}`;
    }
  }
  return null;
}
