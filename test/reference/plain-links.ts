// Handles messages to and from links. It decides which links may receive a message from each
// source, picks one member of each queue group, and writes one line per link.

import { assert } from "../../src/base/assert.ts";
import { holdRole, isDirectGet } from "../../src/base/holds.ts";
import { interestSource } from "../../src/wasm/fabric.ts";
import { noSlot, type SlotIndex } from "../../src/wasm/fabric-handles.ts";
import {
  type AccountShare,
  accountIntroduction,
  importGroupPrefix,
  type LinkedDelivery,
  type LinkInterest,
  type LinkMessage,
  type LinkOptions,
  type Links,
  type LinkTrace,
  linkKind,
  maxWeight,
} from "../../src/wasm/fabric-links.ts";
import { type FieldGuard, labelField } from "../../src/wasm/field-guard.ts";
import { PlainAdvertising } from "./plain-advertising.ts";
import { converted, inward, outward, textOf } from "./plain-bytes.ts";
import { HeldMessage, heldKeysIn, isHoldName } from "./plain-held-message.ts";
import {
  detailOf,
  displaySubjectOf,
  isLeafShadow,
  type PlainSubscription,
  primaryOf,
} from "./plain-interest.ts";
import { isForged, noteAsked, noteSent, wasAskedFor } from "./plain-link-answers.ts";
import type { RoutedMessage } from "./plain-link-parser.ts";
import { observe } from "./plain-observers.ts";
import { hasStandby, isForStandby, originOfResponse } from "./plain-standby.ts";
import type { Message, PlainSlot, PlainState } from "./plain-state.ts";

type Kind = 0 | LinkOptions["kind"];
const { route, gateway, leaf, hub } = linkKind;

/** For each kind of source, the kinds of link that may receive its messages. */
const hops: Readonly<Record<Kind, readonly Kind[]>> = {
  0: [route, gateway, leaf, hub],
  [route]: [leaf],
  [gateway]: [route, leaf, hub],
  [leaf]: [route, gateway, leaf, hub],
  [hub]: [gateway, leaf, hub],
};

/** Where a message came from. */
export interface Source {
  readonly kind: Kind;
  /** The cluster of the leaf node where the message originated, or "". */
  readonly cluster: string;
  /** The queue groups to deliver to. Null means all groups, as for a local message. */
  readonly queues: readonly string[] | null;
  /** The hub that it came from, if an import or a mapping of this server changed it. */
  readonly changedFrom?: LinkOptions;
  /** That hub's account. */
  readonly hubAccount?: LinkMessage["account"];
  /**
   * Set if a mapping changed it, in which case its reply subject was already checked as that of a
   * link's message.
   */
  readonly isMapped?: boolean;
  /** A response that has arrived by its gateway prefix, and must not get another. */
  readonly isUnwrapped?: boolean;
  /** Another server of the cluster sends it to the hub. */
  readonly skipsHub?: boolean;
  /** The keys of the streams for which a gate has held it, with 0 if it is the released copy. */
  readonly heldKeys?: readonly number[];
  /** It came over a link with `takesMoves`. */
  readonly takesMoves?: boolean;
  /** A released copy that is for this server only. */
  readonly isLocal?: boolean;
  /** It came from a link whose responses the account logs. */
  readonly isLogged?: boolean;
}

export function changedFromHub(link: LinkOptions, hubAccount: LinkMessage["account"]): Source {
  return { kind: 0, cluster: link.cluster, queues: null, changedFrom: link, hubAccount };
}

export const fromHere: Source = { kind: 0, cluster: "", queues: null };

/** The origin of a routed message that is passed on once, for its queue groups only. */
const rerouted = "$REROUTED";
const noLeaf = "$NOLEAF";

/** The origin of a request that another server of this leaf cluster has mapped. */
const mappedRequest = "$HUB";

/** The origin of a response that returns to that server, for the hub only. */
const returnedResponse = "$TOP";

function isOfMesh(link: LinkOptions | null): boolean {
  return link?.kind === route || link?.kind === gateway;
}

type Offer = (subscription: PlainSubscription) => boolean;

