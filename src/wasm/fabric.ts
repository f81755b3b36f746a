// Defines the interface of the fabric, the server's hot path: slots (connections), accounts,
// interest, permissions, outboxes (per-connection output buffers) and handoff rows (messages passed
// to TypeScript). WasmFabric implements it over assembly/, and the plain TypeScript twin in
// test/reference must produce the same bytes. The fabric has no access to sockets, JSON,
// configuration or a clock.

import type { Answers } from "../base/answers.ts";
import type { DeliveryBatch, SequenceRanges } from "../base/delivery-batch.ts";
import type { Gradual } from "../base/gradual.ts";
import type { HoldRole, LoggedMessage, Tally } from "../base/holds.ts";
import type { OutgoingMessage } from "../base/outgoing-message.ts";
import { ServerError } from "../base/server-error.ts";
import type { ReplyTo, StoredParts } from "../base/stored-reply.ts";
import type {
  AccountIndex,
  PermissionsRef,
  SlotIndex,
  SubscriptionDetail,
  SubscriptionRef,
} from "./fabric-handles.ts";
import type { LinkKind, Links } from "./fabric-links.ts";
import type { PendingOp } from "./fabric-ops.ts";
import type { FieldGuard } from "./field-guard.ts";

/**
 * Why `ingest` or `resume` returned. Handoff rows may be pending after any outcome and must always
 * be routed first.
 */
export const outcome = {
  /** All input was consumed. An incomplete operation is buffered in the slot. */
  done: 0,
  /**
   * Pending rows must be routed before parsing continues (a PING follows, or the row table is
   * nearly full). Then resume.
   */
  rows: 1,
  /** An operation needs a decision: read `op`, handle it, then resume. */
  op: 2,
  /** Enough bytes are pending in outboxes: flush, then resume. */
  flush: 3,
  /**
   * A receiver (`stalledBy`) is full but making progress: call `saveInput`, pause reading, and
   * resume when it has drained.
   */
  stalled: 4,
  /** The first publish since `beginMetering` is next: call `takeInput`. */
  beforePublish: 5,
} as const;
export type Outcome = (typeof outcome)[keyof typeof outcome];

/**
 * Messages for internal subscribers, in order. Ranges refer to `bytes` and are valid until
 * `clearRows` or the next `ingest`.
 */
export interface HandoffRows {
  readonly count: number;
  readonly bytes: Uint8Array;
  /** The receiver number passed to `subscribeInternal`. */
  receiver(row: number): number;
  subscription(row: number): SubscriptionRef;
  /** The publishing slot, or 0 for a message from inside the server. */
  origin(row: number): SlotIndex;
  /** Whether the message came over a route from a leaf node of another server. */
  isOfFarLeaf(row: number): boolean;
  account(row: number): AccountIndex;
  subjectStart(row: number): number;
  subjectLength(row: number): number;
  replyStart(row: number): number;
  replyLength(row: number): number;
  /** The header block; a headerLength of 0 means none. The body immediately follows it. */
  headerStart(row: number): number;
  headerLength(row: number): number;
  bodyStart(row: number): number;
  bodyLength(row: number): number;
  /** The subject that clients see instead of the matched one; a length of 0 means none. */
  displayStart(row: number): number;
  displayLength(row: number): number;
  /**
   * Counts the rows, from this one and up to `max`, that a stream can store as one run. They belong
   * to the same subscription, have at most `longest` bytes of headers and body, and have a plain
   * reply subject (not a fast batch reply, which ends in ".$FI"). All or none of them have headers,
   * and all or none have a message id. A header block has no status, and its lines end in CRLF.
   * Except for one "Nats-Msg-Id: " followed by the id, no line begins with "Nats", "KV-O", "Nmqt"
   * or "Midg", which streams may interpret. No subject has a wildcard token.
   */
  plainRows(row: number, longest: number, max: number): number;
  /** Whether a row that `plainRows` has counted has the subject of the row before it in the run. */
  repeatsSubject(row: number): boolean;
  /**
   * The message id within the header block of a row that `plainRows` has counted. A length of 0
   * means none.
   */
  idOffset(row: number): number;
  idLength(row: number): number;
  /**
   * Counts the rows, from this one and up to `max`, that are key-value gets from one connection on
   * one subscription. Such a row has a reply subject, but no headers or body. Its subject continues
   * after `prefixLength` bytes, without a wildcard token.
   */
  plainGets(row: number, prefixLength: number, max: number): number;
  /**
   * Parses the consecutive rows, from this one and up to `maxBatchMessages`, that are plain
   * acknowledgements on this row's subscription: without a reply subject, with an empty body or
   * "+ACK", and for a stream sequence from 1 up to `below`. The subject's numeric tokens start
   * after `prefixLength` bytes; the first three must have at most 15 digits and end in a dot.
   * Returns the number of such rows, which may be 0, and leaves their stream sequences in
   * `acknowledged`.
   */
  readAcks(row: number, prefixLength: number, below: number): number;
  /** Valid until the next `readAcks` or `Fabric.deliverBatch`. */
  readonly acknowledged: SequenceRanges;
}

