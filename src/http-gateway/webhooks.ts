// Selects the headers of a webhook delivery that enter its message, and derives a message ID from
// them. Only listed names pass, because proxies add credentials under many names. It also
// recognizes the senders that follow the CloudEvents webhook specification.

import { isSenderName } from "../formats/http-origin.ts";
import type { WebRequest } from "../ports/http.ts";

export interface WebhookSettings {
  readonly webhookHeaders: readonly string[];
  readonly webhookIdHeaders: readonly string[];
  readonly webhookOrigins: readonly string[];
}

export function isListedSender(name: string, { webhookOrigins }: WebhookSettings): boolean {
  return (
    (webhookOrigins.includes("*") || webhookOrigins.includes(name.toLowerCase())) &&
    isSenderName(name)
  );
}

/** Names are stored as their senders document them, whatever case a proxy has given them. */
const idHeaders = ["X-GitHub-Delivery", "webhook-id", "svix-id", "ce-id"];
const knownNames: ReadonlyMap<string, string> = new Map(
  [
    ...idHeaders,
    "X-GitHub-Event",
    "X-GitHub-Hook-ID",
    "X-GitHub-Hook-Installation-Target-ID",
    "X-GitHub-Hook-Installation-Target-Type",
    "X-Hub-Signature",
    "X-Hub-Signature-256",
    "Stripe-Signature",
    "webhook-signature",
    "webhook-timestamp",
    "svix-signature",
    "svix-timestamp",
  ].map((name) => [name.toLowerCase(), name]),
);

/** The result is empty unless the request is a delivery. */
export function deliveryHeaders(
  headers: WebRequest["headers"],
  subject: string,
  { webhookHeaders, webhookIdHeaders }: WebhookSettings,
): Map<string, string> {
  const entries = new Map<string, string>();
  const copy = (name: string): void => {
    const value = headers.get(name.toLowerCase());
    if (value !== undefined) {
      entries.set(name, value);
    }
  };
  for (const name of headers.keys()) {
    if (knownNames.has(name) || name.startsWith("ce-")) {
      copy(knownNames.get(name) ?? name);
    }
  }
  webhookHeaders.forEach(copy);
  webhookIdHeaders.forEach(copy);
  if (entries.size === 0 && !/^application\/cloudevents/i.test(headers.get("content-type") ?? "")) {
    return entries;
  }
  copy("Content-Type");
  copy("Content-Encoding");
  const idName = [...webhookIdHeaders, ...idHeaders].find((name) => entries.get(name));
  if (idName !== undefined) {
    // One event may be delivered to several subjects. A CloudEvent's ID is unique per source.
    const source = idName.toLowerCase() === "ce-id" ? `${entries.get("ce-source") ?? ""} ` : "";
    entries.set("Nats-Msg-Id", `${subject} ${source}${entries.get(idName)}`);
  }
  return entries;
}
