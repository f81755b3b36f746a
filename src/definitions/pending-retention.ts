// Builds the configurations with which an interest stream is created in steps. Such a stream drops
// the messages that arrive before its consumers exist, so it begins with limits retention. A
// metadata key records that the last step is still due, in case the creation is interrupted.

import { extensionKeys } from "../formats/extension-keys.ts";
import type { JsonObject } from "../formats/json-fields.ts";
import type { Definition } from "./definition.ts";
import { ownMetadata } from "./field-kinds.ts";

export const pendingRetentionKey: string = extensionKeys.definitions.pendingRetention;

export function hasPendingRetention(config: JsonObject): boolean {
  return pendingRetentionKey in ownMetadata(config["metadata"]);
}

/** Returns the configuration that a stream has until its consumers exist. */
export function withPendingRetention(config: JsonObject): JsonObject {
  const metadata = { ...ownMetadata(config["metadata"]), [pendingRetentionKey]: "interest" };
  return { ...config, retention: "limits", metadata };
}

/** If the definition no longer asks for interest retention, the stream only loses the key. */
export function withFinalRetention({ given }: Definition, config: JsonObject): JsonObject {
  const { [pendingRetentionKey]: _pending, ...metadata } = ownMetadata(config["metadata"]);
  return {
    ...config,
    ...(given["retention"] === "interest" && { retention: "interest" }),
    metadata,
  };
}
