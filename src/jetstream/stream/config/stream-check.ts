// Defines the context and the helpers that the checks of a stream configuration share.

import { utf8Bytes } from "../../../base/text.ts";
import { assetNameForm } from "../../../formats/asset-name.ts";
import { SubjectTransform } from "../../../subjects/transform.ts";
import { type ApiError, apiErrors } from "../../api-error.ts";
import type { StreamConfig } from "./stream-config.ts";

/** The account and server information that the checks need. */
export interface StreamCheckContext {
  readonly isPedantic: boolean;
  /** `jetstream{limits{duplicate_window}}`, or 0 for no limit. */
  readonly duplicateWindowLimitNanos: bigint;
  readonly maxBytesRequired: boolean;
  /** Whether a stream may have more than one replica. */
  readonly isClustered?: boolean;
  /**
   * A stream has already run with this configuration, as in a restore or an update that at most
   * scales or moves it. Its origins may have been given a higher `max_msg_size` since its creation.
   */
  readonly wasInUse?: boolean;
  /**
   * Returns the highest `max_bytes` allowed for this storage type. A value of 0 or less means no
   * limit.
   */
  maxStreamBytes(storage: StreamConfig["storage"]): number;
  /** Returns the configuration of a stream in the account, or null if it does not exist. */
  configOf(stream: string): StreamConfig | null;
}

/**
 * Whether the stream already has these patterns. They are then accepted even if they are too costly
 * to check for overlaps.
 */
export function isInUse(
  config: StreamConfig,
  { wasInUse, configOf }: Pick<StreamCheckContext, "wasInUse" | "configOf">,
  patternsOf: (config: StreamConfig) => readonly string[] = ({ subjects }) => subjects,
): boolean {
  const stored = configOf(config.name);
  return (
    wasInUse === true ||
    (stored !== null && patternsOf(stored).join(" ") === patternsOf(config).join(" "))
  );
}

/** A mutable configuration, in which the checks fill in defaults. */
export type OpenConfig = { -readonly [Key in keyof StreamConfig]: StreamConfig[Key] };

export type StreamCheck = (config: OpenConfig, context: StreamCheckContext) => ApiError | null;

// These limits apply to consumers too.
export const maxNameBytes = 255;
export const maxDescriptionBytes = 4096;
export const maxMetadataBytes: number = 128 * 1024;

/** A condition, and the error for a configuration that meets it. */
export type Rule = readonly [isBroken: boolean, error: ApiError];

export function firstBroken(rules: readonly Rule[]): ApiError | null {
  return rules.find(([isBroken]) => isBroken)?.[1] ?? null;
}

/** Returns the error for the first item that has one. */
export function firstRefusal<Item>(
  items: readonly Item[],
  check: (item: Item, index: number) => ApiError | null,
): ApiError | null {
  for (const [index, item] of items.entries()) {
    const refusal = check(item, index);
    if (refusal !== null) {
      return refusal;
    }
  }
  return null;
}

export function invalid(text: string): ApiError {
  return apiErrors.streamInvalidConfig(text);
}

/** Whether the name is valid for a stream or a consumer. */
export function isValidAssetName(name: string): boolean {
  return assetNameForm.test(name);
}

export function metadataBytes(metadata: StreamConfig["metadata"]): number {
  return Object.entries(metadata ?? {})
    .flat()
    .reduce((sum, text) => sum + utf8Bytes(text).length, 0);
}

export function badSubject(subject: string): string {
  return `invalid subject ${subject}`;
}

/**
 * Returns the error in a subject mapping, or null if it is valid. An empty destination is valid and
 * leaves subjects unchanged.
 */
export function mappingError(source: string, destination: string): string | null {
  const parsed = destination === "" ? null : SubjectTransform.parseMapping(source, destination);
  return parsed === null || parsed.ok ? null : parsed.refusal;
}
