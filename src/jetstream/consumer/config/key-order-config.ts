// Reads and validates the `midge.order.*` keys of a consumer's metadata, which switch on ordering
// per key.

import { metadataSettings } from "../../../formats/metadata-settings.ts";
import { type ApiError, apiErrors } from "../../api-error.ts";
import type { ConsumerConfig } from "./consumer-config.ts";

const prefix = "midge.order.";
export const orderKey: string = metadataSettings.orderKey.key;
const { key: onFailureKey, values: onFailureValues } = metadataSettings.orderOnFailure;

/** The highest subject token that a key may name. */
const maxKeyToken = 255;
const tokenNumber = /^[1-9]\d{0,2}$/;
/** Printable ASCII without space and colon. */
const headerName = /^[!-9;-~]+$/;

/** Defines the part of a message that is its key. Token positions start at 1 and ascend. */
export type KeySource =
  | { readonly kind: "subject" }
  | { readonly kind: "tokens"; readonly positions: readonly number[] }
  | { readonly kind: "header"; readonly name: string };

export interface KeyOrderConfig {
  readonly source: KeySource;
  /** Whether a message that runs out of deliveries blocks its key. */
  readonly blocksOnFailure: boolean;
}

/**
 * Returns null if the consumer is not ordered. That includes invalid settings, which a server that
 * ignored these keys may have stored.
 */
export function keyOrderOf(config: ConsumerConfig): KeyOrderConfig | null {
  const read = readKeyOrder(config);
  return typeof read === "string" ? null : read;
}

/** Returns null if the settings are valid or absent. */
export function checkKeyOrder(config: ConsumerConfig): ApiError | null {
  const read = readKeyOrder(config);
  return typeof read === "string" ? apiErrors.consumerInvalidPolicy(read) : null;
}

/**
 * Returns null unless the update adds, removes or changes the key, any of which would reorder the
 * messages in flight.
 */
export function checkKeyOrderUpdate(old: ConsumerConfig, next: ConsumerConfig): ApiError | null {
  const sourceOf = (config: ConsumerConfig): string => JSON.stringify(keyOrderOf(config)?.source);
  return sourceOf(old) === sourceOf(next)
    ? null
    : apiErrors.consumerCreate(`${orderKey} can not be updated`);
}

/**
 * An empty `on_failure` selects the default. It is not stored, because `readKeyOrder` rejects
 * it here and in the previous release, and the consumer would deliver without order.
 */
export function withoutEmptyOnFailure(config: ConsumerConfig): ConsumerConfig {
  const { [onFailureKey]: onFailure, ...metadata } = config.metadata ?? {};
  return onFailure === "" ? { ...config, metadata } : config;
}

/** Returns the settings, null if there are none, or the reason why they are invalid. */
function readKeyOrder(config: ConsumerConfig): KeyOrderConfig | string | null {
  const metadata = config.metadata ?? {};
  const names = Object.keys(metadata).filter((name) => name.startsWith(prefix));
  const unknown = names.find((name) => name !== orderKey && name !== onFailureKey);
  if (unknown !== undefined) {
    return `unknown metadata key ${JSON.stringify(unknown)}: the order settings are ${orderKey} and ${onFailureKey}`;
  }
  const { [orderKey]: key, [onFailureKey]: onFailure = "continue" } = metadata;
  if (key === undefined) {
    return names.length === 0 ? null : `${onFailureKey} requires ${orderKey}`;
  }
  const source = sourceIn(key);
  if (typeof source === "string") {
    return source;
  }
  if (!onFailureValues.some((value) => value === onFailure)) {
    return `${onFailureKey} must be ${onFailureValues.join(" or ")}`;
  }
  if (config.direct || config.sourcing) {
    return `${orderKey} can not be used for a mirror or source, which needs messages in stream order`;
  }
  if (config.ackPolicy !== "explicit") {
    return `${orderKey} requires ack policy explicit, because each message must be acknowledged before the next one of its key is delivered`;
  }
  return { source, blocksOnFailure: onFailure === "block" };
}

function sourceIn(key: string): KeySource | string {
  if (key === "subject") {
    return { kind: "subject" };
  }
  if (key.startsWith("header:")) {
    const name = key.slice("header:".length);
    return headerName.test(name)
      ? { kind: "header", name }
      : `${orderKey} must name a header without spaces or colons, as in header:Customer-Id`;
  }
  if (!key.startsWith("tokens:")) {
    return `${orderKey} must be subject, tokens:<positions> or header:<name>`;
  }
  const listed = key.slice("tokens:".length).split(",");
  const positions = listed.map((text) => (tokenNumber.test(text) ? Number(text) : 0));
  const isValid =
    positions.every((position) => position > 0 && position <= maxKeyToken) &&
    new Set(positions).size === positions.length;
  return isValid
    ? { kind: "tokens", positions: positions.sort((one, other) => one - other) }
    : `${orderKey} must list distinct token positions from 1 to ${maxKeyToken}, as in tokens:2,3`;
}
