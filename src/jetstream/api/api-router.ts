// Hears the requests of all accounts, and has the queues in front of those who serve them, so that a flood of requests neither
// starves messages nor grows without end. It knows nothing of what requests do.

import { parseJsonObject } from "../../base/decode.ts";
import { goJson } from "../../base/go-json.ts";
import { goTime } from "../../base/go-time.ts";
import type { TurnWork } from "../../base/turn-work.ts";
import { type ClientInfo, requestInfoHeader } from "../../broker/imports/request-info.ts";
import { PassingMessage } from "../../broker/message.ts";
import type { Subscriber } from "../../broker/subscriber.ts";
import { headerValue } from "../../protocol/headers.ts";
import { apiErrors } from "../api-error.ts";
import { ApiCall } from "./api-call.ts";
import type { ApiAccount, ApiContext, ApiDuty, ApiMessage, AskedRequest } from "./api-context.ts";
import { foreignRequest, type Route, routes, unknownRequest } from "./api-routes.ts";
import { consumerInfo } from "./consumers.ts";
import { type Serve, SlowRequests } from "./slow-requests.ts";
import { WaitingRequests } from "./waiting-requests.ts";

/**
 * What the API listens to, behind "API.": as near to everything as patterns come that leave out pulls and direct reads.
 * Consumers and streams listen to those themselves, and where none does, clients are told that nobody responds. No two
 * may match the same subject: it would be served twice.
 */
const consumerSubjects: readonly string[] = [
  "CONSUMER.*.*",
  "CONSUMER.*.*.*",
  ...["CREATE", "DURABLE", "INFO", "DELETE", "LEADER", "PEER"].map(
    (verb) => `CONSUMER.${verb}.*.*.>`,
  ),
];
const ownSubjects: readonly string[] = [
  "*",
  "*.*",
  "STREAM.*.>",
  "META.*.>",
  "ACCOUNT.*.>",
  ...consumerSubjects,
];
/** Under the name of the domain only what is known by its first token is taken. */
const domainSubjects: readonly string[] = [
  "INFO",
  "STREAM.>",
  "META.>",
  "SERVER.>",
  "ACCOUNT.>",
  "CONSUMER.*",
  ...consumerSubjects,
];
/** What a server without JetStream has the others of its cluster asked, by way of the system account. */
export const relayedRequests: readonly string[] = ownSubjects.map(
  (subject) => `$JS.API.${subject}`,
);
/** The system account has no streams, and no consumers. */
const systemSubjects: readonly string[] = [">"];
const apiPrefix = "$JS.API.";
/** No connection. */
const fromInside = 0;
/** Of a requester that is no client of this server. */
const insideKind = "JetStream";
const domainQueue = "_midge_domain_";
/** Written once for all accounts. */
const ownPatterns: readonly string[] = ownSubjects.map((subject) => apiPrefix + subject);
const systemPatterns: readonly string[] = systemSubjects.map((subject) => apiPrefix + subject);

const limitAdvisorySubject = "$JS.EVENT.ADVISORY.API.LIMIT_REACHED";
const limitAdvisoryType = "io.nats.jetstream.advisory.v1.api_limit_reached";

interface Waiting {
  readonly isInfo: boolean;
  readonly serve: Serve;
  readonly call: ApiCall;
}

export class ApiRouter {
  readonly #context: ApiContext;
  readonly #routes: Map<string, readonly Route[]> = new Map();
  readonly #open: Map<ApiAccount, readonly Disposable[]> = new Map();
  #waiting: Waiting[] = [];
  #waitingInfos: Waiting[] = [];
  /** Requests beyond a turn's budget wait for the next, behind everybody's messages. */
  readonly #work: TurnWork;
  readonly #slow: SlowRequests;
  readonly #leaderless: WaitingRequests;
  /** Requests of accounts that are not here yet. */
  #kept = 0;

  constructor(context: ApiContext) {
    this.#context = context;
    this.#slow = new SlowRequests(context.clock, context.log);
    this.#leaderless = new WaitingRequests(context.timers);
    this.#work = context.work;
    for (const route of routes) {
      const [first = ""] = route.pattern.split(".");
      this.#routes.set(first, [...(this.#routes.get(first) ?? []), route]);
    }
  }