/** Notes whether the message comes from a leaf node of another server. */
export function withSource(message: Message, { kind, cluster, queues }: Source): Message {
  const isOfCluster =
    ["", mappedRequest].includes(cluster) || (cluster === rerouted && queues?.[0] === noLeaf);
  return { ...message, isOfFarLeaf: kind === route && !isOfCluster };
}

/** Whether a match includes no link, gate, observer or kept inbox. */
export function isLocalMatch(matched: readonly PlainSubscription[]): boolean {
  return (
    !hasStandby(matched) &&
    matched.every(
      ({ link, hold }) => link === undefined && (hold?.role ?? holdRole.stream) === holdRole.stream,
    )
  );
}

/** Orders the queue members of a local match from a random one, with the avoided ones last. */
export function localOrder(
  state: PlainState,
  members: readonly PlainSubscription[],
): readonly PlainSubscription[] {
  const start = state.random.below(members.length);
  const rank = ({ slot }: PlainSubscription): number => (state.slots.get(slot)?.isAvoided ? 1 : 0);
  return [...members.slice(start), ...members.slice(0, start)].sort(
    (one, other) => rank(one) - rank(other),
  );
}

export class LinkDelivery {
  readonly #state: PlainState;
  readonly #message: Message;
  readonly #from: Source;
  readonly #offer: Offer;
  readonly #chosen: PlainSubscription[] = [];
  readonly #held: HeldMessage;
  #plain: readonly PlainSubscription[] = [];

