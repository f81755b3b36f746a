// Keeps the state of the twin: accounts, slots and fabric-wide data. It makes no routing decisions.

import { assert } from "../../src/base/assert.ts";
import type { SlotOptions } from "../../src/wasm/fabric.ts";
import {
  type AccountIndex,
  noSlot,
  type PermissionsRef,
  type SlotIndex,
  type SubscriptionRef,
} from "../../src/wasm/fabric-handles.ts";
import type { LinkOptions } from "../../src/wasm/fabric-links.ts";
import { PlainGatewayReplies } from "./plain-gateway-replies.ts";
import { PlainInterest, type PlainSubscription } from "./plain-interest.ts";
import { PlainOutbox } from "./plain-outbox.ts";
import type { PublishLine } from "./plain-parser.ts";
import { type PlainPermissions, PlainReplies } from "./plain-permissions.ts";
import { PlainRows } from "./plain-rows.ts";
import { PlainTrafficLog } from "./plain-traffic-log.ts";

export class Counters {
  inMessages = 0;
  inBytes = 0;
  outMessages = 0;
  outBytes = 0;

  countIn(bytes: number): void {
    this.inMessages += 1;
    this.inBytes += bytes;
  }

  countOut(bytes: number): void {
    this.outMessages += 1;
    this.outBytes += bytes;
  }
}

export class PlainAccount {
  readonly counters: Counters = new Counters();
  /** By the kind of link. */
  readonly linkCounters: readonly Counters[] = Array.from({ length: 5 }, () => new Counters());
  inspected: Record<"restricted" | "confined", readonly string[]> = {
    restricted: [],
    confined: [],
  };
  mappedSubjects: readonly string[] = [];
  tracesParents = false;
  logsTraffic = false;
  logsLeafGets = false;
  /** The account's name on links. */
  name = "";
  /** The account's name on the hub, or "" if it is the same. */
  setRemoteAccountName = "";
  /** Whether the account has dedicated routes. */
  isDedicated = false;

  logsArrival(isFromMesh: boolean, reply: string): boolean {
    return isFromMesh ? this.logsTraffic || this.logsLeafGets : this.logsLeafGets && reply === "";
  }
}

/** A message being delivered, from a client or from the server itself. */
export interface Message {
  readonly account: AccountIndex;
  readonly origin: SlotIndex;
  readonly isOfFarLeaf?: boolean;
  readonly subject: string;
  readonly reply: string;
  readonly headers: string;
  readonly body: string;
  /** The header size and the total size, as they are written in frames. */
  readonly headerText: string;
  readonly sizeText: string;
  /** Set if the message came through a service import, so that shadows do not receive it. */
  readonly skipsShadows?: boolean;
  /**
   * The subject that subscribers see. Matching, shadow templates and deny filters still use
   * `subject`.
   */
  readonly displaySubject?: string;
  /**
   * The prefix for the reply subject on links: on all links if the message arrived with it, and
   * otherwise only on gateways.
   */
  readonly wrap?: string;
  /** Whether the message arrived with the reply prefix, which all links then receive. */
  readonly isWrapped?: boolean;
}

export class PlainSlot {
  readonly index: SlotIndex;
  options: SlotOptions;
  readonly counters: Counters = new Counters();
  outbox: PlainOutbox = new PlainOutbox();
  readonly replies: PlainReplies = new PlainReplies();
  readonly subscriptions: Map<string, PlainSubscription> = new Map();
  /** Received input that has not been consumed yet. */
  input = "";
  /** A publish whose control line has been consumed but whose payload has not. */
  publishLine: PublishLine | null = null;
  /** A publish that was passed to the caller, kept for publishMapped and publishTraced. */
  pendingMessage: Message | null = null;
  /**
   * A full receiver that a publish from this slot encountered, and that has not been reported yet.
   */
  stalledBy: SlotIndex | null = null;
  /** Set after a parse error, which permanently stops reading. */
  isBroken = false;
  /** Reset whenever options are set, so that later options can request the first PING again. */
  awaitsFirstPing: boolean;
  isPongAwaited = false;
  isMetered = false;
  stopsBeforePublish = false;
  consumerDeliveries = 0;
  ceilingBytes = 0;
  isAvoided = false;
  isSilenced = false;
  mqttVersion: 0 | 4 | 5 = 0;
  /** Null for a client. */
  link: LinkOptions | null = null;
  /** The round-trip time of a gateway, in microseconds. */
  distance = 0;
  diverted: { readonly account: AccountIndex | null; readonly to: SlotIndex } | null = null;

  constructor(index: SlotIndex, options: SlotOptions) {
    this.index = index;
    this.options = options;
    this.awaitsFirstPing = options.reportsFirstPing;
  }
}

/** Implements xorshift32. The WASM fabric produces the same numbers from the same seed. */
export class PlainRandom {
  #state: number;