export interface SlotOptions {
  readonly account: AccountIndex;
  readonly permissions: PermissionsRef;
  /** While false, every operation other than CONNECT becomes opKind.early. */
  readonly connected: boolean;
  readonly verbose: boolean;
  readonly pedantic: boolean;
  readonly echo: boolean;
  /** The client understands HMSG and may HPUB. */
  readonly headers: boolean;
  /** The client wants a 503 status when a request has no responders (requires headers). */
  readonly noResponders: boolean;
  /**
   * Every SUB becomes opKind.subscribe (needed for subscribe permissions, stream imports, JWT
   * limits and so on).
   */
  readonly decidesSubscriptions: boolean;
  /** The first PING becomes opKind.firstPing. */
  readonly reportsFirstPing: boolean;
  /** May publish to $SYS.> (only in the system account); else such a publish is publishDenied. */
  readonly isSystem: boolean;
  /**
   * A link to a hub whose mappings or imports may lead into a bucket. A restricted user's publish
   * is inspected if the link has subscription interest in its reply subject.
   */
  readonly isBucketHub?: boolean;
  readonly maxPayload: number;
  /** 0 is no limit. */
  readonly maxSubscriptions: number;
  readonly maxControlLine: number;
}

export interface PermissionsSpec {
  /** Null allows everything that is not denied. */
  readonly publishAllow: readonly string[] | null;
  readonly publishDeny: readonly string[];
  /** Subjects that are not delivered to subscriptions created with `filtersDenied`. */
  readonly subscribeDeny: readonly string[];
  /**
   * Subscriptions with `filtersDenied` receive only these subjects. Null or absent allows
   * everything that is not denied.
   */
  readonly subscribeAllow?: readonly string[] | null;
  /**
   * allow_responses: how many times, and for how long, the client may publish to a reply subject
   * that it received.
   */
  readonly responses: { readonly max: number; readonly millis: number } | null;
  /**
   * A client's publishes to these subjects become opKind.traced. Without `inboxes`, that applies
   * only to subjects under `$JS.`. So does a publish whose reply subject or headers could write to
   * a bucket. A link's messages are selected only if this list has entries.
   */
  readonly inspected?: readonly string[];
  /**
   * Is set for a confined user, whose publish also becomes opKind.traced if it has a reply subject
   * that these patterns do not match, if it is part of a fast batch, or if its header block
   * contains `Nats-`.
   */
  readonly inboxes?: readonly string[] | null;
  /**
   * Is set for a user with grants. Subscriptions with `filtersDenied` get no message whose reply
   * subject contains `=-`, and whose display subject these patterns do not match.
   */
  readonly readable?: readonly string[] | null;
}