  constructor(state: PlainState, message: Message, from: Source, offer: Offer) {
    this.#state = state;
    this.#message = message;
    this.#from = from;
    this.#held = new HeldMessage(from.heldKeys ?? [], from.kind, from.takesMoves === true, offer);
    this.#offer = (one) =>
      this.#held.allows(one) &&
      !this.#isReturned &&
      (state.followed?.isOnly === true ||
        ((one.source !== interestSource.serviceImport || this.#appliesImports) && offer(one)));
  }

  /** Service imports apply once per cluster, on the server where the message enters it. */
  get #appliesImports(): boolean {
    const { kind, queues } = this.#from;
    if (kind !== hub) {
      return kind !== route && kind !== gateway;
    }
    const group = this.#state.slot(this.#message.origin).link?.importGroup ?? "";
    return group === "" || queues?.includes(group) === true;
  }

  /** The message as the link of this subscription receives it. */
  #messageFor(one: PlainSubscription): Message {
    return { ...this.#message, subject: displaySubjectOf(one, this.#message.subject) };
  }

  /** Returns the number of receivers and links that got the message. */
  deliver(matched: readonly PlainSubscription[], full: SlotIndex[]): number {
    if (matched.some((one) => one.link !== undefined || hasStandby([one]))) {
      this.#state.interest.feed.advertisePending();
    }
    this.#plain = matched.filter(({ queue }) => queue === "");
    const skipsGates =
      this.#isRerouted || this.#isReturned || this.#state.followed?.isOnly === true;
    let receivers = skipsGates ? 0 : this.#held.offerToGates(this.#plain);
    for (const one of this.#isRerouted ? [] : this.#plain) {
      if (one.link === undefined) {
        receivers += this.#offer(one) ? 1 : 0;
      } else if (this.#mayHave(one)) {
        this.#chosen.push(one);
      }
    }
    for (const name of new Set(matched.map(({ queue }) => queue).filter((queue) => queue !== ""))) {
      const members = matched.filter(({ queue }) => queue === name);
      if (this.#isWanted(name, members) && this.#deliverToGroup(name, members, matched)) {
        receivers += 1;
      }
    }
    const ofLinks = this.#chosen.filter(({ queue }) => queue !== "").length;
    const sent = this.#send(full);
    this.#reportForwarded();
    return receivers - ofLinks + sent;
  }

  #reportForwarded(): void {
    const { trafficLog, now } = this.#state;
    const message = this.#message;
    const account = this.#state.account(message.account);
    const isGet = message.reply !== "" && isDirectGet(message.subject) && this.#held.isForwarded;
    const ofLeaves = this.#chosen.filter((one) => !isOfMesh(this.#link(one)));
    for (const { slot } of isGet ? ofLeaves : []) {
      account.logsLeafGets = true;
      trafficLog.forwarded({ ...message, link: slot }, now);
    }
    const isLogged = account.logsTraffic && ofLeaves.length < this.#chosen.length;
    if (isLogged && this.#held.isForwardedFromHere) {
      trafficLog.forwarded(message, now);
    } else if (isLogged && isGet && this.#from.kind === hub) {
      trafficLog.forwarded(message, now);
    }
    for (const one of this.#held.isForwarded ? this.#plain : []) {
      observe(this.#state, one, message, this.#chosen, isLogged && this.#held.isForwardedFromHere);
    }
  }

  #deliverToGroup(
    name: string,
    members: readonly PlainSubscription[],
    matched: readonly PlainSubscription[],
  ): boolean {
    if (this.#deliverToOwnGroup(name, members)) {
      return true;
    }
    const isHeld = (this.#from.heldKeys ?? []).length > 0;
    if (isLocalMatch(matched) && !isHeld && !this.#isRerouted && !this.#isReturned) {
      return localOrder(this.#state, members).some(this.#offer);
    }
    return (
      [1, 2, 3].some((choice) => this.#deliverTo(members, choice)) ||
      this.#deliverFar(members) ||
      [5, 6, 7, 8].some((choice) => this.#deliverTo(members, choice))
    );
  }

  /** The server's own groups prefer the receiver inside this server. */
  #deliverToOwnGroup(name: string, members: readonly PlainSubscription[]): boolean {
    const isOwn =
      name === "_sys_" || (name.startsWith("_midge_") && name.length > "_midge_".length);
    return isOwn && members.some((one) => one.slot === noSlot && this.#offer(one));
  }

  /**
   * A returned response is for the queue groups whose members are all behind hubs. Its sender has
   * served the others.
   */
  #isWanted(name: string, members: readonly PlainSubscription[]): boolean {
    if (this.#held.isReleased || isHoldName(name)) {
      return false;
    }
    const isChosen = this.#isReturned
      ? members.every(({ source, primary }) => source === hub && primary === null)
      : (this.#from.queues?.includes(name) ?? true);
    return hasStandby(members) && (isChosen || !this.#isRerouted)
      ? isForStandby(members, this.#plain, this.#from, isChosen)
      : isChosen;
  }

  get #isReturned(): boolean {
    return this.#from.kind === route && this.#from.cluster === returnedResponse;
  }

  #mayHop(one: PlainSubscription): boolean {
    const to = this.#link(one).kind;
    const isOfHub = to === hub && one.primary === null;
    return this.#isReturned
      ? isOfHub
      : hops[this.#from.kind].includes(to) && !(isOfHub && this.#from.skipsHub === true);
  }

  get #isRerouted(): boolean {
    return this.#from.kind === route && this.#from.cluster === rerouted;
  }

  #link({ slot }: PlainSubscription): LinkOptions {
    const { link } = this.#state.slot(slot);
    if (link === null) {
      throw new Error("the slot is a link");
    }
    return link;
  }

  #returnsToOrigin(one: PlainSubscription): boolean {
    const { cluster } = this.#from;
    return (
      cluster !== "" &&
      !isLeafShadow(one) &&
      [one.link?.cluster, this.#link(one).cluster].includes(cluster)
    );
  }

  get #isOfLeaf(): boolean {
    const { origin } = this.#message;
    return (
      this.#message.isOfFarLeaf === true ||
      (origin !== noSlot && this.#state.slot(origin).link?.kind === leaf)
    );
  }

  /** Whether the server behind this route gets its own copy from the hub. */
  #hasOwnCopy({ kind, isNatsServer }: LinkOptions): boolean {
    const { changedFrom } = this.#from;
    const isSentToAll = changedFrom !== undefined && (changedFrom.importGroup ?? "") === "";
    return kind === route && (isSentToAll || (changedFrom !== undefined && isNatsServer === true));
  }

  #mayHave(one: PlainSubscription): boolean {
    const permissions = this.#state.permissionsOf(this.#state.slot(one.slot));
    const { subject } = this.#messageFor(one);
    const isDenied =
      one.filtersDenied &&
      permissions?.deniesDelivery(subject) &&
      !wasAskedFor(this.#state, this.#state.slot(one.slot), subject);
    return (
      (!this.#held.isReleased ||
        (this.#held.namesFor(this.#link(one)).length > 0 && this.#from.isLocal !== true)) &&
      one.slot !== this.#message.origin &&
      !this.#returnsToOrigin(one) &&
      !isDenied &&
      !this.#hasOwnCopy(this.#link(one)) &&
      !(this.#link(one).isIsolated === true && one.primary === null && this.#isOfLeaf) &&
      this.#mayHop(one)
    );
  }

  /**
   * The priority of a queue member: lower numbers are tried first, and 0 means that it is never
   * chosen.
   */
  #choiceOf(one: PlainSubscription): number {
    const choice = this.#usualChoiceOf(one);
    const isAvoided = choice !== 0 && this.#state.slots.get(one.slot)?.isAvoided === true;
    return isAvoided ? Math.max(choice, one.link === undefined ? 5 : 6) : choice;
  }

  /** The next server does not send a rerouted message to a leaf node that has plain interest. */
  #mayBeDropped({ slot, link }: PlainSubscription): boolean {
    return (
      link?.cluster !== "" &&
      this.#plain.some((one) => one.slot === slot && one.link?.cluster === link?.cluster)
    );
  }

  #usualChoiceOf(one: PlainSubscription): number {
    if (one.link === undefined) {
      return 1;
    }
    const { kind } = this.#link(one);
    if (this.#isRerouted && (kind === route || this.#plain.some(({ slot }) => slot === one.slot))) {
      return 0;
    }
    if (this.#from.kind === route && kind === route) {
      const choice = this.#link(one).isNatsServer === true ? 8 : this.#mayBeDropped(one) ? 7 : 3;
      return this.#returnsToOrigin(one) ? 0 : choice;
    }
    if (!this.#mayHave(one)) {
      return 0;
    }
    if (kind === gateway) {
      return 4;
    }
    return kind === route && one.link.cluster === "" ? 1 : 2;
  }

  /** Delivers across a gateway, to the cluster with the lowest round-trip time. */
  #deliverFar(members: readonly PlainSubscription[]): boolean {
    const distanceOf = ({ slot }: PlainSubscription): number => this.#state.slot(slot).distance;
    const [nearest] = members
      .filter((one) => this.#choiceOf(one) === 4)
      .toSorted((one, other) => distanceOf(one) - distanceOf(other));
    return nearest !== undefined && this.#chosen.push(nearest) > 0;
  }

  #deliverTo(members: readonly PlainSubscription[], choice: number): boolean {
    // Each candidate is weighted by its number of remote members.
    const candidates = members.filter((one) => this.#choiceOf(one) === choice);
    const total = candidates.reduce((sum, one) => sum + (one.link?.weight ?? 1), 0);
    const [firstLink] = candidates
      .filter(({ link, queue }) => link !== undefined && /^_midge_mqtt_./.test(queue))
      .toSorted((one, other) => one.slot - other.slot);
    if (firstLink !== undefined) {
      return this.#chosen.push(firstLink) > 0;
    }
    const isImportGroup = members[0]?.queue.startsWith(importGroupPrefix) === true;
    let left = isImportGroup ? 0 : this.#state.random.below(total);
    const first = candidates.findIndex((one) => {
      left -= one.link?.weight ?? 1;
      return left < 0;
    });
    const inTurn = first < 0 ? [] : [...candidates.slice(first), ...candidates.slice(0, first)];
    return inTurn.some((one) =>
      one.link === undefined ? this.#offer(one) : this.#chosen.push(one) > 0,
    );
  }

  /** Returns the headers to send on the link, or null if the message must not be sent to it. */
  #headersFor({ link }: PlainSlot): string | null {
    const { followed } = this.#state;
    if (followed === null) {
      return this.#renamed(link, this.#message.headers);
    }
    followed.hops += 1;
    return followed.isOnly && !link?.takesTraces
      ? null
      : this.#renamed(link, `${followed.headers}${followed.hops}\r\n\r\n`);
  }

  /** On a link to the hub, rewrites the requester's account to the name that it has on the hub. */
  #renamed(link: LinkOptions | null, headers: string): string {
    return link?.kind !== hub || this.#message.reply === ""
      ? headers
      : headers.replace(
          /(\nNats-Request-Info:[^\n]*?"acc":")([^"]*)/,
          (all, before: string, name: string) => {
            const account = this.#state.accountNamed(name);
            const beyond =
              account === undefined ? "" : this.#state.account(account).setRemoteAccountName;
            return beyond === "" ? all : `${before}${JSON.stringify(beyond).slice(1, -1)}`;
          },
        );
  }

