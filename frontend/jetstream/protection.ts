// Explains which actions a protected stream refuses, so that a dialog need not fail to find out.

import {
  isProtected,
  protectedKey,
  type ReducibleFields,
  reductionsOf,
} from "../../src/formats/stream-protection.ts";
import { FieldError } from "../ui/field.tsx";
import type { Config } from "./config-fields.ts";

export function hasProtection(config: Config | null): boolean {
  return isProtected(config?.["metadata"] as Config | undefined);
}

/** `request` completes the sentence "It refuses …". Returns "" if the stream is not protected. */
export function refusalOf(config: Config | null, request: string): string {
  return hasProtection(config)
    ? `The stream is protected by ${protectedKey}, and refuses ${request}. To allow that, choose End protection on its page.`
    : "";
}

/** Returns "" unless the stream protects messages that this consumer has not finished. */
export function consumerRefusal(
  stream: Config | null,
  consumer: Config | undefined,
  unfinished: number,
  verb: "delete" | "narrow",
): string {
  const isDurable = Boolean(consumer?.["durable_name"]) && consumer?.["sourcing"] !== true;
  return isDurable && unfinished > 0 && stream?.["retention"] === "interest"
    ? refusalOf(stream, `to ${verb} a consumer that has unfinished messages`)
    : "";
}

function reducibleFields(config: Config): ReducibleFields {
  const numberOf = (key: string): number => Number(JSON.stringify(config[key] ?? 0));
  return {
    max_msgs: numberOf("max_msgs"),
    max_bytes: numberOf("max_bytes"),
    max_msgs_per_subject: numberOf("max_msgs_per_subject"),
    max_age: numberOf("max_age"),
    num_replicas: numberOf("num_replicas"),
    retention: String(config["retention"]),
  };
}

/** Throws if the stream would refuse the update. The form has the fields with the keys `shown`. */
export function checkProtection(current: Config, next: Config, shown: readonly string[]): void {
  if (!hasProtection(current)) {
    return;
  }
  const [reduction] = reductionsOf(reducibleFields(current), reducibleFields(next));
  if (reduction !== undefined) {
    const { field } = reduction;
    const text = refusalOf(current, `${field === "retention" ? "another" : "a lower"} ${field}`);
    throw shown.includes(field) ? new FieldError(field, text) : new Error(text);
  }
  if (!hasProtection(next)) {
    throw new Error(refusalOf(current, "to lose this key in an edit"));
  }
}

/** Returns the update that ends the protection and changes nothing else. */
export function withoutProtection(config: Config): Config {
  return { ...config, metadata: { ...(config["metadata"] as Config), [protectedKey]: "" } };
}