export interface SubscribeOptions {
  readonly slot: SlotIndex;
  readonly account: AccountIndex;
  readonly subject: string;
  readonly queue: string;
  readonly sid: string;
  /** Messages on subjects that match the slot's subscribeDeny are not delivered. */
  readonly filtersDenied: boolean;
  /** Further patterns not to deliver: the deny rules that name this subscription's queue group. */
  readonly alsoDenied?: readonly string[];
  /**
   * If set, messages become handoff rows with this receiver number instead of MSG frames, and only
   * their bodies are counted. A slot has one such number. The rows of a shadow name its primary.
   */
  readonly receiver?: number;
}

/**
 * Selects a page of at most `max` of a slot's own subscriptions, excluding shadows, for incremental
 * listing.
 */
export interface SubscriptionPage {
  /**
   * The last subscription of the previous page, which may since have been removed; null for the
   * first page.
   */
  readonly after: SubscriptionDetail | null;
  /** Number of subscriptions listed so far, including `after`. */
  readonly listed: number;
  readonly max: number;
}

/** One or more consecutive subscriptions of a slot in one account. */
export interface SubjectRun {
  readonly account: AccountIndex;
  /** Their subjects, with a space between them. No subject contains a space (`FieldGuard`). */
  readonly subjects: string;
  readonly count: number;
  /** How many of them are in a queue group. */
  readonly queueCount: number;
}

/** The subjects of a page of subscriptions. */
export interface SubjectPage {
  readonly runs: readonly SubjectRun[];
  /** The `after` of the next page; null if this one is not full. */
  readonly last: SubscriptionDetail | null;
}

export interface SlotCounters extends AccountCounters {
  readonly pendingBytes: number;
}

export interface TrafficCounters {
  readonly inMessages: number;
  readonly inBytes: number;
  readonly outMessages: number;
  readonly outBytes: number;
}

export interface AccountCounters extends TrafficCounters {
  readonly subscriptions: number;
}

/** The origin of a subscription, which determines the links it is advertised on. */
export const interestSource = {
  /**
   * Clients, internal subscribers and their shadows in other accounts. Advertised on every link.
   */
  local: 0,
  /** Interest received from other servers, by the kind of link (`linkKind`). */
  route: 1,
  gateway: 2,
  leaf: 3,
  hub: 4,
  /**
   * A service import, in the importing account. It is advertised on leaf node links only, and
   * receives nothing from routes and gateways: the server where a message enters the cluster has
   * applied the import already.
   */
  serviceImport: 5,
  /** Internal subscriptions for this server only. Never advertised. */
  unshared: 6,
  /** Other internal subscriptions that are advertised on leaf node links only. */
  leafOnly: 7,
} as const;
export type InterestSource = (typeof interestSource)[keyof typeof interestSource];
/** The `interestSource` values allowed for internal subscriptions. */
export type InternalSource = 0 | 1 | 5 | 6 | 7;

/**
 * The current state of interest that changed. Changes to one subject within a turn are merged, and
 * may cancel out.
 */
export interface InterestChange {
  readonly account: AccountIndex;
  /** As subscribed to, wildcards included. */
  readonly subject: string;
  /** "" is none. */
  readonly queue: string;
  readonly source: InterestSource;
  /**
   * The number of members of the queue group. Without a group, 1 if there is any subscription,
   * otherwise 0.
   */
  readonly weight: number;
  /**
   * Changes were lost, possibly in other accounts. The other fields are then meaningless, and all
   * interest must be rescanned.
   */
  readonly isIncomplete: boolean;
}

/** Statistics of the interest graph across all accounts, as reported by /subsz. */
export interface InterestStatistics {
  readonly subscriptions: number;
  readonly cachedSubjects: number;
  readonly inserts: number;
  readonly removes: number;
  readonly matches: number;
  readonly cacheHits: number;
  readonly maxFanout: number;
  readonly averageFanout: number;
}

