// Serves the simple system requests: user info, and the number of subscribers of a subject.

import { utf8Text } from "../base/bytes.ts";
import { utf8Bytes } from "../base/text.ts";
import { nanosOfMillis, nanosPerSecond } from "../base/time-units.ts";
import type { PassingMessage } from "../broker/message.ts";
import type { PermissionOptions } from "../config/options/user-options.ts";
import { omitEmpty } from "../formats/go-json.ts";
import { accountOfField } from "../protocol/account-field.ts";
import { headerValue } from "../protocol/headers.ts";
import { isSubset } from "../subjects/overlap.ts";
import { hasWildcard } from "../subjects/subject.ts";
import { OptionReader } from "./option-reader.ts";
import type { Request, SystemParts } from "./replies.ts";
import type { InterestStats, RequesterDetails } from "./server-stats.ts";
import type { SystemView } from "./system-view.ts";

const requestInfo = "Nats-Request-Info";
const base64 = /^[A-Za-z0-9+/]+={0,2}$/;
const accountToken = 3;
const badRequest = 400;
const noOrigin = 0;

export interface InfoRequestDeps extends Pick<SystemParts, "channel" | "replies" | "view"> {
  readonly systemAccount: string;
}

export class InfoRequests implements Disposable {
  readonly #deps: InfoRequestDeps;
  readonly #subscriptions: DisposableStack = new DisposableStack();

  constructor(deps: InfoRequestDeps) {
    this.#deps = deps;
    this.#onHere("$SYS.REQ.USER.*.INFO", (message) =>
      this.#replyWithUserInfo(
        message,
        accountOfField(message.subject.split(".")[accountToken] ?? ""),
      ),
    );
    this.#onHere("$SYS.REQ.USER.INFO", (message) =>
      this.#replyWithUserInfo(message, deps.systemAccount),
    );
    this.#onHere("$SYS.DEBUG.SUBSCRIBERS", (message) => this.#replyWithSubscribers(message));
    this.#on("$SYS.REQ.ACCOUNT.NSUBS", (message) => this.#replyWithCount(message));
  }

  [Symbol.dispose](): void {
    this.#subscriptions.dispose();
  }

  #on(subject: string, handle: (message: PassingMessage) => void): void {
    this.#subscriptions.use(this.#deps.channel.subscribe(subject, { deliver: handle }));
  }

  /**
   * Subscribes on this server only, because only the server that a client is connected to knows its
   * identity.
   */
  #onHere(subject: string, handle: (message: PassingMessage) => void): void {
    this.#subscriptions.use(this.#deps.channel.subscribeHere(subject, { deliver: handle }));
  }

  #replyWithUserInfo(message: PassingMessage, account: string): void {
    const { replies, view } = this.#deps;
    if (message.reply === "") {
      return;
    }
    const requester = view.requester(message.origin) ?? this.#importedFrom(message);
    if (!requester) {
      replies.send(message, { error: { code: badRequest } });
      return;
    }
    const data = {
      user: requester.user,
      account,
      account_name: omitEmpty(requester.accountName || account),
      user_name: omitEmpty(requester.userName),
      permissions: requester.permissions ? permissionsBody(requester.permissions) : undefined,
      expires: omitEmpty(requester.secondsLeft * nanosPerSecond),
    };
    replies.send(message, { data });
  }

  /**
   * The request info header is only trusted for a request that came through a service import, where
   * this server wrote it. A client that publishes directly could put anything in it.
   */
  #importedFrom(message: PassingMessage): RequesterDetails | undefined {
    return message.origin === noOrigin
      ? this.#deps.view.requesterOf(requestInfoOf(message).unsigned("id"))
      : undefined;
  }

  /** The body is a subject, optionally followed by a queue group. */
  #replyWithSubscribers(message: PassingMessage): void {
    if (message.reply === "") {
      return;
    }
    const options = requestInfoOf(message);
    const account = options.text("svc") || options.text("acc") || this.#deps.systemAccount;
    const [subject = "", queue = null] = utf8Text(message.body).trim().split(" ");
    this.#sendCount(message, account, subject, queue);
  }

  #replyWithCount(message: PassingMessage): void {
    const options = new OptionReader("accNumSubsReq", message.body);
    const account = options.text("acc");
    const traffic = this.#deps.view.accountTraffic(account);
    if (message.reply === "" || message.body.length === 0 || options.error !== null) {
      return;
    }
    if (traffic && traffic.connections > 0) {
      const queue = queueOf(options.text("queue"));
      if (queue !== undefined) {
        this.#sendCount(message, account, options.text("subject"), queue);
      }
    }
  }

  #sendCount(request: Request, account: string, subject: string, queue: string | null): void {
    const { view, replies } = this.#deps;
    const interest = hasWildcard(subject)
      ? withinPattern(view, account, subject)
      : view.matching(account, subject);
    const counted = interest.filter(
      (found) => found.connectionId !== 0 && (queue === null || found.queue === queue),
    );
    replies.sendBare(request, String(counted.length));
  }
}

function requestInfoOf(message: PassingMessage): OptionReader {
  const info = utf8Bytes(headerValue(message.headers, requestInfo) ?? "");
  return new OptionReader("ClientInfo", info);
}

/**
 * Servers send queue names in base64. Returns null for no queue and undefined for invalid base64.
 */
function queueOf(text: string): string | null | undefined {
  if (text === "") {
    return null;
  }
  return text.length % 4 === 0 && base64.test(text)
    ? utf8Text(Uint8Array.from(atob(text), (character) => character.charCodeAt(0)))
    : undefined;
}

function withinPattern(
  view: SystemView,
  account: string,
  pattern: string,
): readonly InterestStats[] {
  return Array.from(view.interestIn(account, Number.MAX_SAFE_INTEGER)).filter((found) =>
    isSubset(found.subject, pattern),
  );
}

function permissionsBody(permissions: PermissionOptions): object {
  const { publish, subscribe, responses } = permissions;
  return {
    publish: { allow: omitEmpty(publish.allow ?? []), deny: omitEmpty(publish.deny) },
    subscribe: { allow: omitEmpty(subscribe.allow ?? []), deny: omitEmpty(subscribe.deny) },
    responses: responses
      ? {
          max: responses.max,
          ttl: responses.millis < 0 ? responses.millis : nanosOfMillis(responses.millis),
        }
      : undefined,
  };
}