  #send(full: SlotIndex[]): number {
    let sent = 0;
    this.#state.chosen = this.#chosen;
    const frames = Map.groupBy(
      this.#chosen,
      ({ slot, importNumber }) =>
        `${this.#carrierOf(this.#state.slot(slot)).index} ${importNumber}`,
    );
    for (const [first, ...others] of frames.values()) {
      assert(first !== undefined, "a frame has a subscription");
      const slot = this.#carrierOf(this.#state.slot(first.slot));
      const headers = this.#headersFor(slot);
      if (headers !== null && !this.#state.refusesFrames(slot)) {
        const queues = [first, ...others].map(({ queue }) => queue).filter((queue) => queue !== "");
        const names = [...this.#held.namesFor(slot.link), ...queues];
        const isRerouting = slot.link?.kind === route && this.#originFor(slot.link) === rerouted;
        if (isRerouting && queues.length > 0 && !this.#isOfLeaf) {
          names.unshift(noLeaf);
        }
        this.#state.write(slot, this.#frame(slot, this.#messageFor(first), names, headers));
        this.#count(slot, first);
        sent += 1;
        if (slot.outbox.pending > Math.max(this.#state.stallBytes, slot.ceilingBytes)) {
          full.push(slot.index);
        }
        this.#noteFullLink(slot);
      }
    }
    return sent;
  }

  #carrierOf(link: PlainSlot): PlainSlot {
    const { diverted } = link;
    return diverted && [null, this.#message.account].includes(diverted.account)
      ? this.#state.slot(diverted.to)
      : link;
  }

  #noteFullLink(slot: PlainSlot): void {
    const state = this.#state;
    const { origin } = this.#message;
    const limit = Math.max(state.maxPending, state.fullLink?.outbox.pending ?? 0);
    if (slot.outbox.pending > limit && origin !== 0 && state.slot(origin).link !== null) {
      state.fullLink = slot;
    }
  }