export interface MemoryStatistics {
  /** WASM memory in use as the operating system sees it: the arena's high-water mark. */
  readonly arenaBytes: number;
  /** Bytes now in outbox blocks. */
  readonly outboxBytes: number;
  /** Bytes in large messages that outboxes refer to instead of copying them. */
  readonly sharedBytes: number;
}

export interface PublishOptions {
  readonly account: AccountIndex;
  /**
   * The slot on whose behalf the message is published (its echo and 503 settings apply), or noSlot.
   * A route counts as noSlot.
   */
  readonly origin: SlotIndex;
  readonly subject: string;
  /** "" is none. */
  readonly reply: string;
  /** A whole header block (NATS/1.0 ... blank line), or empty. */
  readonly headers: Uint8Array;
  readonly body: Uint8Array;
  /** Appended to the body. */
  readonly bodyParts?: readonly Uint8Array[] | undefined;
}

export interface Fabric {
  // --- accounts
  openAccount(): AccountIndex;
  /**
   * The account must have no subscriptions and no slots. Its pending replies (`openAnswers`) are
   * dropped.
   */
  closeAccount(account: AccountIndex): void;
  /**
   * Publishes of clients to subjects matching these patterns become opKind.mapped. Replaces the
   * set.
   */
  setMappedSubjects(account: AccountIndex, patterns: readonly string[]): void;
  /**
   * Publishes become opKind.traced on `confined` if the permissions have `inboxes`, and on
   * `restricted` with other permissions.
   */
  setInspectedSubjects(
    account: AccountIndex,
    restricted: readonly string[],
    confined: readonly string[],
  ): void;
  /** Whether HPUBs with `traceparent` among their headers become opKind.traced, too. */
  setTracesParents(account: AccountIndex, isOn: boolean): void;
  /**
   * Whether HPUBs with `Nmqtt-Retain` among their headers become opKind.traced, too, in every
   * account.
   */
  setReportsRetained(isOn: boolean): void;
  /**
   * From now on, the account's subjects under `$MQTT.` match only the subscriptions, of any kind,
   * whose first token is `$MQTT`.
   */
  hideMqttSubjects(account: AccountIndex): void;
  accountCounters(account: AccountIndex): AccountCounters;
  /** The part of an account's traffic that links of one kind carried. */
  linkCounters(account: AccountIndex, kind: LinkKind): TrafficCounters;

  // --- slots
  /** Opens a slot that is not yet connected. Throws FabricFull if there are too many. */
  openSlot(options: SlotOptions): SlotIndex;
  /** Replaces a slot's options; its subscriptions stay. */
  setSlotOptions(slot: SlotIndex, options: SlotOptions): void;
  /**
   * Stops all delivery to the slot. Returns false if it has too many subscriptions to remove in one
   * call; call again, and use the slot for nothing else, until it returns true.
   */
  closeSlot(slot: SlotIndex): boolean;
  /**
   * Stops all delivery to the slot unless all of it is diverted. Its subscriptions stay advertised.
   * Only `closeSlot` may follow.
   */
  silenceSlot(slot: SlotIndex): void;
  slotCounters(slot: SlotIndex): SlotCounters;
  /** The sums of the counters of these slots. */
  trafficOf(slots: readonly SlotIndex[]): TrafficCounters;
  totals(): AccountCounters;
  /**
   * The queue members of an avoided slot get a message only if no other member takes it. Plain
   * subscriptions are not affected.
   */
  setAvoided(slot: SlotIndex, isAvoided: boolean): void;
  /** While set, the next PONG becomes opKind.pong. */
  awaitPong(slot: SlotIndex, isAwaited: boolean): void;
  /**
   * Makes a client slot stop once with outcome.beforePublish, and count its consumer deliveries.
   */
  beginMetering(slot: SlotIndex): void;
  /**
   * The number of messages with a reply subject under `$JS.` that a metered slot has received since
   * the previous call.
   */
  takeConsumerDeliveries(slot: SlotIndex): number;

