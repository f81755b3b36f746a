// Keeps the messages for the inboxes of a connection that this server is closing, and publishes them when the same inbox appears on
// another server. Requests and pull requests in flight then complete after the client has reconnected.

import type { Account } from "../../accounts/account.ts";
import { OutgoingMessage } from "../../base/outgoing-message.ts";
import type { Clock } from "../../ports/clock.ts";
import { reservedQueue } from "../../subjects/reserved.ts";
import {
  type AccountIndex,
  type InterestChange,
  interestSource,
  noSlot,
  type SlotIndex,
} from "../../wasm/fabric.ts";
import type { AccountListener, Broker } from "../broker.ts";
import type { OpenConnection } from "../connection/connection-registry.ts";
import type { PassingMessage } from "../message.ts";

/** The inboxes that a stopping server keeps at once. The messages for further ones are lost while their clients reconnect. */
const maxKeptInboxes = 20_000;
/** The messages that a stopping server keeps for all inboxes together. Further ones are dropped. */
const maxKeptBytes = 64 * 1024 * 1024;
/** Only the first subscriptions of a closing connection are searched for inboxes. */
const maxSearchedSubscriptions = 10_000;
/** The same for a leaf node, which is searched once, after the clients of the stopping server have left. */
const maxSearchedLeafSubscriptions = 200_000;
/** An inbox is given up after this long. Clients wait two seconds before they try a server again. */
const maxKeepMillis = 2500;
/** A new subscription is assumed to reach other clusters within this time and a round trip. */
const minSpreadMillis = 150;
/** What a kept message costs in addition to its bytes. */
const messageOverheadBytes = 512;

/** The default prefix, its usual variants, the responses of a leaf node's service imports, or the shared reply subscription that clients create under any prefix. */
const inboxSubject = /^_INBOX|^_R_\.|\.[0-9A-Za-z]{22}\.\*$/;
/** The requests for a leaf node's JetStream domain are kept like the messages for an inbox. */
const domainApi = /^\$JS\.[^.*]+\.API\./;

/**
 * A stopping server subscribes in this queue group to the inboxes of its former clients. A member behind a link gets a message only
 * while there is no plain subscription with the same subject.
 */
export const standbyGroup = "_midge_standby";
/** The same for the inboxes behind a leaf node link. A dot and the leaf cluster follow. It gets no message from that cluster, which may have delivered it itself. */
export const standbyGroupOfLeaf = "_midge_standby_leaf";

interface Inbox {
  readonly account: AccountIndex;
  readonly subject: string;
  /** Set for the direct gets of a leaf node's stream. The catcher is then a member of this group until the release. */
  readonly queue: string;
  /** The connection that had it. */
  readonly owner: OpenConnection;
  /** Receives the messages. It is not advertised. */
  readonly catcher: Disposable;
  /** Makes the other servers send them, until they know the new subscription. */
  readonly standby: Disposable | null;
  /** The inbox has appeared elsewhere. */
  isReleased: boolean;
  /** When it was taken, and later when its connection was half-closed. */
  sinceMillis: number;
  /** For this long the inbox delays a shutdown even without messages. */
  readonly awaitMillis: number;
  messages: OutgoingMessage[];
}

type Interest = Pick<Inbox, "account" | "subject" | "queue">;

export class KeptInboxes implements AccountListener, Disposable {
  readonly #broker: Broker;
  readonly #clock: Clock;
  /** By account and subject, oldest first. */
  readonly #inboxes: Map<string, Inbox> = new Map();
  readonly #watches: Map<AccountIndex, Disposable> = new Map();
  readonly #byOwner: WeakMap<OpenConnection, Inbox[]> = new WeakMap();
  #keptBytes = 0;
  /** By then, other clusters know the new subscriptions of the released inboxes. */
  #spreadMillis = 0;
  readonly #farMillis: number;

  constructor(broker: Broker, clock: Clock) {
    this.#broker = broker;
    this.#clock = clock;
    this.#farMillis = [...broker.connections.links]
      .filter(({ session }) => session.kind !== "route")
      .reduce(
        (max, { connection }) => Math.max(max, minSpreadMillis + connection.roundTripMillis),
        0,
      );
    broker.accountListeners.add(this);
  }

  get isEmpty(): boolean {
    return this.#inboxes.size === 0;
  }

  /** Whether a client is still expected to subscribe again on another server, or other clusters may not know yet that it has. */
  get isAwaitingClient(): boolean {
    const now = this.#clock.monotonicMillis();
    return (
      now < this.#spreadMillis ||
      this.#inboxes
        .values()
        .some(
          (one) =>
            !one.isReleased && (one.messages.length > 0 || now < one.sinceMillis + one.awaitMillis),
        )
    );
  }

