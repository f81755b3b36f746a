// Exchanges account JWTs between servers: single lookups on demand, and a full sync for a server
// that missed updates. It uses system account requests that nats-server also sends and serves. Its
// PACK request reaches only the nearest server, so servers also compare digests with all others.

import { backoffMillis } from "../base/backoff.ts";
import { equalBytes } from "../base/bytes.ts";
import { PendingTable } from "../base/pending-table.ts";
import { Timer } from "../base/timer.ts";
import type { PassingMessage } from "../broker/message.ts";
import type { Timers } from "../ports/timers.ts";
import type { ClaimsStore } from "./claims-requests.ts";
import type { SystemChannel } from "./replies.ts";

export interface ClaimsExchangeDeps {
  readonly channel: SystemChannel;
  readonly store: ClaimsStore;
  readonly timers: Timers;
  readonly serverId: string;
}

interface PendingLookup {
  /** Number of servers that received the request; infinite until it has been published. */
  asked: number;
  /** Servers that do not know the account. */
  notFoundCount: number;
  readonly finish: (token: string | null) => void;
}

/** Number of JWTs sent per turn in reply to a PACK request. */
const packBatchSize = 100;
/**
 * Delay before the first sync request, because a new link needs a moment to receive the other
 * server's interest.
 */
const firstRetryMillis = 100;
/** Retries stop once their delay reaches this value; the periodic sync takes over. */
const maxRetryMillis = 2000;
/** The maximum number of servers that are asked for all JWTs after one comparison of digests. */
const maxPackRequests = 16;
const digestSubject = "$SYS.REQ.CLAIMS.DIGEST";
/** Lower bound for the configured sync interval. */
const shortestIntervalMillis = 100;
const accountToken = 3;
/** The last tokens of the inboxes for PACK replies, digests of other servers and PACK requests. */
const allName = "ALL";
const digestName = "DIGEST";
const packName = "PACK";
/** How the reply subject of a Midge server's PACK request ends. A gateway may add a prefix. */
const serverReplyEnding = `.CLAIMS.${allName}`;
/**
 * Marks a line of a PACK reply that contains a delete request. Only Midge servers receive such
 * lines, because `nsc pull` fails on them and nats-server logs an error for each.
 */
const deletedPrefix = "-";
/** The third field of such a line for a hard delete. */
const hardField = "hard";
/** Likewise marks `account|JWT|delete request`, for an account restored after that hard delete. */
const restoredPrefix = "+";

export class ClaimsExchange implements Disposable {
  readonly #deps: ClaimsExchangeDeps;
  readonly #inbox: string;
  readonly #lookups = new PendingTable<string, PendingLookup>();
  readonly #resources: DisposableStack = new DisposableStack();
  #last = 0;
  /** The subscription that serves PACK requests (for all JWTs). */
  #responder: Disposable | null = null;
  readonly #soon = new Timer();
  /** The digests, in hexadecimal, whose JWTs have been requested in the current sync. */
  readonly #requested: Set<string> = new Set();

