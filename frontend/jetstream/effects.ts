// Describes what each action does to stored data, for its confirmation dialog. The effect depends
// on the stream's current configuration: its kind, its retention policy and its limits.

import { type Context, createContext } from "preact";
import type { ConsumerInfo, StreamConfig, StreamInfo } from "../api/responses.ts";
import { subjectCounts } from "../api/stream-subjects.ts";
import { untilFailure } from "../api/until-failure.ts";
import type { PublishAck } from "../session/session.ts";
import type { Effect } from "../ui/action.ts";
import { count, plural } from "../ui/format.tsx";
import { subjectProblem } from "../ui/subject-input.tsx";
import { durationText } from "./durations.ts";
import { consumerRefusal, refusalOf } from "./protection.ts";
import { kindOf } from "./stream-forms.tsx";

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

/**
 * Returns an effect that the dialog describes again whenever the stream's configuration changes.
 */
function following<T extends Settings>(
  config: T,
  describe: (config: T | StreamConfig, info?: StreamInfo) => Effect,
): Effect {
  return { ...describe(config), follow: (info) => describe(info.config, info) };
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
export function putEffect(shown: Settings, action: string): Effect {
  return following(shown, (config) => ({
    description: `${action} ${historyText(config)}`,
    canDestroy: historyOf(config) === 1,
  }));
}

export function deleteKeyEffect(shown: Settings, key: string): Effect {
  return following(shown, (config) => ({
    description: `Deletes the key ${key}. ${historyText(config)}`,
    isDestructive: true,
  }));
}

export function publishEffect(shown: StreamConfig): Effect {
  return following(shown, (config) => {
    const canDestroy = displacesMessages(config);
    const description = sentences(
      `The message is delivered to any subscribers, and stored in ${config.name} if its subject matches.`,
      config.retention === "interest" && "It is kept only if a consumer is interested in it.",
      canDestroy && "If it exceeds a limit of the stream, older messages are permanently deleted.",
    );
    return { description, canDestroy };
  });
}

export function republishEffect(shown: Settings, seq: number): Effect {
  return following(shown, (config) => {
    const canDestroy = displacesMessages(config);
    const description = sentences(
      `Publishes a copy of message ${seq}, without its message ID and other Nats- headers except Nats-TTL and Nats-Incr.`,
      canDestroy
        ? "If the copy exceeds a limit of this stream, older messages are permanently deleted, which may include the original."
        : "The original stays.",
    );
    return { description, canDestroy };
  });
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

/** `counted` is the number of messages that match the filter, or null if it is not known. */
function purgeFigures(shown: StreamInfo, { state }: StreamInfo, counted: number | null): string {
  if (state === undefined || shown.state === undefined) {
    return "";
  }
  const later = state.last_seq - shown.state.last_seq;
  const messages = Math.min(counted ?? state.messages, shown.state.messages);
  const isExact = messages === 0 || (later === 0 && counted !== null);
  return sentences(
    `That is ${isExact ? "" : "at most "}${plural(messages, "message")}.`,
    later > 0 && `It spares ${plural(later, "later message")}.`,
  );
}

export function purgeEffect(shown: StreamInfo): Effect {
  const { name } = shown.config;
  const { prefix } = kindOf(name);
  const description = sentences(
    `Permanently deletes the messages in ${name} up to sequence ${shown.state?.last_seq}, or only those on one subject.`,
    prefix === "KV_" && "The keys are deleted with their history, and watchers are not notified.",
    prefix === "OBJ_" && "The objects that they belong to can no longer be read.",
  );
  const effect = { description, isDestructive: true };
  const countsOf = untilFailure(subjectCounts);
  const follow = async (info: StreamInfo, values: FormData): Promise<Effect> => {
    const filter = String(values.get("filter")).trim();
    const isLiteral = filter !== "" && subjectProblem(filter, "literal") === "";
    // A wildcard is not counted, because the reply would list every subject that it matches.
    const found = isLiteral ? await countsOf(name, filter) : null;
    const matching = found && (found.counts[0]?.[1] ?? 0);
    const counted = filter === "" ? (info.state?.messages ?? null) : matching;
    const refusal = refusalOf(info.config, "every purge except that of one literal subject");
    const figures = purgeFigures(shown, info, counted);
    return { ...effect, figures, refusal: isLiteral ? "" : refusal };
  };
  return { ...effect, follow };
}

export function pauseEffect(shown: Settings, name: string): Effect {
  return following(shown, (config) => ({
    description: sentences(
      `Pauses delivery for the consumer ${name}.`,
      hasLimit(config, "max_age") || displacesMessages(config) || config?.["allow_msg_ttl"] === true
        ? "The stream's limits still apply, so messages may be deleted before they are delivered."
        : "Messages remain in the stream.",
    ),
  }));
}

export type Backlog = Pick<ConsumerInfo, "num_pending" | "num_ack_pending">;

/** The messages that a consumer has not received or not acknowledged. */
export function unfinishedOf(consumer: Backlog | undefined): number {
  return (consumer?.num_pending ?? 0) + (consumer?.num_ack_pending ?? 0);
}

/** Returns a sentence, with a leading space, for the result of an action. */
export function backlogChange(before: number, after: number): string {
  return ` It had ${plural(before, "unfinished message")}, and now has ${count(after)}.`;
}

/** `info` lists only the consumer of the page. */
function backlogText(info: StreamInfo | undefined): string {
  const [consumer] = info?.consumers ?? [];
  const bound = consumer?.counting ? "at most " : "";
  return consumer === undefined
    ? ""
    : `It has ${bound}${plural(unfinishedOf(consumer), "unfinished message")}.`;
}

export function resetEffect(shown: Settings, name: string): Effect {
  return following(shown, (config, info) => ({
    description: sentences(
      `The consumer ${name} delivers every stored message from this position on, even those that were acknowledged. It skips the earlier ones.`,
      config?.retention === "workqueue" &&
        "Skipped jobs stay in the queue. A reset to the ack floor also skips the jobs that were given up before the first unfinished one, for example at max_deliver. To deliver such a job again, reset to its sequence.",
      config?.retention === "interest" &&
        "The stream permanently deletes the skipped messages that no other consumer is waiting for.",
    ),
    figures: backlogText(info),
    isDestructive: true,
  }));
}

export function skipEffect(shown: Settings, seq: number): Effect {
  return following(shown, (config) => ({
    description: sentences(
      `Terminates message ${seq}, so that the later messages of its key are delivered.`,
      deletesConsumed(config) &&
        "The stream deletes it permanently, unless another consumer is waiting for it.",
    ),
    isDestructive: true,
  }));
}

export function deleteConsumerEffect(shown: Settings, name: string): Effect {
  return following(shown, (config, info) => {
    const isInterest = config?.retention === "interest";
    const [consumer] = info?.consumers ?? [];
    const unfinished = unfinishedOf(consumer);
    return {
      description: sentences(
        `Permanently deletes the consumer ${name} and its delivery state.`,
        isInterest && "The stream also deletes the messages that no other consumer is waiting for.",
      ),
      figures: backlogText(info),
      losses: isInterest && info ? { "unfinished message": unfinished } : {},
      refusal: consumerRefusal(config, consumer?.config, unfinished, "delete"),
      isDestructive: true,
    };
  });
}