  hasMessagesFor(owner: OpenConnection): boolean {
    return this.#byOwner.get(owner)?.some(({ messages }) => messages.length > 0) === true;
  }

  /**
   * Replaces the connection's inbox subscriptions, or only those with a wildcard, on which nats.js receives replies. `awaitMillis` is
   * how long its client may need to reconnect.
   */
  takeFrom(owner: OpenConnection, awaitMillis: number, isForReplies: boolean): void {
    const { fabric } = this.#broker;
    const max =
      owner.session.kind === "leafnode" ? maxSearchedLeafSubscriptions : maxSearchedSubscriptions;
    const page = { after: null, listed: 0, max };
    for (const found of fabric.subscriptionsOf(owner.connection.slot, page)) {
      const { ref, subject, queue } = found;
      const isOfApi =
        owner.session.kind === "leafnode" &&
        owner.session.movesStreams === true &&
        domainApi.test(subject);
      const isKept =
        (queue === ""
          ? isOfApi || inboxSubject.test(subject)
          : isOfApi && queue === reservedQueue) &&
        (!isForReplies || subject.endsWith("*") || subject.endsWith(">")) &&
        this.#inboxes.size < maxKeptInboxes &&
        this.#subscribersOf(found).length === 1;
      if (isKept) {
        this.#keep(owner, found, awaitMillis);
        fabric.unsubscribe(ref);
      }
    }
  }

  /** The connection is half-closed, so the time for its client to reconnect begins. */
  restartTimes(owner: OpenConnection): void {
    for (const inbox of this.#byOwner.get(owner) ?? []) {
      const key = keyOf(inbox.account, inbox.subject);
      if (this.#inboxes.get(key) === inbox) {
        inbox.sinceMillis = this.#clock.monotonicMillis();
        this.#inboxes.delete(key);
        this.#inboxes.set(key, inbox);
      }
    }
  }

  #keep(owner: OpenConnection, { account, subject, queue }: Interest, awaitMillis: number): void {
    const key = keyOf(account, subject);
    this.#end(this.#inboxes.get(key));
    const client = this.#broker.internals.of(account);
    if (!this.#watches.has(account)) {
      this.#watches.set(
        account,
        client.watchInterest((change) => this.#onInterest(change)),
      );
    }
    const catching = { deliver: (message: PassingMessage): void => this.#catch(inbox, message) };
    const group =
      owner.session.kind === "leafnode"
        ? `${standbyGroupOfLeaf}.${owner.session.leafCluster}`
        : standbyGroup;
    const sinceMillis = this.#clock.monotonicMillis();
    const inbox: Inbox = {
      account,
      subject,
      queue,
      owner,
      catcher: client.subscribe(
        subject,
        catching,
        queue,
        queue === "" ? interestSource.unshared : interestSource.local,
      ),
      standby: queue === "" ? client.subscribe(subject, { deliver: () => undefined }, group) : null,
      isReleased: false,
      sinceMillis,
      awaitMillis,
      messages: [],
    };
    this.#inboxes.set(key, inbox);
    const owned = this.#byOwner.get(owner) ?? [];
    owned.push(inbox);
    this.#byOwner.set(owner, owned);
    this.#broker.flushList.want();
  }