  /** Sends the message to this slot, regardless of interest. */
  sendTo(to: PlainSlot): void {
    const slot = this.#carrierOf(to);
    this.#state.interest.feed.advertisePending();
    const headers = this.#headersFor(slot);
    if (headers !== null && !this.#state.refusesFrames(slot)) {
      this.#state.write(slot, this.#frame(slot, this.#message, [], headers));
    }
    if (this.#state.followed !== null) {
      this.#state.passedTo = slot.index;
    }
    this.#countOut(slot, this.#message.account);
  }

  #countOut(slot: PlainSlot, account: Message["account"]): void {
    const size = this.#message.headers.length + this.#message.body.length;
    const { counters, linkCounters } = this.#state.account(account);
    this.#state.countMessageTo(slot, size);
    counters.countOut(size);
    linkCounters[slot.link?.kind ?? 0]?.countOut(size);
    this.#state.totals.countOut(size);
  }

  #count(slot: PlainSlot, first: PlainSubscription): void {
    const primary = primaryOf(first);
    this.#countOut(slot, primary.account);
    primary.delivered += 1;
    noteSent(this.#state, slot, this.#messageFor(first));
  }

  #originFor(link: LinkOptions | null): string {
    const { kind, cluster } = this.#from;
    if (kind === route) {
      return link?.isNatsServer === true ? "" : rerouted;
    }
    const sender = this.#state.slots.get(this.#message.origin);
    const account =
      kind === 0 && sender?.link?.kind === hub ? sender.options.account : this.#from.hubAccount;
    if (this.#message.reply !== "" && account === this.#message.account) {
      return mappedRequest;
    }
    return kind === leaf || kind === hub ? cluster : "";
  }

  #replyFor(link: LinkOptions | null): string {
    const { reply, displaySubject = "", wrap = "" } = this.#message;
    if (reply === "") {
      return "";
    }
    const isWrapped = this.#message.isWrapped === true || link?.kind === gateway;
    return `${isWrapped ? wrap : ""}${reply}${displaySubject === "" ? "" : `@${displaySubject}`}`;
  }

  #frame(
    { link, options }: PlainSlot,
    { subject, reply, body, account }: Message,
    queues: readonly string[],
    headers: string,
  ): string {
    const cluster = this.#originFor(link);
    const isRouted = link?.kind === route || link?.kind === gateway;
    const namesOrigin = cluster !== "" && link?.kind === route && link.takesOrigin;
    const block = options.headers ? headers : "";
    const verb = namesOrigin
      ? `LMSG ${cluster}`
      : `${block !== "" ? "H" : isRouted ? "R" : "L"}MSG`;
    const name = link?.namesAccount ? this.#state.account(account).name : "";
    const answer = this.#replyFor(link);
    const mark = queues.length === 0 ? "" : reply === "" ? "|" : "+";
    const size = `${block.length + body.length}`;
    const sizes = namesOrigin || block !== "" ? [`${block.length}`, size] : [size];
    const words = [verb, name, subject, mark, answer, ...queues, ...sizes];
    return `${words.filter((word) => word !== "").join(" ")}\r\n${block}${body}\r\n`;
  }
}