  /** Listens to an account's requests, under the name of the domain too. */
  open(account: ApiAccount): void {
    this.close(account);
    const { domain } = this.#context;
    const { isSystem } = account;
    // Other servers ask in the system account, with the name of who asks.
    const { accountClient } = account;
    const isAlone = (this.#context.cluster ?? null) === null;
    const subscriptions = isSystem
      ? this.#listen(account, 2, systemPatterns)
      : (isAlone ? ownPatterns : []).map((pattern) =>
          accountClient.subscribeHere(pattern, this.#subscriberFor(account, 2)),
        );
    if (domain !== "") {
      const ofDomain = `$JS.${domain}.API.`;
      const subjects = isSystem ? systemSubjects : domainSubjects;
      const patterns = subjects.map((subject) => ofDomain + subject);
      subscriptions.push(...this.#listen(account, 3, patterns));
      if (!isSystem) {
        subscriptions.push(forwardPulls(account, `${ofDomain}CONSUMER.MSG.NEXT.`));
      }
    }
    this.#open.set(account, subscriptions);
  }

  /** `skipped` tokens stand before what is asked for. */
  #listen(account: ApiAccount, skipped: number, patterns: readonly string[]): Disposable[] {
    const subscriber = this.#subscriberFor(account, skipped);
    return patterns.map((pattern) => account.accountClient.subscribe(pattern, subscriber));
  }

  #subscriberFor(account: ApiAccount, skipped: number): Subscriber {
    return { deliver: (message) => this.#take(account, message, skipped) };
  }

  /** What was taken already is still served. */
  close(account: ApiAccount): void {
    for (const subscription of this.#open.get(account) ?? []) {
      subscription[Symbol.dispose]();
    }
    this.#open.delete(account);
  }

  /** Accounts may come when somebody is in need of them: then the request is looked at again, once. */
  #keep(account: ApiAccount, message: PassingMessage, skipped: number, asker: string): boolean {
    const { fetchAccount, requestQueueLimit } = this.#context;
    const fetched = this.#kept < requestQueueLimit ? fetchAccount?.(asker) : null;
    if (fetched === null || fetched === undefined) {
      return false;
    }
    const kept = message.keep();
    const { headers, body } = kept;
    this.#kept++;
    void fetched.then(() => {
      this.#kept--;
      const later = { ...kept, headerLength: headers.length, bodyLength: body.length };
      this.#take(account, later, skipped);
    });
    return true;
  }

  #take(account: ApiAccount, message: ApiMessage, skipped: number): void {
    if (account.isSystem && this.#context.watch.isShown(message.reply)) {
      return;
    }
    const tokens = message.subject.split(".").slice(skipped);
    const asker = account.isSystem ? relayedFor(message) : null;
    const { cluster = null } = this.#context;
    if (asker !== null && asker.server === this.#context.serverName && cluster === null) {
      // Who is here is heard in his own account.
      return;
    }
    // What came through a service import is for the account that offers it.
    const name = asker?.svc ?? asker?.acc ?? "";
    const asking = asker === null ? null : this.#context.account(name);
    const isLater = asker !== null && asking === null && message instanceof PassingMessage;
    if (isLater && this.#keep(account, message, skipped, name)) {
      return;
    }
    const route = this.#routeOf(asking ?? account, tokens);
    if (asking !== null && route === unknownRequest) {
      // Consumers and streams hear pulls and reads themselves.
      return;
    }
    const relay = asking && { client: asker, answers: account.accountClient };
    const owner = asking ?? account;
    const request = this.#requestOf(route, owner, tokens, asker?.server ?? this.#serverOf(message));
    const duty = this.#dutyOf(request);
    if (duty !== "silent") {
      const call = new ApiCall(this.#context, owner, route, tokens, message, relay);
      this.#act(duty, route, call, request);
    }
  }

  #act(duty: ApiDuty, route: Route, call: ApiCall, request: AskedRequest): void {
    if (duty === "silent") {
      call.drop();
    } else if (duty === "wait") {
      this.#wait(route, call, request);
    } else if (duty === "unavailable") {
      call.refuse(apiErrors.clusterNotAvail);
    } else if (duty === "offline") {
      const isOfConsumer = route.serve === consumerInfo;
      call.refuseLater(isOfConsumer ? apiErrors.consumerOffline : apiErrors.streamOffline);
    } else {
      if (duty === "listen") {
        call.beQuiet();
      }
      this.#serve(route, call);
    }
  }