  // --- permissions
  /** Opens a set; the caller shares it among slots and closes it when none uses it. */
  openPermissions(spec: PermissionsSpec): PermissionsRef;
  closePermissions(permissions: PermissionsRef): void;

  // --- bytes in
  /**
   * Processes a chunk read from a socket. Never call it while the slot has saved input or has not
   * been resumed to outcome.done.
   */
  ingest(slot: SlotIndex, chunk: Uint8Array, nowMillis: number): Outcome;
  /** Continues parsing after an op, flush, rows or stalled outcome. */
  resume(slot: SlotIndex): Outcome;
  /**
   * Saves the unparsed input in the slot, so that other slots can use the shared input window.
   * `resume` continues later.
   */
  saveInput(slot: SlotIndex): void;
  /** The pending operation after outcome.op. */
  readonly op: PendingOp;
  /**
   * After outcome.beforePublish: returns a copy of the unparsed input, from that publish on. The
   * slot is then done.
   */
  takeInput(slot: SlotIndex): Uint8Array;
  /** The full receiver after outcome.stalled. */
  readonly stalledBy: SlotIndex;
  /**
   * Returns the first receiver that an internal publish or forward found too full since the last
   * call, or noSlot. The source of those messages should wait for it to drain.
   */
  takeStall(): SlotIndex;
  /**
   * The fullest link above maxPending that another link's message was forwarded to since the
   * previous call, or noSlot.
   */
  takeFullLink(): SlotIndex;
  /** While this is on, each slot that receives a message is listed once for `takeReceiver`. */
  recordReceivers(isOn: boolean): void;
  /** Removes one slot from that list and returns it, or noSlot if the list is empty. */
  takeReceiver(): SlotIndex;
  /**
   * Delivers the pending opKind.mapped publish under this subject. Returns the number of receivers,
   * -1 if the permissions deny the subject, or -2 if the reply subject may not be used.
   */
  publishMapped(slot: SlotIndex, subject: string): number;
  /**
   * Continues the pending opKind.traced publish under this subject and, if given, these headers: it
   * is counted, authorised and acknowledged with +OK. If `delivers` is true, it is then delivered
   * or gets a 503. Returns the same values as `publishMapped`, or 0 if `delivers` is false. `body`
   * replaces the body, and requires `headers`.
   */
  publishTraced(
    slot: SlotIndex,
    subject: string,
    delivers: boolean,
    headers?: Uint8Array,
    body?: Uint8Array,
  ): number;