const nobody: Offer = () => false;

function sendWrapped(
  state: PlainState,
  message: Message,
  to: PlainSlot,
  subject: string,
  from: Source = fromHere,
): void {
  new LinkDelivery(state, { ...message, subject }, from, nobody).sendTo(to);
}

/**
 * Sends a response that is awaited across a gateway there, and returns whether it did. It is then
 * delivered nowhere else.
 */
export function respondsByGateway(state: PlainState, message: Message): boolean {
  const answer = state.gatewayReplies.answer(message.account, message.subject);
  if (answer !== null) {
    sendWrapped(state, { ...message, wrap: "" }, answer.to, answer.subject);
  }
  return answer !== null;
}

/** Whether the hub's copy of this response was sent through the server that mapped the request. */
export function returnsToHub(state: PlainState, message: Message): boolean {
  const to = state.gatewayReplies.routeToHub(message.account, message.subject);
  if (to === null) {
    return false;
  }
  const isSent = !state.refusesFrames(to);
  sendWrapped(state, message, to, message.subject, {
    kind: leaf,
    cluster: returnedResponse,
    queues: null,
  });
  return isSent;
}

/**
 * Handles a response with a wrapped subject. Returns null if it was forwarded, and otherwise the
 * unwrapped subject.
 */
function takeWrapped(
  state: PlainState,
  slot: PlainSlot,
  message: Message,
  {
    cluster,
    server,
    bare,
  }: { readonly cluster: string; readonly server: string; readonly bare: string },
): string | null {
  const { gatewayReplies } = state;
  const [ownCluster, ownServer] = gatewayReplies.name ?? [];
  const kind = slot.link?.kind;
  const passTo = (to: PlainSlot): null => {
    sendWrapped(state, message, to, message.subject);
    return null;
  };
  if (cluster !== ownCluster) {
    const isNear = kind === leaf || kind === hub;
    const next = isNear ? gatewayReplies.peer(cluster, gateway, message.account) : null;
    return next && passTo(next);
  }
  const next =
    kind === route || server === ownServer
      ? null
      : gatewayReplies.peer(server, route, message.account);
  return next === null || hasStandby(state.interest.match(message.account, bare))
    ? bare
    : passTo(next);
}

/** Splits an acknowledgement subject at `@`. The part after it is the subject that clients see. */
function splitReply(reply: string): Pick<Message, "reply" | "displaySubject"> {
  const found = /^(\$JS\.ACK\.(?:[^.]*\.){6}.*?)@(.+)$/s.exec(reply);
  return found === null ? { reply } : { reply: found[1] ?? "", displaySubject: found[2] ?? "" };
}

export class PlainLinks implements Links {
  readonly #state: PlainState;
  readonly #guard: FieldGuard;
  readonly #deliver: (message: Message, from: Source) => number;

  readonly advertising: PlainAdvertising;

  constructor(
    state: PlainState,
    guard: FieldGuard,
    deliver: (message: Message, from: Source) => number,
  ) {
    this.#state = state;
    this.#guard = guard;
    this.#deliver = deliver;
    this.advertising = new PlainAdvertising(state);
    state.gatewayReplies.advertiseReply = (...line) => this.advertising.advertiseReply(...line);
    state.interest.feed.advertising = this.advertising;
  }

