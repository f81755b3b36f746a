// Describes what each action does to stored data, for its confirmation dialog. The effect depends
// on the stream's current configuration: its kind, its retention policy and its limits.

import { type Context, createContext } from "preact";
import type { StreamConfig, StreamInfo } from "../api/responses.ts";
import type { PublishAck } from "../session/session.ts";
import type { Effect } from "../ui/action-dialog.tsx";
import { plural } from "../ui/format.tsx";
import { durationText } from "./durations.ts";
import { kindOf, ownName } from "./stream-forms.tsx";

/** The configuration of the stream that the current page belongs to. */
export const StreamSettings: Context<StreamConfig | null> = createContext<StreamConfig | null>(
  null,
);

type Settings = StreamConfig | null;

function limitOf(config: Settings, key: string): number {
  const limit = Number(config?.[key]);
  return limit > 0 ? limit : Number.POSITIVE_INFINITY;
}

function hasLimit(config: Settings, ...keys: readonly string[]): boolean {
  return keys.some((key) => Number.isFinite(limitOf(config, key)));
}

/** The number of revisions that a bucket keeps of each key, including a delete marker. */
export function historyOf(config: Settings): number {
  return limitOf(config, "max_msgs_per_subject");
}

/** Whether a limit of the whole stream makes a new message displace those of other subjects. */
function discardsOldest(config: Settings): boolean {
  return config?.["discard"] !== "new" && hasLimit(config, "max_msgs", "max_bytes");
}

function displacesMessages(config: Settings): boolean {
  const rejects = config?.["discard_new_per_subject"] === true;
  return discardsOldest(config) || (hasLimit(config, "max_msgs_per_subject") && !rejects);
}

/** Whether the stream deletes a message when its consumers are finished with it. */
function deletesConsumed(config: Settings): boolean {
  return config?.retention === "interest" || config?.retention === "workqueue";
}

export function storedText({ stream, seq, duplicate }: PublishAck): string {
  return duplicate
    ? `A duplicate of ${seq} in ${stream}; not stored.`
    : `Stored as ${seq} in ${stream}.`;
}

/** Joins the sentences that apply. */
function sentences(...parts: readonly (string | false)[]): string {
  return parts.filter(Boolean).join(" ");
}

/** Says what a new revision, which may be a delete marker, does to the key's earlier ones. */
function historyText(config: Settings): string {
  const history = historyOf(config);
  const age = config?.["max_age"];
  if (history === 1) {
    return "This bucket keeps no history, so the current value is permanently lost.";
  }
  return sentences(
    Number.isFinite(history)
      ? `The history keeps the last ${history} revisions of a key, including this change. Older ones are permanently deleted.`
      : "Previous values remain in the key's history.",
    Boolean(age) && `Revisions expire after ${durationText(age)}.`,
    discardsOldest(config) && "When the bucket is full, its oldest revisions are deleted.",
  );
}

/** `action` is the sentence that says which value is written. */
export function putEffect(config: Settings, action: string): Effect {
  return { description: `${action} ${historyText(config)}`, canDestroy: historyOf(config) === 1 };
}

export function deleteKeyEffect(config: Settings, key: string): Effect {
  return { description: `Deletes the key ${key}. ${historyText(config)}`, isDestructive: true };
}

export function publishEffect(config: StreamConfig): Effect {
  const canDestroy = displacesMessages(config);
  const description = sentences(
    `The message is delivered to any subscribers, and stored in ${config.name} if its subject matches.`,
    config.retention === "interest" && "It is kept only if a consumer is interested in it.",
    canDestroy && "If it exceeds a limit of the stream, older messages are permanently deleted.",
  );
  return { description, canDestroy };
}

export function republishEffect(config: Settings, seq: number): Effect {
  const canDestroy = displacesMessages(config);
  const description = sentences(
    `Publishes a copy of message ${seq}, without its message ID and other Nats- headers except Nats-TTL and Nats-Incr.`,
    canDestroy
      ? "If the copy exceeds a limit of this stream, older messages are permanently deleted, which may include the original."
      : "The original stays.",
  );
  return { description, canDestroy };
}

export function deleteMessageEffect(config: Settings, seq: number): Effect {
  const { prefix } = kindOf(config?.name ?? "");
  const description = sentences(
    `Permanently deletes message ${seq} from ${config?.name ?? "the stream"}.`,
    prefix === "KV_" && "If it is a key's latest revision, any earlier one becomes current again.",
    prefix === "OBJ_" && "The object that it belongs to can no longer be read.",
  );
  return { description, isDestructive: true };
}

export function purgeEffect({ config: { name }, state }: StreamInfo): Effect {
  const { prefix } = kindOf(name);
  const description = sentences(
    `Permanently deletes the ${plural(state?.messages ?? 0, "message")} in ${name} up to sequence ${state?.last_seq}, or only those on one subject.`,
    prefix === "KV_" && "The keys are deleted with their history, and watchers are not notified.",
    prefix === "OBJ_" && "The objects that they belong to can no longer be read.",
  );
  return { description, isDestructive: true };
}

export function deleteStreamEffect({ config: { name }, state }: StreamInfo): Effect {
  const { noun, prefix } = kindOf(name);
  const messages =
    state === undefined
      ? "all its data"
      : `its ${plural(state.messages, "message")} and ${plural(state.consumer_count, "consumer")}`;
  const contents = { KV_: "all its keys and their history", OBJ_: "all its objects" }[prefix];
  return {
    description: `Permanently deletes the ${noun} ${ownName(name)} with ${contents ?? messages}.`,
    isDestructive: true,
  };
}

export function pauseEffect(config: Settings, name: string): Effect {
  const description = sentences(
    `Pauses delivery for the consumer ${name}.`,
    hasLimit(config, "max_age") || displacesMessages(config) || config?.["allow_msg_ttl"] === true
      ? "The stream's limits still apply, so messages may be deleted before they are delivered."
      : "Messages remain in the stream.",
  );
  return { description };
}

export function resetEffect(config: Settings, name: string): Effect {
  const description = sentences(
    `The consumer ${name} delivers every stored message from this position on, even those that were acknowledged. It skips the earlier ones.`,
    config?.retention === "workqueue" &&
      "Skipped jobs stay in the queue. A reset to the ack floor also skips the jobs that were given up before the first unfinished one, for example at max_deliver. To deliver such a job again, reset to its sequence.",
    config?.retention === "interest" &&
      "The stream permanently deletes the skipped messages that no other consumer is waiting for.",
  );
  return { description, isDestructive: true };
}

export function skipEffect(config: Settings, seq: number): Effect {
  const description = sentences(
    `Terminates message ${seq}, so that the later messages of its key are delivered.`,
    deletesConsumed(config) &&
      "The stream deletes it permanently, unless another consumer is waiting for it.",
  );
  return { description, isDestructive: true };
}

export function deleteConsumerEffect(config: Settings, name: string): Effect {
  const description = sentences(
    `Permanently deletes the consumer ${name} and its delivery state.`,
    config?.retention === "interest" &&
      "The stream also deletes the messages that no other consumer is waiting for.",
  );
  return { description, isDestructive: true };
}
