// Delays an API reply until the subjects that it names can be reached from the client's server. In
// a cluster, replies travel in the system account and interest in the client's account, over
// different connections. A reply can therefore overtake the subscription of a new stream, consumer
// or restore, and the client's next request would get "no responders".

import { Fields, parseJsonObject } from "../../formats/json-fields.ts";
import { reservedQueue } from "../../subjects/reserved.ts";
import type { AccountClient, SubjectChange } from "../client/account-client.ts";
import { nextSubject } from "../consumer/receive/next-handler.ts";
import type { ApiContext } from "./api-context.ts";

/**
 * The reply is sent anyway after this long, for example if link permissions keep the interest out.
 */
const maxReplyDelayMillis = 500;
/** Further replies are sent at once. */
const maxDelayedReplies = 10_000;

interface NamedSubject {
  readonly subject: string;
  /** "" for a plain subscription. */
  readonly queue: string;
}

function plain(subject: string): NamedSubject {
  return { subject, queue: "" };
}

function ofStream(reply: Fields): readonly NamedSubject[] {
  const config = new Fields(reply.object("config") ?? {});
  const direct = {
    subject: `$JS.API.DIRECT.GET.${config.string("name", "")}.>`,
    queue: reservedQueue,
  };
  const subjects = config.boolean("sealed", false) ? [] : config.strings("subjects").map(plain);
  return config.boolean("allow_direct", false) ? [...subjects, direct] : subjects;
}

/** By the type of the reply: the subscriptions that the client relies on after a successful one. */
const subjectsByType: Readonly<Record<string, (reply: Fields) => readonly NamedSubject[]>> = {
  stream_create: ofStream,
  stream_update: ofStream,
  stream_restore: (reply) => [plain(reply.string("deliver_subject", ""))],
  consumer_create: (reply) => [
    plain(nextSubject(reply.string("stream_name", ""), reply.string("name", ""))),
  ],
};

function namedSubjects(type: string, json: string): readonly NamedSubject[] {
  const subjectsOf = subjectsByType[type];
  const parsed = subjectsOf === undefined ? null : parseJsonObject(json);
  return parsed?.ok && parsed.value["error"] === undefined
    ? (subjectsOf?.(new Fields(parsed.value)) ?? [])
    : [];
}

type DelayedRepliesDeps = Pick<ApiContext, "timers" | "flushLinksTo">;

export interface ReplyToDelay {
  /** The `type` of the API route. */
  readonly type: string;
  readonly json: string;
  readonly account: AccountClient;
  /** The server that the client is connected to, or "" if it is this one. */
  readonly clientServer: string;
}

/** Whether the reply names a subject whose interest has not reached this server yet. */
export function lacksInterest({ type, json, account }: ReplyToDelay): boolean {
  return namedSubjects(type, json).some(
    ({ subject, queue }) => !account.hasListener(subject, queue),
  );
}

export class DelayedReplies {
  readonly #deps: DelayedRepliesDeps;
  #count = 0;

  constructor(deps: DelayedRepliesDeps) {
    this.#deps = deps;
  }

  /** Calls `send` exactly once. */
  delay({ type, json, account, clientServer }: ReplyToDelay, send: () => void): void {
    const { timers, flushLinksTo } = this.#deps;
    const named = namedSubjects(type, json);
    const isThere = ({ subject, queue }: NamedSubject): boolean =>
      account.hasListener(subject, queue);
    let awaited = named.filter((one) => !isThere(one));
    const isReady = named.length === 0 || (awaited.length === 0 && clientServer === "");
    if (isReady || this.#count >= maxDelayedReplies) {
      send();
      return;
    }
    const resources = new DisposableStack();
    const release = (): void => {
      if (!resources.disposed) {
        resources.dispose();
        this.#count -= 1;
        send();
      }
    };
    // Interest is written to links at the end of a turn, so the rest happens in the next one.
    const passOn = (): void => {
      const proceed = (): void =>
        clientServer === "" || flushLinksTo === undefined
          ? release()
          : flushLinksTo(clientServer, release);
      resources.use(timers.after(0, proceed));
    };
    this.#count += 1;
    resources.use(timers.after(maxReplyDelayMillis, release));
    if (awaited.length === 0) {
      passOn();
      return;
    }
    const onChange = ({ subject, isIncomplete }: SubjectChange): void => {
      if (awaited.some((one) => isIncomplete || one.subject === subject)) {
        awaited = awaited.filter((one) => !isThere(one));
        if (awaited.length === 0 && !resources.disposed) {
          passOn();
        }
      }
    };
    resources.use(account.watchInterest(onChange));
  }
}
