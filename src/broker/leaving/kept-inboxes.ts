// Keeps the messages for the inboxes of a connection that this server is closing, and publishes
// them when the same inbox appears on another server. Requests and pull requests in flight then
// complete after the client has reconnected. A message that any other subscription matches is
// dropped instead, because that subscription has received the original.

import { assert } from "../../base/assert.ts";
import { maxOf } from "../../base/lists.ts";
import { OutgoingMessage } from "../../base/outgoing-message.ts";
import { PendingTable } from "../../base/pending-table.ts";
import { textAt, utf8Bytes } from "../../base/text.ts";
import type { Host } from "../../ports/host.ts";
import { reservedQueue, standbyGroup, standbySubject } from "../../subjects/reserved.ts";
import type { InterestChange } from "../../wasm/fabric.ts";
import { type AccountIndex, noSlot, type SubscriptionDetail } from "../../wasm/fabric-handles.ts";
import type { Broker } from "../broker.ts";
import type { OpenConnection } from "../connection/connection-registry.ts";
import type { PassingMessage } from "../message.ts";
import type { Session } from "../session/session.ts";

/**
 * The inboxes that a stopping server keeps at once. The messages for further ones are lost while
 * their clients reconnect.
 */
const maxKeptInboxes = 20_000;
/** The messages that a stopping server keeps for all inboxes together. Further ones are dropped. */
const maxKeptBytes = 64 * 1024 * 1024;
/** Only the first subscriptions of a closing connection are searched for inboxes. */
const maxSearchedSubscriptions = 10_000;
/**
 * Like `maxSearchedSubscriptions`, but for a leaf node, which is searched after the clients of the
 * stopping server have left.
 */
const maxSearchedLeafSubscriptions = 200_000;
/**
 * An inbox is given up after this long. Clients wait two seconds before they try a server again.
 */
const maxKeepMillis = 2500;
/** A new subscription is assumed to reach other clusters within this time and a round trip. */
const minSpreadMillis = 150;
/** What a kept message costs in addition to its bytes. */
const messageOverheadBytes = 512;

/**
 * The default prefix, its usual variants, the responses of a leaf node's service imports, or the
 * shared reply subscription that clients create under any prefix.
 */
const inboxSubject = /^_INBOX|^_R_\.|\.[0-9A-Za-z]{22}\.\*$/;
/** The requests for a leaf node's JetStream domain are kept like the messages for an inbox. */
const domainApi = /^\$JS\.[^.*]+\.API\./;

/**
 * Like `standbyGroup`, for the inboxes behind a leaf node link. A dot and the leaf cluster follow.
 * It gets no message from that cluster, which may have delivered it itself.
 */
export const standbyGroupOfLeaf = "_midge_standby_leaf";

/**
 * The phases of a closing connection.
 * - `finishing`: it is served as usual, except by queue groups.
 * - `blocking`, for nats.js only: the replies to its requests are kept, until there is one. Its
 *   consumers continue.
 * - `preparing`: its inboxes are kept, so that no reply makes the client send more. The other
 *   servers learn of that.
 * - `settling`: it processes what it has received.
 * - `reading`: it is half-closed.
 */
type Phase = "finishing" | "blocking" | "preparing" | "settling" | "reading";

interface Inbox {
  readonly account: AccountIndex;
  readonly subject: string;
  /**
   * Set for the direct gets of a leaf node's stream. The standby is then a member of this group.
   */
  readonly queue: string;
  readonly owner: Owner;
  readonly standby: Disposable;
  /** The inbox has appeared elsewhere. */
  isReleased?: boolean;
  readonly messages: OutgoingMessage[];
}

/** A closing connection, whose inboxes may be kept. */
export interface Owner {
  readonly opened: OpenConnection;
  readonly inboxes: Set<Inbox>;
  phase: Phase;
  /** Until then its inboxes delay a shutdown even without messages. */
  awaitedUntilMillis?: number;
  hasMissedMessage?: boolean;
  /**
   * The links that may still know its subscriptions, although it is about to reconnect. Their
   * messages are dropped.
   */
  outdatedLinks?: ReadonlySet<unknown>;
}

/**
 * The subscriptions that a message would reach, apart from standbys. The successor is the same
 * inbox on another server.
 */
type Receivers = "none" | "successor" | "others";

export class KeptInboxes implements Disposable {
  readonly #broker: Broker;
  readonly #host: Pick<Host, "clock" | "timers">;
  /** By account and subject. */
  readonly #inboxes: Map<string, Inbox> = new Map();
  readonly #owners = new PendingTable<Owner, Owner>();
  #keptBytes = 0;
  /** By then, other clusters know the new subscriptions of the released inboxes. */
  #spreadMillis = 0;
  readonly #farMillis: number;