  // --- interest
  /**
   * Returns 0 if out of memory. If the slot already has the sid, returns the existing subscription.
   */
  subscribe(options: SubscribeOptions): SubscriptionRef;
  /**
   * Matching messages become handoff rows with this receiver number (below 2^31). `source`
   * determines the links on which the subscription is advertised, and defaults to local.
   */
  subscribeInternal(
    account: AccountIndex,
    subject: string,
    queue: string,
    receiver: number,
    source?: InternalSource,
  ): SubscriptionRef;
  /**
   * Adds a shadow of `primary` in another account, sharing its slot, sid, queue and counters.
   * `show` is the subject that the client sees: null for the published subject, or a template in
   * which $1, $2... are the tokens matched by the wildcards of `subject`.
   */
  addShadow(
    primary: SubscriptionRef,
    account: AccountIndex,
    subject: string,
    show: string | null,
    /**
     * For a link's interest: identifies the import. A link gets one frame per import, and adding
     * one twice has no effect.
     */
    importNumber?: number,
  ): SubscriptionRef;
  /**
   * For a client's own subscription that replaces another. `max` is the auto-unsubscribe limit: 0,
   * or more than `delivered`.
   */
  setDeliveryCount(subscription: SubscriptionRef, delivered: number, max: number): void;
  unsubscribe(subscription: SubscriptionRef): void;
  /** The slot's own subscription with that sid, or 0. */
  findSubscription(slot: SlotIndex, sid: string): SubscriptionRef;
  describe(subscription: SubscriptionRef): SubscriptionDetail;
  /**
   * Lists a slot's subscriptions, oldest first. Shadows are included unless a page is requested.
   */
  subscriptionsOf(slot: SlotIndex, page?: SubscriptionPage): readonly SubscriptionDetail[];
  /** Like `subscriptionsOf`, at a fraction of the cost. */
  subjectsOf(slot: SlotIndex, page: SubscriptionPage): SubjectPage;
  /**
   * Lists up to `limit` of an account's subscriptions, internal ones included, in no particular
   * order. Entries are read lazily, possibly in later turns; if subscriptions are removed
   * meanwhile, an entry may be skipped or repeated.
   */
  subscriptionsIn(account: AccountIndex, limit: number): Iterable<SubscriptionDetail>;
  /** Lists the subscriptions that match this subject, including all queue group members. */
  match(account: AccountIndex, subject: string): readonly SubscriptionDetail[];
  hasInterest(account: AccountIndex, subject: string): boolean;
  /**
   * Whether this is the reply subject of a recent request from another cluster. A response then
   * needs no interest.
   */
  awaitsResponse(account: AccountIndex, subject: string): boolean;
  /**
   * Whether there is a subscription with exactly this subject or pattern, in that queue group (""
   * for none). Observers do not count.
   */
  hasListener(account: AccountIndex, subject: string, queue: string): boolean;
  interestStatistics(): InterestStatistics;
  /**
   * Turns the recording of the account's interest changes on or off. Existing interest is not
   * reported.
   */
  watchInterest(account: AccountIndex, isWatched: boolean): void;
  /**
   * Returns the next unreported interest change in a watched account, or null if there is none. By
   * the time it returns null, the changes have also been advertised on the links set up with
   * `links.startAdvertising`.
   */
  takeInterestChange(): InterestChange | null;

  // --- messages from inside the server
  /** Returns the number of receivers, including handoff rows. The message is copied. */
  publish(options: PublishOptions): number;
  /**
   * Like `publish`, from byte ranges. Receivers may see a different subject from the one that is
   * matched.
   */
  deliver(account: AccountIndex, message: OutgoingMessage): number;
  /**
   * Like `deliver` for each message of the batch, and returns how many were sent. It stops before a
   * message that has no receiver, exceeds its target's allowance or does not have the next
   * sequence, and after any message once `takeStall` has a result or the messages have had 4,096
   * receivers in total.
   */
  deliverBatch(account: AccountIndex, batch: DeliveryBatch): number;
  /**
   * Queues the response to a direct get: a copy of a stored message's body, after a header block
   * of `lines`, Nats-Subject, Nats-Sequence, Nats-Time-Stamp and the headers of `to.batchProgress`.
   * An array that is passed as `lines` again must be unchanged. `sendStoredReplies` must follow
   * after at most `maxStoredReplies` calls: before the rows are cleared or, without rows, at once.
   */
  queueStoredReply(to: ReplyTo, lines: Uint8Array, message: StoredParts): void;
  /** Like `deliver` for each queued response. Returns the total number of receivers. */
  sendStoredReplies(account: AccountIndex): number;
  /**
   * Opens a queue of deferred replies, whose subjects are each used only once. `onLeft` is called
   * when some may have been sent.
   */
  openAnswers(account: AccountIndex, onLeft: () => void): Answers;
  /**
   * Republishes a row's message in another account or under another subject, using its headers and
   * body in place and keeping its display subject. `headers`, if given, replaces the header block
   * (empty removes it). Shadows do not receive the message, because stream imports do not pass on
   * what came through a service import. `via` is the connection that a request arrived on; if that
   * is a hub, the request does not return there.
   */
  forward(
    row: number,
    account: AccountIndex,
    origin: SlotIndex,
    subject: string,
    reply: string,
    headers?: Uint8Array,
    via?: SlotIndex,
  ): number;
  /**
   * Sends the slot a 503 for its request on `subject`, if it enabled no_responders and subscribes
   * to `reply`.
   */
  sendNoResponders(slot: SlotIndex, reply: string, subject: string): void;
  readonly rows: HandoffRows;
  clearRows(): void;