  #serve({ serve, isInfo = false }: Route, call: ApiCall): void {
    const watched = this.#slow.watch(call, serve);
    if (!this.#work.isSpent && !this.#isBehind) {
      watched(call);
    } else {
      this.#enqueue({ isInfo, serve: watched, call });
    }
  }

  #wait(route: Route, call: ApiCall, request: AskedRequest): void {
    const { clock, cluster } = this.#context;
    const since = clock.monotonicMillis();
    // It came before this server had met any other: whoever leads next has never heard it.
    const isUnheard = call.isOfOwnClient && cluster?.isHeard === false;
    const isHeld = this.#leaderless.add(() => {
      const duty = this.#dutyOf({ ...request, waitedMillis: clock.monotonicMillis() - since });
      if (duty !== "wait" && duty !== "unavailable" && isUnheard && cluster.isHeard) {
        call.askAgain();
      } else if (duty !== "wait") {
        this.#act(duty, route, call, request);
      }
      return duty !== "wait";
    });
    if (!isHeld) {
      call.drop();
    }
  }

  #dutyOf(request: AskedRequest): ApiDuty {
    const { cluster = null } = this.#context;
    return cluster === null || request.scope === "each" ? "answer" : cluster.dutyOf(request);
  }

  #requestOf(
    { pattern, scope = "stream" }: Route,
    { name: account }: ApiAccount,
    tokens: readonly string[],
    server: string,
  ): AskedRequest {
    const stream = tokens[pattern.split(".").findIndex((token) => /[*>]/.test(token))] ?? "";
    return { scope, account, stream, server };
  }

  /** Where a user of the system account asks; "" is elsewhere. */
  #serverOf(message: ApiMessage): string {
    const { cluster = null, requester, serverName } = this.#context;
    const isElsewhere =
      cluster === null ||
      (message.origin !== fromInside && requester(message, "")?.kind === insideKind);
    return isElsewhere ? "" : serverName;
  }

  #routeOf(account: ApiAccount, tokens: readonly string[]): Route {
    const found = this.#routes.get(tokens[0] ?? "")?.find(({ pattern }) => fits(pattern, tokens));
    if (account.isSystem) {
      return found?.isSystem === undefined ? foreignRequest : found;
    }
    return found === undefined || found.isSystem === true ? unknownRequest : found;
  }

  /** What waits, as far as the turn has time. Gives whether more does. */
  #goOn(): boolean {
    do {
      const next = this.#waiting.shift() ?? this.#waitingInfos.shift();
      next?.serve(next.call);
    } while (this.#isBehind && !this.#work.isSpent);
    return this.#isBehind;
  }

  get waiting(): { readonly requests: number; readonly infos: number } {
    return { requests: this.#waiting.length, infos: this.#waitingInfos.length };
  }

  get #isBehind(): boolean {
    return this.#waiting.length + this.#waitingInfos.length > 0;
  }

  #enqueue(waiting: Waiting): void {
    const { requestQueueLimit, infoQueueLimit } = this.#context;
    const { isInfo } = waiting;
    const queue = isInfo ? this.#waitingInfos : this.#waiting;
    if (!this.#isBehind) {
      this.#work.add(() => this.#goOn());
    }
    queue.push(waiting);
    if (queue.length < (isInfo ? infoQueueLimit : requestQueueLimit)) {
      return;
    }
    if (isInfo) {
      this.#waitingInfos = [];
    } else {
      this.#waiting = [];
    }
    for (const { call } of queue) {
      call.drop();
    }
    this.#tellDropped(queue.length, isInfo);
  }

  #tellDropped(dropped: number, isInfo: boolean): void {
    const { log, systemClient, clock, serverName, domain } = this.#context;
    const name = isInfo ? "JetStream API info queue" : "JetStream API queue";
    log.warn(`${name} limit reached, dropping ${dropped} requests`);
    if (systemClient.hasInterest(limitAdvisorySubject)) {
      const advisory = {
        type: limitAdvisoryType,
        id: this.#context.newId(),
        timestamp: goTime(clock.wallNanos()),
        server: serverName,
        domain: domain === "" ? undefined : domain,
        dropped,
      };
      systemClient.publish(limitAdvisorySubject, goJson(advisory));
    }
  }
}

/**
 * Pulls under the name of the domain go on to where consumers hear them, in the name of who sent them. One subscription
 * for all: consumers, which may be many, have none of their own for it.
 */
function forwardPulls(account: ApiAccount, prefix: string): Disposable {
  const { accountClient } = account;
  const deliver = (message: PassingMessage): void => {
    const { subject, reply, origin } = message;
    const headers = message.headers.slice();
    const to = `$JS.API.CONSUMER.MSG.NEXT.${subject.slice(prefix.length)}`;
    accountClient.publish(to, message.body.slice(), { reply, headers, origin });
  };
  // Each server of a cluster has this subscription, and one is to send it on.
  return accountClient.subscribe(`${prefix}>`, { deliver }, domainQueue);
}

/** Who asks at another server, if it was there. */
function relayedFor(message: ApiMessage): ClientInfo | null {
  const info = message.headerLength === 0 ? null : headerValue(message.headers, requestInfoHeader);
  const parsed = info === null ? null : parseJsonObject(info);
  return parsed?.ok && typeof parsed.value["acc"] === "string"
    ? (parsed.value as unknown as ClientInfo)
    : null;
}

function fits(pattern: string, tokens: readonly string[]): boolean {
  const wanted = pattern.split(".");
  const hasTail = wanted.at(-1) === ">";
  const isLongEnough = hasTail ? tokens.length >= wanted.length : tokens.length === wanted.length;
  return (
    isLongEnough &&
    wanted.every((token, at) => token === "*" || token === ">" || token === tokens[at])
  );
}