  constructor(broker: Broker, host: Pick<Host, "clock" | "timers">) {
    const far = [...broker.connections.links].filter(({ session }) => session.kind !== "route");
    const spreads = far.map(({ connection }) => minSpreadMillis + connection.roundTripMillis);
    this.#broker = broker;
    this.#host = host;
    this.#farMillis = maxOf(spreads, 0);
  }

  /**
   * Whether a client is still expected to subscribe again on another server, or other clusters may
   * not know yet that it has.
   */
  get isAwaitingClient(): boolean {
    const now = this.#host.clock.monotonicMillis();
    const isAwaited = ({ isReleased, messages, owner }: Inbox): boolean =>
      !isReleased && (messages.length > 0 || now < (owner.awaitedUntilMillis ?? 0));
    return now < this.#spreadMillis || this.#inboxes.values().some(isAwaited);
  }

  /**
   * Replaces the connection's inbox subscriptions, or while `blocking` only those with a wildcard,
   * on which nats.js receives replies. `awaitMillis` is how long its client may need to reconnect
   * from now on.
   */
  takeFrom(owner: Owner, awaitMillis: number): void {
    const { fabric } = this.#broker;
    const { session, connection } = owner.opened;
    const { clock, timers } = this.#host;
    owner.awaitedUntilMillis = clock.monotonicMillis() + awaitMillis;
    this.#owners.add(owner, owner, timers, maxKeepMillis, () => this.#endAll(owner.inboxes));
    const isLeaf = session.kind === "leafnode";
    const max = isLeaf ? maxSearchedLeafSubscriptions : maxSearchedSubscriptions;
    for (const found of fabric.subscriptionsOf(connection.slot, { after: null, listed: 0, max })) {
      const { ref, account, subject, queue } = found;
      const isOfApi = isLeaf && session.movesStreams === true && domainApi.test(subject);
      const isKept =
        (queue === ""
          ? isOfApi || inboxSubject.test(subject)
          : isOfApi && queue === reservedQueue) &&
        (owner.phase !== "blocking" || subject.endsWith("*") || subject.endsWith(">")) &&
        this.#inboxes.size < maxKeptInboxes &&
        fabric
          .match(account, subject)
          .every((one) => one.ref === ref || isStandbyFor(subject, one));
      if (isKept) {
        this.#keep(owner, found);
        fabric.unsubscribe(ref);
      }
    }
  }

  #keep(owner: Owner, { account, subject, queue }: SubscriptionDetail): void {
    const key = keyOf(account, subject);
    this.#end(this.#inboxes.get(key));
    const client = this.#broker.internals.of(account);
    client.keep(this, () => {
      const watch = new DisposableStack();
      watch.use(client.watchInterest(this.#onInterest.bind(this)));
      watch.use(client.subscribe(standbySubject, { deliver: () => undefined }));
      watch.defer(() =>
        this.#endAll(this.#inboxes.values().filter((one) => one.account === account)),
      );
      return watch;
    });
    const { session } = owner.opened;
    const group =
      session.kind === "leafnode" ? `${standbyGroupOfLeaf}.${session.leafCluster}` : standbyGroup;
    const deliver = (message: PassingMessage): void => this.#catch(inbox, message);
    const standby = client.subscribe(subject, { deliver }, queue || group);
    const inbox: Inbox = { account, subject, queue, owner, standby, messages: [] };
    this.#inboxes.set(key, inbox);
    owner.inboxes.add(inbox);
    this.#broker.flushList.want();
  }

  /**
   * `pattern` is the inbox's subject in this account, which differs from its own in an account that
   * exports it.
   */
  #receiversOf(inbox: Inbox, matched: readonly SubscriptionDetail[], pattern: string): Receivers {
    const isSame = (one: SubscriptionDetail): boolean =>
      one.subject === pattern && one.queue === inbox.queue;
    const isOwn = (one: SubscriptionDetail): boolean =>
      inbox.queue !== "" && one.slot === noSlot && isSame(one);
    const receivers = matched.filter((one) => !isStandbyFor(pattern, one) && !isOwn(one));
    if (receivers.length === 0) {
      return "none";
    }
    const isSuccessor = (one: SubscriptionDetail): boolean =>
      isSame(one) &&
      isCoordinated(this.#broker.connections.at(one.slot)?.session) &&
      mayBeAt(inbox.owner, this.#broker.fabric.links.clusterOf(one.ref));
    return receivers.every(isSuccessor) ? "successor" : "others";
  }

  #catch(inbox: Inbox, message: PassingMessage): void {
    inbox.owner.hasMissedMessage = true;
    const matched = this.#broker.fabric.match(message.account, message.subjectAt(message.row));
    const pattern = matched.find(({ ref }) => ref === message.subscription)?.subject ?? "";
    const receivers = this.#receiversOf(inbox, matched, pattern);
    if (receivers === "others") {
      this.#end(inbox);
      return;
    }
    const copy = copyOf(message);
    const sender = this.#broker.connections.at(message.origin)?.session;
    const mayHaveArrived =
      inbox.owner.outdatedLinks?.has(sender) === true ||
      (receivers === "successor" && sender !== undefined && !isCoordinated(sender));
    if (
      !mayHaveArrived &&
      !this.#isIsolatedFrom(inbox, message) &&
      this.#keptBytes + sizeOf(copy) <= maxKeptBytes
    ) {
      this.#keptBytes += sizeOf(copy);
      inbox.messages.push(copy);
    }
    if (receivers === "successor") {
      this.#release(inbox);
    }
  }

  /** The kept copy no longer shows that it came from another leaf node. */
  #isIsolatedFrom({ owner }: Inbox, { rows, row, origin }: PassingMessage): boolean {
    const { session } = owner.opened;
    if (session.kind !== "leafnode" || session.leafCluster !== "") {
      return false;
    }
    const sender = this.#broker.connections.at(origin)?.session;
    return rows.isOfFarLeaf(row) || (sender?.kind === "leafnode" && sender.isMidgeHub !== true);
  }