  // --- bytes out
  /**
   * Appends control bytes (INFO, -ERR, PING...) to the slot's outbox. Returns false if out of
   * memory.
   */
  write(slot: SlotIndex, bytes: Uint8Array): boolean;
  /**
   * Pops a slot from the list of those written to since they were last popped; noSlot if the list
   * is empty.
   */
  takeTouched(): SlotIndex;
  /** The length of that list. */
  readonly touchedCount: number;
  /**
   * `outboxBytes`, `outboxOffset` and `outboxLength` give the buffer, offset and length of the
   * outbox's first block. The length is 0 if nothing is pending.
   */
  outboxBytes(slot: SlotIndex): Uint8Array;
  outboxOffset(slot: SlotIndex): number;
  outboxLength(slot: SlotIndex): number;
  /** Records that the socket accepted `count` bytes of the first block. */
  took(slot: SlotIndex, count: number): void;
  /** The total number of bytes in the slot's outbox. */
  pendingBytes(slot: SlotIndex): number;
  /**
   * Moves the outbox to a new slot, so that it outlasts its connection. Only the methods above that
   * read an outbox, and `closeSlot`, may be used on the result. It is `noSlot`, and the outbox
   * stays, if all slots are in use.
   */
  detachOutbox(slot: SlotIndex): SlotIndex;
  /** The slot is not reported as full at or below this many pending bytes. It begins at 0. */
  setCeiling(slot: SlotIndex, bytes: number): void;
  /** Above this many pending bytes, a slot that is also above its ceiling is reported as full. */
  setStallBytes(bytes: number): void;
  /**
   * Above this many pending bytes, a slot is a slow consumer: it receives nothing more and is
   * reported by `takeOverflowed`. `linkBytes` is the limit of a connected link, and must not be
   * lower.
   */
  setMaxPending(bytes: number, linkBytes?: number): void;
  /** Pops a slot from the list of those that exceeded maxPending; noSlot if the list is empty. */
  takeOverflowed(): SlotIndex;
  memoryStatistics(): MemoryStatistics;
  /** Bytes currently allocated in the arena, for detecting leaks. */
  bytesInUse(): number;
  readonly outboxMemory: OutboxMemory;
  /** Slots that are links to other servers. */
  /**
   * Checks the fields that callers pass in. After a rejection, a message has no receivers and a
   * subscription is not created. In the subject of a stored message, which a consumer cannot skip,
   * each separator is sent as `_`.
   */
  readonly guard: FieldGuard;
  readonly links: Links;
  readonly holds: Holds;
  readonly mqtt: MqttPackets;
}

/**
 * Holds messages for a stream that has no leader (docs/internals/holding.md). A stream is
 * identified by a key up to `maxHoldKey`.
 */