  /** The connections with a subscription to exactly this subject and queue group. */
  #subscribersOf({ account, subject, queue }: Interest): readonly SlotIndex[] {
    return this.#broker.fabric
      .match(account, subject)
      .filter((one) => one.subject === subject && one.queue === queue && one.slot !== noSlot)
      .map(({ slot }) => slot);
  }

  #catch(inbox: Inbox, message: PassingMessage): void {
    if (
      this.#isIsolatedFrom(inbox, message) ||
      (inbox.queue === "" && this.#hasReachedOwner(inbox, message.origin))
    ) {
      return;
    }
    const copy = copyOf(message);
    if (inbox.isReleased) {
      this.#broker.internals.of(inbox.account).deliver(copy);
    } else if (this.#keptBytes + sizeOf(copy) <= maxKeptBytes) {
      this.#keptBytes += sizeOf(copy);
      inbox.messages.push(copy);
    }
  }

  /** The kept copy no longer shows that it came from another leaf node. */
  #isIsolatedFrom({ owner: { session } }: Inbox, { rows, row, origin }: PassingMessage): boolean {
    if (session.kind !== "leafnode" || session.leafCluster !== "") {
      return false;
    }
    const sender = this.#broker.connections.at(origin)?.session;
    return rows.isOfFarLeaf(row) || (sender?.kind === "leafnode" && sender.isMidgeHub !== true);
  }

  /**
   * Another server of the cluster, or a Midge hub, sends a message here only if it knows no subscriber. Any other message has been delivered to the
   * subscribers that this server knows, or that are behind the link that it came from.
   */
  #hasReachedOwner(inbox: Inbox, origin: SlotIndex): boolean {
    const {
      owner: { session: owner },
      isReleased,
    } = inbox;
    const session = this.#broker.connections.at(origin)?.session;
    const kind = session?.kind;
    if (kind === "route" || (session?.kind === "leafnode" && session.isMidgeHub === true)) {
      return false;
    }
    return (
      isReleased ||
      (session?.kind === "leafnode" &&
        owner.kind === "leafnode" &&
        session.leafCluster === owner.leafCluster) ||
      this.#subscribersOf(inbox).some((slot) => slot !== origin)
    );
  }

  #onInterest({ account, subject, isIncomplete }: InterestChange): void {
    const changed = isIncomplete
      ? [...this.#inboxes.values()]
      : [this.#inboxes.get(keyOf(account, subject))];
    for (const inbox of changed) {
      if (inbox?.isReleased === false && this.#subscribersOf(inbox).length > 0) {
        this.#release(inbox);
      }
    }
  }

  /** The subscriptions stay, for the messages of servers that have not learned of the new subscription yet. */
  #release(inbox: Inbox): void {
    this.#spreadMillis = this.#clock.monotonicMillis() + this.#farMillis;
    const client = this.#broker.internals.of(inbox.account);
    const messages = this.#stopKeeping(inbox);
    if (inbox.queue !== "") {
      this.#end(inbox);
    }
    for (const message of messages) {
      client.deliver(message);
      this.#broker.router.route();
    }
  }

  #stopKeeping(inbox: Inbox): readonly OutgoingMessage[] {
    const { messages } = inbox;
    inbox.isReleased = true;
    inbox.messages = [];
    this.#keptBytes -= messages.reduce((sum, message) => sum + sizeOf(message), 0);
    this.#broker.flushList.want();
    return messages;
  }

  /** Call this regularly. */
  expire(nowMillis: number): void {
    for (const inbox of this.#inboxes.values()) {
      if (nowMillis - inbox.sinceMillis < maxKeepMillis) {
        return;
      }
      this.#end(inbox);
    }
  }

  #end(inbox: Inbox | undefined): void {
    if (inbox !== undefined) {
      this.#stopKeeping(inbox);
      inbox.standby?.[Symbol.dispose]();
      inbox.catcher[Symbol.dispose]();
      this.#inboxes.delete(keyOf(inbox.account, inbox.subject));
    }
  }

  onAccountOpened(): void {
    // An account has inboxes here only after one of its connections has left.
  }

  onAccountClosing({ index }: Pick<Account, "index">): void {
    for (const inbox of this.#inboxes.values()) {
      if (inbox.account === index) {
        this.#end(inbox);
      }
    }
    this.#watches.get(index)?.[Symbol.dispose]();
    this.#watches.delete(index);
  }

  [Symbol.dispose](): void {
    for (const inbox of this.#inboxes.values()) {
      this.#end(inbox);
    }
    for (const watch of this.#watches.values()) {
      watch[Symbol.dispose]();
    }
    this.#watches.clear();
    this.#broker.accountListeners.delete(this);
  }
}

function keyOf(account: AccountIndex, subject: string): string {
  return `${account} ${subject}`;
}

function sizeOf({ headerLength, bodyLength }: OutgoingMessage): number {
  return headerLength + bodyLength + messageOverheadBytes;
}

function copyOf(message: PassingMessage): OutgoingMessage {
  const copy = new OutgoingMessage();
  const hasDisplaySubject = message.rows.displayLength(message.row) > 0;
  copy.toBytes = bytesOfText(message.subject);
  copy.toLength = copy.toBytes.length;
  copy.subjectBytes = bytesOfText(hasDisplaySubject ? message.displaySubject : "");
  copy.subjectLength = copy.subjectBytes.length;
  copy.replyBytes = bytesOfText(message.reply);
  copy.replyLength = copy.replyBytes.length;
  copy.headerBytes = message.headers.slice();
  copy.headerLength = message.headerLength;
  copy.bodyBytes = message.body.slice();
  copy.bodyLength = message.bodyLength;
  return copy;
}

function bytesOfText(byteText: string): Uint8Array {
  return Uint8Array.from(byteText, (letter) => letter.charCodeAt(0));
}
