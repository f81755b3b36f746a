// Routes responses across gateways. It wraps reply subjects in a prefix that names their origin,
// and remembers the wrapped subjects that it receives.

import { holdRole } from "../../src/base/holds.ts";
import type { AccountIndex, SlotIndex } from "../../src/wasm/fabric-handles.ts";
import { linkKind } from "../../src/wasm/fabric-links.ts";
import type { PlainSlot, PlainState } from "./plain-state.ts";

const latelyMillis = 2000;
const wrapped = /^_GR_\.(.{6})\.(.{6})\.(.+)$/s;

interface Remembered {
  readonly account: AccountIndex;
  readonly reply: string;
  readonly wrap: string;
  readonly until: number;
  readonly origin: PlainSlot;
}

export class PlainGatewayReplies {
  /**
   * The hashes of this server's cluster and of the server itself, or null if there are no gateways.
   */
  name: readonly [cluster: string, server: string] | null = null;
  advertiseReply: (account: AccountIndex, reply: string, weight: number) => void = () => undefined;
  readonly #state: PlainState;
  readonly #remembered: Map<string, Remembered> = new Map();
  #marked = 0;
  #markedMillis = 0;
  #markedBefore = 0;

  constructor(state: PlainState) {
    this.#state = state;
  }

  /** Null if the subject is not a wrapped reply. */
  read(
    subject: string,
  ): { readonly cluster: string; readonly server: string; readonly bare: string } | null {
    const [, cluster, server, bare] = wrapped.exec(subject) ?? [];
    return cluster === undefined || server === undefined || bare === undefined
      ? null
      : { cluster, server, bare };
  }

  /**
   * Returns the prefix for a local message's reply subject on gateways, or "" if no subscription to
   * it is recent.
   */
  wrapFor(account: AccountIndex, reply: string): string {
    if (this.name === null || reply === "") {
      return "";
    }
    const { interest, now } = this.#state;
    if (now - this.#markedMillis >= latelyMillis) {
      this.#markedBefore = this.#marked;
      this.#marked = interest.inserts + 1;
      this.#markedMillis = now;
    }
    const isLate = interest.match(account, reply).some(({ ref }) => ref >= this.#markedBefore);
    return isLate ? `_GR_.${this.name.join(".")}.` : "";
  }

  remember(account: AccountIndex, reply: string, wrap: string, origin: SlotIndex): void {
    const key = JSON.stringify([account, reply]);
    this.#expire(key);
    this.#forgetExpired();
    this.#remembered.set(key, {
      account,
      reply,
      wrap,
      origin: this.#state.slot(origin),
      until: this.#state.now + latelyMillis,
    });
  }

  forgetAccount(account: AccountIndex): void {
    for (const [key, known] of this.#remembered) {
      if (known.account === account) {
        this.#remembered.delete(key);
      }
    }
  }

  #expire(key: string): void {
    const known = this.#remembered.get(key);
    this.#remembered.delete(key);
    if (known?.wrap === "") {
      this.advertiseReply(known.account, known.reply, 0);
    }
  }

  #forgetExpired(): void {
    for (const [key, { until }] of this.#remembered) {
      if (until > this.#state.now) {
        return;
      }
      this.#expire(key);
    }
  }

  has(account: AccountIndex, subject: string): boolean {
    const known = this.#remembered.get(JSON.stringify([account, subject]));
    return known !== undefined && known.until > this.#state.now;
  }

  #find(account: AccountIndex, subject: string): Remembered | null {
    const known = this.#remembered.get(JSON.stringify([account, subject]));
    if (known !== undefined && known.until > this.#state.now) {
      return known;
    }
    if (this.#remembered.values().some((one) => one.account === account)) {
      this.#forgetExpired();
    }
    return null;
  }

  #isOpen(slot: PlainSlot): boolean {
    return this.#state.slots.get(slot.index) === slot;
  }

  /**
   * The route on which the hub's copy of a response returns to the server that mapped the request.
   */
  routeToHub(account: AccountIndex, subject: string): PlainSlot | null {
    const known = this.#find(account, subject);
    const back = known?.wrap === "" && this.#isOpen(known.origin) ? known.origin : undefined;
    const isUsable =
      back?.link?.kind === linkKind.route &&
      (back.link.namesAccount || back.options.account === account);
    return isUsable ? back : null;
  }

  /**
   * For a response that is awaited across a gateway, returns its wrapped subject and the link to
   * send it on.
   */
  answer(
    account: AccountIndex,
    subject: string,
  ): { readonly to: PlainSlot; readonly subject: string } | null {
    const known = this.#find(account, subject);
    if (known === null || known.wrap === "") {
      return null;
    }
    const to =
      this.name === null
        ? this.#linkToGateways(account, known.origin, subject)
        : this.peer(known.wrap.slice(5, 11), linkKind.gateway, account);
    const isRoutableAck =
      /^\$JS\.ACK\../s.test(subject) &&
      this.#state.interest
        .match(account, subject)
        .some(
          ({ slot, queue, hold }) =>
            queue === "" && (slot === to?.index || hold?.role === holdRole.gate),
        );
    return to === null || isRoutableAck ? null : { to, subject: `${known.wrap}${subject}` };
  }

  /**
   * A leaf node's link that advertises `_GR_.>`: the one that the request came from, or else a hub.
   */
  #linkToGateways(account: AccountIndex, origin: PlainSlot, subject: string): PlainSlot | null {
    const links = this.#state.interest
      .ofAccount(account)
      .filter((one) => one.subject === "_GR_.>" && one.primary === null)
      .filter(({ source }) => source === linkKind.hub || source === linkKind.leaf);
    const found =
      links.find((one) => one.slot === origin.index && this.#isOpen(origin)) ??
      links.find(({ source }) => source === linkKind.hub);
    const slot = found === undefined ? null : this.#state.slot(found.slot);
    return slot === null || this.#state.permissionsOf(slot)?.deniesDelivery(subject) ? null : slot;
  }

  /**
   * Responses to a request that another server of this leaf cluster mapped return through it, until
   * the hub asks here.
   */
  rememberForHub(account: AccountIndex, reply: string, origin: SlotIndex): void {
    const isKnown = (): boolean =>
      this.#state.interest
        .match(account, reply)
        .some(
          ({ source, primary, queue }) =>
            source === linkKind.hub && primary === null && queue === "",
        );
    if (reply !== "" && this.read(reply) === null && !isKnown()) {
      this.remember(account, reply, "", origin);
      this.advertiseReply(account, reply, 1);
    }
  }

  /** Returns the newest link of this kind whose peer has this hash. */
  peer(hash: string, kind: number, account: AccountIndex): PlainSlot | null {
    const found = [...this.#state.slots.values()].filter(
      ({ link, options, isSilenced }) =>
        !isSilenced &&
        link?.kind === kind &&
        link.peer === hash &&
        (link.namesAccount || options.account === account),
    );
    return found.at(-1) ?? null;
  }
}