export interface Holds {
  /** Call it directly after `subscribeInternal`, for a subscription outside queue groups. */
  assign(subscription: SubscriptionRef, role: HoldRole, key: number): void;
  /**
   * Publishes a message that a gate took, to the subscriptions with its key only. Unless `isLocal`,
   * it also goes to the routes and gateways that have interest. Returns the number of receivers and
   * links.
   */
  release(message: PublishOptions, key: number, isLocal: boolean): number;
  /** Turns the traffic log, and the observers, on or off for an account. */
  setLogsTraffic(account: AccountIndex, isOn: boolean): void;
  /**
   * Opens a tally for the reply subject, which counts while the account's traffic is logged. With
   * `mutes`, links deliver no status or rejected PubAck to the subject. Null means out of memory.
   */
  openTally(account: AccountIndex, reply: string, mutes?: boolean): Tally | null;
  /** The position of the next logged message. */
  readonly logPosition: number;
  /** The position of the oldest message that the log has. */
  readonly logStartPosition: number;
  /** The log has dropped no message that is newer than this. */
  readonly logStartMillis: number;
  /**
   * The account's messages that the log has at this call, from a position and a time on, oldest
   * first. They are decoded as they are read.
   */
  readLog(account: AccountIndex, from: number, sinceMillis?: number): Iterable<LoggedMessage>;
  /**
   * The position of the account's first matching message from a position on. Unlike `readLog`, it
   * copies and decodes nothing.
   */
  findInLog(
    account: AccountIndex,
    from: number,
    matches: (link: number, millis: number) => boolean,
  ): number | null;
  /** Returns a copy, or null if the log does not have it. */
  payloadOf(request: LoggedMessage): Pick<PublishOptions, "headers" | "body"> | null;
}

/**
 * The fast path for MQTT. It covers the common message: a PUBLISH packet with QoS 0, without flags
 * or properties, whose topic is printable ASCII of at most 512 bytes and does not begin with $.
 * src/mqtt handles all others.
 */
export interface MqttPackets {
  /**
   * Publishes the common messages at the beginning of `packets`, like `Fabric.ingest` of an HPUB
   * with `Nmqtt-Pub:0` for each. It stops before any other packet and before one that is
   * incomplete, exceeds the slot's payload limit, has * or > in its topic, or belongs to Sparkplug.
   * It also stops when the frames fill the input window. `packets` has at most `maxChunkBytes`.
   */
  ingest(slot: SlotIndex, version: 4 | 5, packets: Uint8Array, nowMillis: number): Outcome;
  /**
   * The number of bytes that the last `ingest` has read. If it is 0, nothing was done and the
   * outcome was `done`.
   */
  readonly taken: number;
  /**
   * From now on, the slot's subscriptions with a `receiver` get common messages as packets of this
   * version instead of rows. With 0, they get only rows again. Overlapping subscriptions outside
   * queue groups get one packet together. These stay rows: messages with a reply subject, with
   * headers other than `Nmqtt-Pub:0`, under a changed subject or from the slot itself, and all
   * messages while a row waits for the slot.
   */
  deliverAs(slot: SlotIndex, version: 0 | 4 | 5): void;
}

/** An operation on the memory pages of bytes[offset, offset + length). */
export type OnPages = (bytes: Uint8Array, offset: number, length: number) => void;

/**
 * The pool of outbox blocks, used to release idle blocks and to pre-fault those that will be
 * needed.
 */
export interface OutboxMemory {
  /** The size of one block. */
  readonly blockBytes: number;
  /** Bytes written to sockets since the last call. Only correct for less than 4 GiB. */
  takenBytes(): number;
  /** Bytes passed to `Fabric.ingest`, or read by `MqttPackets.ingest`, since the last call. */
  ingestedBytes(): number;
  /**
   * Sets the number of idle blocks to keep pre-faulted. Passes up to `max` of the missing ones to
   * `prepare`, which faults their pages in and may destroy their contents. Returns whether all are
   * ready.
   */
  keepReady(blocks: number, max: number, prepare: OnPages): boolean;
  /**
   * Passes to `release` each block that no outbox has used since the last call and that need not be
   * kept ready, and each large buffer that has been free for as long. Their pages may then be
   * returned to the operating system, and their contents are lost. Outboxes may be used between the
   * steps.
   */
  releaseIdle(release: OnPages): Gradual<void>;
}

/** Thrown when the fabric's memory has no space for more connections or more bytes. */
export class FabricFull extends ServerError {}