  #onInterest({ account, subject, isIncomplete }: InterestChange): void {
    const changed = isIncomplete
      ? [...this.#inboxes.values()]
      : [this.#inboxes.get(keyOf(account, subject))];
    for (const inbox of changed.filter((one) => one !== undefined)) {
      this.#release(inbox);
    }
  }

  /**
   * Publishes the messages if there is a successor. The standby stays, for the servers that have
   * not learned of that yet.
   */
  #release(inbox: Inbox): void {
    const { fabric, internals } = this.#broker;
    const receiversOf = (subject: string): Receivers =>
      this.#receiversOf(inbox, fabric.match(inbox.account, subject), inbox.subject);
    const receivers = receiversOf(inbox.subject);
    if (receivers === "none") {
      return;
    }
    if (!inbox.isReleased) {
      inbox.isReleased = true;
      this.#spreadMillis = this.#host.clock.monotonicMillis() + this.#farMillis;
    }
    const messages = this.#takeMessages(inbox);
    if (inbox.queue !== "" || receivers === "others") {
      this.#end(inbox);
    }
    for (const message of messages) {
      if (receiversOf(textAt(message.toBytes, 0, message.toLength)) === "successor") {
        internals.of(inbox.account).deliver(message);
      }
    }
  }

  #takeMessages({ messages }: Inbox): readonly OutgoingMessage[] {
    this.#keptBytes -= messages.reduce((sum, message) => sum + sizeOf(message), 0);
    assert(this.#keptBytes >= 0, "a kept message was taken twice");
    return messages.splice(0);
  }

  #endAll(inboxes: Iterable<Inbox>): void {
    for (const inbox of inboxes) {
      this.#end(inbox);
    }
  }

  #end(inbox: Inbox | undefined): void {
    if (inbox?.owner.inboxes.delete(inbox) === true) {
      this.#takeMessages(inbox);
      inbox.standby[Symbol.dispose]();
      this.#inboxes.delete(keyOf(inbox.account, inbox.subject));
      this.#broker.flushList.want();
    }
  }

  [Symbol.dispose](): void {
    this.#owners.takeAll();
    this.#endAll(this.#inboxes.values());
  }
}

/** Whether the peer sends a message either to an inbox or to its standby, and never to both. */
export function isCoordinated(peer: Session | undefined): boolean {
  return peer?.kind === "route" || (peer?.kind === "leafnode" && peer.isMidgeHub === true);
}

function isStandbyFor(pattern: string, { subject, queue }: SubscriptionDetail): boolean {
  return subject === pattern && queue.startsWith(standbyGroup);
}

/**
 * Whether the peer of this connection can have reconnected in this leaf cluster, or with "" outside
 * any.
 */
function mayBeAt({ opened: { connection, session }, phase }: Owner, leafCluster: string): boolean {
  const isSameLeaf =
    session.kind === "leafnode" && ["", leafCluster].includes(session.leafCluster ?? "");
  return (phase === "reading" || connection.isClosed) && (leafCluster === "" || isSameLeaf);
}

function keyOf(account: AccountIndex, subject: string): string {
  return `${account} ${subject}`;
}

function sizeOf({ headerLength, bodyLength }: OutgoingMessage): number {
  return headerLength + bodyLength + messageOverheadBytes;
}

function copyOf(message: PassingMessage): OutgoingMessage {
  const { subject, reply, headers, body } = message.keep();
  const hasDisplaySubject = message.rows.displayLength(message.row) > 0;
  const shown = utf8Bytes(hasDisplaySubject ? message.displaySubject : "");
  return OutgoingMessage.of(utf8Bytes(subject), headers, body, shown, utf8Bytes(reply));
}