  constructor(seed: number) {
    this.#state = seed >>> 0 === 0 ? 1 : seed >>> 0;
  }

  /** Returns a number below `count`. With a single candidate, no random number is consumed. */
  below(count: number): number {
    if (count <= 1) {
      return 0;
    }
    this.#state = (this.#state ^ (this.#state << 13)) >>> 0;
    this.#state = (this.#state ^ (this.#state >>> 17)) >>> 0;
    this.#state = (this.#state ^ (this.#state << 5)) >>> 0;
    return this.#state % count;
  }
}

export class PlainState {
  reportsRetained = false;
  /** The slots for which a row waits. */
  readonly handedSlots: Set<SlotIndex> = new Set();
  /** The slots that have the current message as an MQTT packet, outside queue groups. */
  readonly servedSlots: Set<SlotIndex> = new Set();
  readonly accounts: Map<AccountIndex, PlainAccount> = new Map();
  readonly slots: Map<SlotIndex, PlainSlot> = new Map();
  readonly permissions: Map<PermissionsRef, PlainPermissions> = new Map();
  readonly interest: PlainInterest = new PlainInterest();
  readonly rows: PlainRows = new PlainRows();
  readonly gatewayReplies: PlainGatewayReplies = new PlainGatewayReplies(this);
  readonly trafficLog: PlainTrafficLog = new PlainTrafficLog();
  readonly totals: Counters = new Counters();
  readonly touched: Set<SlotIndex> = new Set();
  readonly overflowed: Set<SlotIndex> = new Set();
  readonly random: PlainRandom;
  isRecording = false;
  readonly recorded: Set<SlotIndex> = new Set();
  stallBytes: number = Number.POSITIVE_INFINITY;
  /**
   * For the message being traced: the headers that links receive. `chosen` contains the interest
   * that selected those links.
   */
  followed: { readonly headers: string; hops: number; readonly isOnly: boolean } | null = null;
  chosen: readonly PlainSubscription[] = [];
  /** The single link to which a traced message was sent directly, based on its subject. */
  passedTo: SlotIndex = noSlot;
  maxPending: number = Number.POSITIVE_INFINITY;
  fullLink: PlainSlot | null = null;
  maxLinkPending: number = Number.POSITIVE_INFINITY;
  /** The time of the last ingest. */
  now = 0;
  /** Bytes written to outboxes since the chunk began or a flush was last requested. */
  bytesToFlush = 0;

  constructor(seed: number) {
    this.random = new PlainRandom(seed);
  }

  account(index: AccountIndex): PlainAccount {
    const account = this.accounts.get(index);
    assert(account !== undefined, `account ${index} is open`);
    return account;
  }

  /** Finds an account by its name on links. */
  accountNamed(name: string): AccountIndex | undefined {
    return [...this.accounts].find(([, account]) => account.name === name)?.[0];
  }

  countMessageTo(slot: PlainSlot, bytes: number): void {
    slot.counters.countOut(bytes);
    if (this.isRecording) {
      this.recorded.add(slot.index);
    }
  }

  slot(index: SlotIndex): PlainSlot {
    const slot = this.slots.get(index);
    assert(slot !== undefined, `slot ${index} is open`);
    return slot;
  }

  /** Returns null if the slot has no restrictions. */
  permissionsOf(slot: PlainSlot): PlainPermissions | null {
    const ref = slot.options.permissions;
    if (ref === 0) {
      return null;
    }
    const permissions = this.permissions.get(ref);
    assert(permissions !== undefined, `permissions ${ref} are open`);
    return permissions;
  }

  removeSubscription(subscription: PlainSubscription): void {
    const isOwn = subscription.slot !== 0 && subscription.primary === null;
    if (isOwn) {
      this.slot(subscription.slot).subscriptions.delete(subscription.sid);
    }
    this.interest.remove(subscription);
  }

  #isOverflowing(slot: PlainSlot): boolean {
    const isLink = slot.link !== null && slot.options.connected;
    return slot.outbox.pending > (isLink ? this.maxLinkPending : this.maxPending);
  }

  /**
   * Whether the slot is above its limit, so that frames are dropped. If so, it is added to the
   * overflow list.
   */
  refusesFrames(slot: PlainSlot): boolean {
    if (this.#isOverflowing(slot)) {
      this.overflowed.add(slot.index);
      return true;
    }
    return false;
  }

  /** All writes to any outbox go through this method. */
  write(slot: PlainSlot, text: string): void {
    slot.outbox.append(text);
    this.bytesToFlush += text.length;
    this.touched.add(slot.index);
    if (this.#isOverflowing(slot)) {
      this.overflowed.add(slot.index);
    }
  }

  subscriptionCount(account: AccountIndex): number {
    return this.interest.ofAccount(account).length;
  }

  find(slot: PlainSlot, sid: string): SubscriptionRef {
    return slot.subscriptions.get(sid)?.ref ?? (0 as SubscriptionRef);
  }
}