  constructor(deps: ClaimsExchangeDeps) {
    const { channel, store, timers } = deps;
    this.#deps = deps;
    this.#inbox = `$SYS._INBOX_.${deps.serverId}.CLAIMS.`;
    const onMessage = (message: PassingMessage): void => this.#onMessage(message);
    this.#resources.use(channel.subscribe(`${this.#inbox}*`, { deliver: onMessage }));
    if (store.knowsAll) {
      const answer = (message: PassingMessage): void => this.#answer(message);
      this.#resources.use(
        channel.subscribe("$SYS.REQ.ACCOUNT.*.CLAIMS.LOOKUP", { deliver: answer }),
      );
      const compare = (message: PassingMessage): void => this.#answerDigest(message);
      this.#resources.use(channel.subscribe(digestSubject, { deliver: compare }));
      this.#respond();
      const interval = Math.max(store.catchUpMillis, shortestIntervalMillis);
      const sync = (): void => {
        this.#requested.clear();
        this.#requestAll();
        this.#compareDigests();
      };
      this.#resources.use(timers.every(interval, sync));
    }
  }

  [Symbol.dispose](): void {
    this.#soon.stop();
    this.#responder?.[Symbol.dispose]();
    this.#resources.dispose();
    for (const { finish } of this.#lookups.takeAll()) {
      finish(null);
    }
  }

  /**
   * Fetches an account's JWT from another server. Resolves with null if no server has it or none
   * replies in time.
   */
  lookUp(account: string, timeoutMillis: number): Promise<string | null> {
    const { channel, timers } = this.#deps;
    this.#last += 1;
    const name = this.#last.toString(36);
    return new Promise((resolve) => {
      const finish = (token: string | null): void => {
        this.#lookups.take(name);
        resolve(token);
      };
      const lookup: PendingLookup = { asked: Number.POSITIVE_INFINITY, notFoundCount: 0, finish };
      this.#lookups.add(name, lookup, timers, timeoutMillis, () => resolve(null));
      const subject = `$SYS.REQ.ACCOUNT.${account}.CLAIMS.LOOKUP`;
      // The count includes this server, which also replies that it does not know the account.
      lookup.asked = channel.publish(subject, "", { reply: `${this.#inbox}${name}` });
      endIfUnknown(lookup);
    });
  }

  /**
   * Called when a link to another server is established, since either side may have JWTs that the
   * other lacks.
   */
  catchUpSoon(): void {
    if (this.#deps.store.knowsAll) {
      this.#requested.clear();
      this.#requestLater(0, false);
    }
  }

  /**
   * Digests are compared at every attempt, because the first receiver may not be the new server.
   */
  #requestLater(attempt: number, wasReceived: boolean): void {
    const millis = backoffMillis(firstRetryMillis, Number.POSITIVE_INFINITY, attempt);
    this.#soon.start(this.#deps.timers, millis, () => {
      const isReceived = wasReceived || this.#requestAll() > 0;
      this.#compareDigests();
      if (millis < maxRetryMillis) {
        this.#requestLater(attempt + 1, isReceived);
      }
    });
  }

  /** Sends this server's digest to all others. Those with a different one reply with theirs. */
  #compareDigests(): void {
    const { channel, store } = this.#deps;
    channel.publish(digestSubject, store.digest(), { reply: `${this.#inbox}${digestName}` });
  }

  /** The reply names a subject on which this server alone serves a PACK request. */
  #answerDigest({ reply, body }: PassingMessage): void {
    const { channel, store } = this.#deps;
    const digest = store.digest();
    if (reply !== "" && !equalBytes(body, digest)) {
      channel.publish(reply, digest, { reply: `${this.#inbox}${packName}` });
    }
  }

  /** Requests all JWTs from the first server that replies with each different digest. */
  #onDigest({ reply, body }: PassingMessage): void {
    const { channel, store } = this.#deps;
    const digest = store.digest();
    const name = body.length === digest.length && !equalBytes(body, digest) ? body.toHex() : "";
    const isWanted = name !== "" && reply !== "" && !this.#requested.has(name);
    if (isWanted && this.#requested.size < maxPackRequests) {
      this.#requested.add(name);
      channel.publish(reply, digest, { reply: `${this.#inbox}${allName}` });
    }
  }

  /** Requests all JWTs; one of the other servers replies. Returns the number of receivers. */
  #requestAll(): number {
    const { channel, store } = this.#deps;
    // Leave the queue group while publishing, or this server might be chosen to answer its own
    // request.
    this.#responder?.[Symbol.dispose]();
    const reply = `${this.#inbox}${allName}`;
    const asked = channel.publish("$SYS.REQ.CLAIMS.PACK", store.digest(), { reply });
    this.#respond();
    return asked;
  }

  #respond(): void {
    const deliver = (message: PassingMessage): void => this.#pack(message);
    const subject = "$SYS.REQ.CLAIMS.PACK";
    this.#responder = this.#deps.channel.subscribe(subject, { deliver }, "responder");
  }

  #onMessage(message: PassingMessage): void {
    const name = message.subject.slice(this.#inbox.length);
    if (name === allName) {
      this.#mergePack(message.bodyText().trim());
    } else if (name === digestName) {
      this.#onDigest(message);
    } else if (name === packName) {
      this.#pack(message);
    } else {
      this.#onLookupReply(name, message.bodyText().trim());
    }
  }

  #onLookupReply(name: string, text: string): void {
    const lookup = this.#lookups.get(name);
    if (text !== "") {
      lookup?.finish(text);
    } else if (lookup !== undefined) {
      lookup.notFoundCount += 1;
      endIfUnknown(lookup);
    }
  }

  /** Merges a PACK reply, which has one `account|JWT` per line. The final message is empty. */
  #mergePack(pack: string): void {
    for (const line of pack === "" ? [] : pack.split("\n")) {
      const [account = "", token = "", extra = ""] = line.split("|", 3);
      if (account.startsWith(deletedPrefix)) {
        const isHard = extra.trim() === hardField;
        this.#deps.store.mergeDeletion(account.slice(deletedPrefix.length), token.trim(), isHard);
      } else if (account.startsWith(restoredPrefix)) {
        this.#deps.store.mergeRestored(account.slice(restoredPrefix.length), token, extra.trim());
      } else {
        this.#deps.store.merge(account, token.trim());
      }
    }
  }

  #answer({ subject, reply }: PassingMessage): void {
    if (reply !== "") {
      const token = this.#deps.store.lookup(subject.split(".")[accountToken] ?? "");
      this.#deps.channel.publish(reply, token ?? "");
    }
  }

  /**
   * Replies with one message per account, then an empty one. A requester with the same digest gets
   * only the empty message.
   */
  #pack({ reply, body }: PassingMessage): void {
    const { channel, store, timers } = this.#deps;
    if (reply === "") {
      return;
    }
    const differs = !equalBytes(body, store.digest());
    const deleted = differs && reply.endsWith(serverReplyEnding) ? store.listDeleted() : [];
    const names = differs ? [...store.list(), ...deleted.map((name) => deletedPrefix + name)] : [];
    const sendFrom = (start: number): void => {
      for (const name of names.slice(start, start + packBatchSize)) {
        const line = packLineOf(store, name);
        if (line !== null) {
          channel.publish(reply, line);
        }
      }
      const next = start + packBatchSize;
      if (next >= names.length) {
        channel.publish(reply, "");
      } else if (!channel.mustWait(() => sendFrom(next))) {
        timers.scheduler.background.add("account JWTs", () => sendFrom(next));
      }
    };
    sendFrom(0);
  }
}

/** `name` is an account, with `deletedPrefix` for the line about its stored delete request. */
function packLineOf(store: ClaimsStore, name: string): string | null {
  if (!name.startsWith(deletedPrefix)) {
    const token = store.lookup(name);
    return token ? `${name}|${token}` : null;
  }
  const account = name.slice(deletedPrefix.length);
  const undone = store.undoneDeletionOf(account);
  if (undone) {
    return `${restoredPrefix}${account}|${store.lookup(account) ?? ""}|${undone}`;
  }
  const request = store.deletionOf(account);
  if (!request) {
    return null;
  }
  const soft = store.softDeletionOf(account);
  if (soft === request) {
    return `${name}|${request}`;
  }
  // An earlier soft delete still rules out the JWTs that were issued before it.
  const earlier = soft ? `${name}|${soft}\n` : "";
  return `${earlier}${name}|${request}|${hardField}`;
}

function endIfUnknown({ asked, notFoundCount, finish }: PendingLookup): void {
  if (notFoundCount >= asked) {
    finish(null);
  }
}
