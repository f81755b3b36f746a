// Reads and validates the `midge.order.*` and `midge.fair.*` keys of a consumer's metadata, which
// switch on ordering per key and fairness.

import { metadataSettings } from "../../../formats/metadata-settings.ts";
import { type ApiError, apiErrors } from "../../api-error.ts";
import type { ConsumerConfig } from "./consumer-config.ts";

const prefix = "midge.order.";
export const orderKey: string = metadataSettings.orderKey.key;
const { key: onFailureKey, values: onFailureValues } = metadataSettings.orderOnFailure;
const fairKey = metadataSettings.fairKey.key;
const maxInFlightKey = metadataSettings.fairMaxInFlight.key;

/** The highest subject token that a key may name. */
const maxKeyToken = 255;
const positiveNumber = /^[1-9]\d{0,8}$/;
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
  /** Whether the messages of a key are delivered one after another, also across failures. */
  readonly isStrict: boolean;
  /** Whether keys take turns. Otherwise the oldest message of any free key is next. */
  readonly isFair: boolean;
  /** The most messages that one key has in flight. */
  readonly maxInFlight: number;
}

/**
 * Returns null if the consumer is neither ordered nor fair. Invalid settings, which a server that
 * ignored these keys may have stored, count as absent.
 */
export function keyOrderOf(config: ConsumerConfig): KeyOrderConfig | null {
  const order = readKeyOrder(config);
  if (typeof order === "string") {
    return null;
  }
  const read = withFairness(config, order);
  return typeof read === "string" ? order : read;
}

/** Whether one `KeyOrder` can serve both settings, without reading the keys again. */
export function choosesAlike(one: KeyOrderConfig, other: KeyOrderConfig): boolean {
  return (
    one.isStrict === other.isStrict &&
    one.isFair === other.isFair &&
    isSameSource(one.source, other.source)
  );
}

function isSameSource(one: KeySource | null, other: KeySource | null): boolean {
  return JSON.stringify(one) === JSON.stringify(other);
}

/** Returns null if the settings are valid or absent. */
export function checkKeyOrder(config: ConsumerConfig): ApiError | null {
  const order = readKeyOrder(config);
  const read = typeof order === "string" ? order : withFairness(config, order);
  return typeof read === "string" ? apiErrors.consumerInvalidPolicy(read) : null;
}

/** Describes the effect of stored settings that are invalid, or returns null. */
export function keyOrderWarning(config: ConsumerConfig): string | null {
  const error = checkKeyOrder(config);
  const feature = typeof readKeyOrder(config) === "string" ? "ordering per key" : "fairness";
  return error && `delivers without ${feature}: ${error.description}`;
}

/**
 * Returns null unless the update adds, removes or changes the ordering key, any of which would
 * reorder the messages in flight.
 */
export function checkKeyOrderUpdate(old: ConsumerConfig, next: ConsumerConfig): ApiError | null {
  const sourceOf = (config: ConsumerConfig): KeySource | null => {
    const read = keyOrderOf(config);
    return read?.isStrict === true ? read.source : null;
  };
  return isSameSource(sourceOf(old), sourceOf(next))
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
  const source = sourceIn(orderKey, key);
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
  const blocksOnFailure = onFailure === "block";
  return { source, blocksOnFailure, isStrict: true, isFair: false, maxInFlight: 1 };
}

/** Adds the `midge.fair.*` settings to those of ordering, or returns why they are invalid. */
function withFairness(
  config: ConsumerConfig,
  order: KeyOrderConfig | null,
): KeyOrderConfig | string | null {
  const { [fairKey]: key = "", [maxInFlightKey]: max = "" } = config.metadata ?? {};
  if (key === "") {
    return max === "" ? order : `${maxInFlightKey} requires ${fairKey}`;
  }
  const source = sourceIn(fairKey, key);
  if (typeof source === "string") {
    return source;
  }
  if (order !== null) {
    return max === "" && isSameSource(source, order.source)
      ? { ...order, isFair: true }
      : `with ${orderKey}, ${fairKey} must name the same key, and ${maxInFlightKey} can not be set`;
  }
  if (max !== "" && !positiveNumber.test(max)) {
    return `${maxInFlightKey} must be a whole number from 1 to 999999999`;
  }
  if (config.direct || config.sourcing) {
    return `${fairKey} can not be used for a mirror or source, which needs messages in stream order`;
  }
  if (config.ackPolicy !== "explicit") {
    return `${fairKey} requires ack policy explicit, because messages are not delivered in stream order`;
  }
  const maxInFlight = max === "" ? Number.POSITIVE_INFINITY : Number(max);
  return { source, blocksOnFailure: false, isStrict: false, isFair: true, maxInFlight };
}

function sourceIn(setting: string, key: string): KeySource | string {
  if (key === "subject") {
    return { kind: "subject" };
  }
  if (key.startsWith("header:")) {
    const name = key.slice("header:".length);
    return headerName.test(name)
      ? { kind: "header", name }
      : `${setting} must name a header without spaces or colons, as in header:Customer-Id`;
  }
  if (!key.startsWith("tokens:")) {
    return `${setting} must be subject, tokens:<positions> or header:<name>`;
  }
  const listed = key.slice("tokens:".length).split(",");
  const positions = listed.map((text) => (tokenNumber.test(text) ? Number(text) : 0));
  const isValid =
    positions.every((position) => position > 0 && position <= maxKeyToken) &&
    new Set(positions).size === positions.length;
  return isValid
    ? { kind: "tokens", positions: positions.sort((one, other) => one - other) }
    : `${setting} must list distinct token positions from 1 to ${maxKeyToken}, as in tokens:2,3`;
}