  open(slot: SlotIndex, options: LinkOptions): void {
    this.advertising.end(slot);
    this.#state.slot(slot).link = {
      ...options,
      cluster: labelField(inward(options.cluster)),
      importGroup: labelField(inward(options.importGroup ?? "")),
    };
  }

  nameImportGroup(slot: SlotIndex, name: string): void {
    // The advertising state refers to the same object.
    Object.assign(this.#linkAt(slot), { importGroup: labelField(inward(name)) });
  }

  nameGateway(clusterHash: string, serverHash: string, cluster: string): void {
    this.#state.gatewayReplies.name = [clusterHash, serverHash];
    this.advertising.introduction = inward(accountIntroduction(cluster));
  }

  divert(slot: SlotIndex, account: LinkMessage["account"] | null, to: SlotIndex): void {
    this.#state.slot(slot).diverted = to === 0 ? null : { account, to };
  }

  setDistance(slot: SlotIndex, microseconds: number): void {
    this.#state.slot(slot).distance = microseconds;
  }

  nameAccount(account: LinkMessage["account"], name: string): void {
    this.#state.account(account).name = inward(name);
  }

  setRemoteAccountName(account: LinkMessage["account"], name: string): void {
    this.#state.account(account).setRemoteAccountName = inward(name);
  }

  setDedicatedRoute(account: LinkMessage["account"], isDedicated: boolean): void {
    this.#state.account(account).isDedicated = isDedicated;
  }

  startAdvertising(slot: SlotIndex, share: AccountShare = { index: 0, of: 1 }): void {
    this.advertising.startAdvertising(this.#state.slot(slot), this.#linkAt(slot), share);
  }

  advertiseMore(slot: SlotIndex): boolean {
    return this.advertising.advertiseMore(slot);
  }

  advertiseMapping(slot: SlotIndex, subject: string): void {
    if (this.#guard.admits(subject)) {
      this.advertising.advertiseMapping(slot, inward(subject));
    }
  }

  #linkAt(slot: SlotIndex): LinkOptions {
    const { link } = this.#state.slot(slot);
    if (link === null) {
      throw new Error("the slot is a link");
    }
    return link;
  }

  #find(interest: Omit<LinkInterest, "weight">): PlainSubscription | undefined {
    const { link, account, subject, queue, cluster } = converted(interest, inward);
    return this.#state.interest
      .ofSlot(link)
      .find(
        (one) =>
          one.primary === null &&
          one.account === account &&
          one.subject === subject &&
          one.queue === queue &&
          one.link?.cluster === cluster,
      );
  }

  subscribe(interest: LinkInterest): PlainSubscription["ref"] {
    const { link: slot, account, subject, queue, cluster } = converted(interest, inward);
    const weight = Math.min(interest.weight, maxWeight);
    const link = this.#linkAt(slot);
    const known = this.#find(interest);
    if (known?.link !== undefined) {
      for (const one of [known, ...known.shadows]) {
        this.#state.interest.feed.around(one, () => {
          assert(one.link !== undefined, "a link's shadow has a weight");
          one.link.weight = weight;
        });
      }
      return known.ref;
    }
    const filtersDenied = this.#state.permissionsOf(this.#state.slot(slot)) !== null;
    return this.#state.interest.add({
      slot,
      account,
      subject,
      queue,
      sid: "",
      filtersDenied,
      alsoDenied: [],
      receiver: null,
      show: null,
      primary: null,
      source: link.kind,
      origin: link.kind === route ? cluster : link.kind === leaf ? link.cluster : "",
      link: { weight, cluster },
    }).ref;
  }

  unsubscribe(interest: Omit<LinkInterest, "weight">): void {
    const known = this.#find(interest);
    if (known !== undefined) {
      this.#state.removeSubscription(known);
    }
  }

  clusterOf(interest: PlainSubscription["ref"]): string {
    return outward(this.#state.interest.get(interest).link?.cluster ?? "");
  }

  follow({ headers, hops: before, isOnly }: LinkTrace, send: () => number): LinkedDelivery {
    const state = this.#state;
    state.chosen = [];
    state.followed = { headers: textOf(headers), hops: before, isOnly };
    const result = send();
    state.followed = null;
    const { passedTo } = state;
    state.passedTo = noSlot;
    return { result, chosen: state.chosen.map(detailOf), passedTo };
  }

  publish({ link, account, headers, body, isMappedFromHub, ...parsed }: LinkMessage): number {
    if (!(this.#guard.admits(parsed.subject) && this.#guard.admits(parsed.reply))) {
      return 0;
    }
    const texts = { headers: textOf(headers), body: textOf(body) };
    const slot = this.#state.slot(link);
    const found = arrived(this.#state, slot, account, { ...converted(parsed, inward), ...texts });
    if (found === null) {
      return 0;
    }
    const isMapped = isMappedFromHub === true && found.from.isUnwrapped !== true;
    const from = isMapped
      ? { ...changedFromHub(this.#linkAt(link), slot.options.account), isMapped }
      : found.from;
    return this.#deliver(found.message, from);
  }
}

/**
 * Counts a message from a link, and returns the message to deliver and its source. Returns null if
 * it was forwarded or dropped.
 */
export function arrived(
  state: PlainState,
  slot: PlainSlot,
  account: LinkMessage["account"],
  parsed: Omit<RoutedMessage, "account">,
): { readonly message: Message; readonly from: Source } | null {
  const { subject, reply, headers, body } = parsed;
  const size = headers.length + body.length;
  slot.counters.countIn(size);
  state.account(account).counters.countIn(size);
  state.account(account).linkCounters[slot.link?.kind ?? 0]?.countIn(size);
  state.totals.countIn(size);
  if (isForged(subject, reply)) {
    return null;
  }
  const kind = slot.link?.kind ?? 0;
  const isOfLeaf = kind === leaf || kind === hub;
  const plain = {
    account,
    origin: slot.index,
    subject,
    headers,
    body,
    reply,
    headerText: `${headers.length}`,
    sizeText: `${size}`,
  };
  const answer = state.gatewayReplies.name === null ? null : state.gatewayReplies.read(subject);
  const bare = answer === null ? subject : takeWrapped(state, slot, plain, answer);
  if (bare === null || state.trafficLog.tallies.isMuted({ ...plain, subject: bare })) {
    return null;
  }
  const asked = state.gatewayReplies.read(reply);
  const mayWrap = isOfLeaf && answer === null && asked === null;
  const ownWrap = mayWrap ? state.gatewayReplies.wrapFor(account, reply) : "";
  const message = {
    ...plain,
    subject: bare,
    ...splitReply(asked?.bare ?? reply),
    wrap: asked === null ? ownWrap : `_GR_.${asked.cluster}.${asked.server}.`,
    isWrapped: asked !== null,
  };
  const skipsHub = kind === leaf && answer === null && returnsToHub(state, message);
  if (asked !== null && (answer !== null || state.interest.match(account, subject).length > 0)) {
    state.gatewayReplies.remember(account, message.reply, message.wrap, slot.index);
  }
  const isLogged = state.account(account).logsArrival(isOfMesh(slot.link), message.reply);
  if (answer !== null) {
    if (isLogged) {
      state.trafficLog.arrived(message, state.now);
    }
    return {
      message: { ...message, origin: originOfResponse(state, slot, message) },
      from: { ...fromHere, isUnwrapped: true },
    };
  }
  if (state.interest.match(account, subject).length > 0) {
    noteAsked(state, slot, message.reply);
  }
  return { message, from: { ...sourceOf(state, slot, account, parsed), skipsHub, isLogged } };
}

function sourceOf(
  state: PlainState,
  slot: PlainSlot,
  account: LinkMessage["account"],
  { reply, cluster, queues }: Omit<RoutedMessage, "account">,
): Source {
  const kind = slot.link?.kind ?? 0;
  if (kind === route && cluster === mappedRequest) {
    state.gatewayReplies.rememberForHub(account, reply, slot.index);
  }
  const first = kind === leaf || kind === hub ? (slot.link?.cluster ?? "") : cluster;
  const takesMoves = slot.link?.takesMoves === true;
  const sendsKeys =
    isOfMesh(slot.link) || takesMoves || (kind === hub && slot.link?.takesHolds === true);
  return {
    kind,
    cluster: first,
    queues,
    takesMoves,
    heldKeys: sendsKeys ? heldKeysIn(queues) : [],
  };
}
