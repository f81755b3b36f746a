// Processes the input of one slot, one operation at a time, until it ends or the caller must act.
// It does not use sockets: the caller handles the outcome and then resumes.

import { reservedQueue } from "../../src/subjects/reserved.ts";
import { interestSource, type Outcome, outcome } from "../../src/wasm/fabric.ts";
import type { AccountIndex } from "../../src/wasm/fabric-handles.ts";
import type { LinkOptions, Links } from "../../src/wasm/fabric-links.ts";
import { opKind, type ParseError, type PendingOp, parseError } from "../../src/wasm/fabric-ops.ts";
import { isOfLeaf } from "./plain-advertising.ts";
import { converted, outward } from "./plain-bytes.ts";
import { deliver } from "./plain-delivery.ts";
import { claimsRequester, mayAccept } from "./plain-link-answers.ts";
import {
  type ParsedInterest,
  type RoutedMessage,
  readInterest,
  readLinkOp,
} from "./plain-link-parser.ts";
import { arrived } from "./plain-links.ts";
import { noOp, type OpFields, pendingOp } from "./plain-op.ts";
import {
  type Line,
  readLine,
  readPublishLine,
  readSubscribeLine,
  readUnsubscribeLine,
} from "./plain-parser.ts";
import {
  asksForTrace,
  checkPublish,
  isInspectedOnLink,
  isMapped,
  needsInspection,
} from "./plain-publish-gates.ts";
import type { Message, PlainSlot, PlainState } from "./plain-state.ts";
import { isSubscribable, isValidLiteral } from "./plain-subject.ts";

/**
 * These limits are small so that tests encounter both outcomes. The WASM fabric uses different
 * values.
 */
const rowsBeforeRouting = 512;
const bytesBeforeFlush = 1_048_576;

/** Null means that processing continues with the remaining input. */
type Step = Outcome | null;

export class PlainIngress {
  readonly #state: PlainState;
  #op: PendingOp = noOp;

  readonly links: Links;

  constructor(state: PlainState, links: Links) {
    this.#state = state;
    this.links = links;
  }

  get op(): PendingOp {
    return this.#op;
  }

  run(slot: PlainSlot): Outcome {
    this.#op = noOp;
    let step: Step = null;
    while (step === null) {
      step = this.#nextStep(slot);
    }
    return step;
  }

  /** Returns -1 if publishing to this subject is denied, and -2 if the reply subject is denied. */
  publishMapped(slot: PlainSlot, subject: string): number {
    return this.#takeOn(slot, subject, true);
  }

  publishTraced(
    slot: PlainSlot,
    subject: string,
    delivers: boolean,
    headers?: string,
    body?: string,
  ): number {
    const message = slot.pendingMessage;
    if (message !== null) {
      slot.pendingMessage = {
        ...message,
        headers: headers ?? message.headers,
        body: body ?? message.body,
      };
      this.#countIn(slot, slot.pendingMessage);
    }
    return this.#takeOn(slot, subject, delivers);
  }

  #takeOn(slot: PlainSlot, subject: string, delivers: boolean): number {
    const message = slot.pendingMessage;
    slot.pendingMessage = null;
    if (message === null) {
      return 0;
    }
    const result = checkPublish(this.#state, slot, subject, message.reply);
    if (result !== "allowed") {
      return result === "publishDenied" ? -1 : -2;
    }
    if (!delivers) {
      this.#accept(slot);
      return 0;
    }
    const headerText = `${message.headers.length}`;
    const sizeText = `${message.headers.length + message.body.length}`;
    return this.#deliver(slot, { ...message, subject, headerText, sizeText });
  }

  #nextStep(slot: PlainSlot): Step {
    const state = this.#state;
    if (slot.isBroken) {
      slot.input = "";
      return outcome.done;
    }
    if (slot.stalledBy !== null) {
      return outcome.stalled;
    }
    if (slot.input === "") {
      return outcome.done;
    }
    if (state.rows.count >= rowsBeforeRouting) {
      return outcome.rows;
    }
    if (state.bytesToFlush >= bytesBeforeFlush) {
      state.bytesToFlush = 0;
      return outcome.flush;
    }
    if (slot.link !== null) {
      return this.#readLinkOp(slot, slot.link);
    }
    return slot.publishLine === null ? this.#readOp(slot) : this.#readPayload(slot);
  }

  #readLinkOp(slot: PlainSlot, link: LinkOptions): Step {
    const op = readLinkOp(slot.input, link, slot.options);
    switch (op.kind) {
      case "incomplete":
        return outcome.done;
      case "early":
        return this.#report({ kind: opKind.early });
      case "broken":
        return this.#break(slot, op.error);
      case "line":
        return this.#takeLinkLine(slot, link, op);
      case "message":
        slot.input = slot.input.slice(op.length);
        if (!mayAccept(this.#state, slot, link, op.message.subject)) {
          return this.#report({ kind: opKind.publishDenied, subject: op.message.subject });
        }
        if (this.#isTraced(slot, link, op.message)) {
          const { queues, cluster, account, ...message } = op.message;
          const sid = [cluster, account].filter((word) => word !== "").join(" ");
          return this.#report({ ...message, kind: opKind.traced, queue: queues.join(" "), sid });
        }
        if (
          isOfLeaf(link) &&
          (isMapped(this.#state, slot, op.message.subject) || claimsRequester(slot, op.message))
        ) {
          const { queues, ...message } = op.message;
          return this.#report({ ...message, kind: opKind.mapped, queue: queues.join(" ") });
        }
        this.#deliverFromLink(slot, link, op.message);
        return null;
    }
  }

  #accountOf(slot: PlainSlot, link: LinkOptions, name: string): AccountIndex | undefined {
    return link.namesAccount ? this.#state.accountNamed(name) : slot.options.account;
  }

  #isTraced(slot: PlainSlot, link: LinkOptions, message: RoutedMessage): boolean {
    const found = this.#accountOf(slot, link, message.account);
    return (
      found !== undefined &&
      (asksForTrace(this.#state, found, message.headers) ||
        isInspectedOnLink(this.#state, slot, message, found))
    );
  }

  #takeLinkLine(
    slot: PlainSlot,
    link: LinkOptions,
    { text, length }: { readonly text: string; readonly length: number },
  ): Step {
    const parsed = slot.options.connected ? readInterest(text, link) : null;
    if (typeof parsed === "number") {
      return this.#break(slot, parsed);
    }
    slot.input = slot.input.slice(length);
    return parsed !== null && this.#takeInterest(slot, link, parsed)
      ? null
      : this.#report({ kind: opKind.linkLine, body: text });
  }

  /**
   * Applies an interest update from a link. Returns false if the caller must decide on it instead.
   */
  #takeInterest(slot: PlainSlot, { namesAccount }: LinkOptions, parsed: ParsedInterest): boolean {
    const { isWanted, subject, queue, cluster, weight } = parsed;
    const account = namesAccount ? this.#state.accountNamed(parsed.account) : slot.options.account;
    const isDenied = this.#state.permissionsOf(slot)?.deniesDelivery(subject) ?? false;
    const { decidesSubscriptions, maxSubscriptions } = slot.options;
    const isAtLimit =
      maxSubscriptions > 0 &&
      this.#state.interest.ofSlot(slot.index).filter(({ primary }) => primary === null).length >=
        maxSubscriptions;
    if (account === undefined || (isWanted && (decidesSubscriptions || isAtLimit || isDenied))) {
      return false;
    }
    const interest = converted({ link: slot.index, account, subject, queue, cluster }, outward);
    if (!isWanted) {
      this.links.unsubscribe(interest);
    } else if (isSubscribable(subject)) {
      this.links.subscribe({ ...interest, weight: Math.max(weight, 1) });
    }
    return true;
  }

  #deliverFromLink(slot: PlainSlot, link: LinkOptions, parsed: RoutedMessage): void {
    const account = this.#accountOf(slot, link, parsed.account);
    if (account !== undefined) {
      const found = arrived(this.#state, slot, account, parsed);
      if (found !== null) {
        deliver(this.#state, found.message, found.from);
      }
    }
  }

  #readOp(slot: PlainSlot): Step {
    if (!slot.options.connected && !/^[Cc]/.test(slot.input)) {
      return this.#report({ kind: opKind.early });
    }
    const line = readLine(slot.input, slot.options.maxControlLine);
    switch (line.kind) {
      case "incomplete":
        return outcome.done;
      case "broken":
        return this.#break(slot, line.error);
      case "line":
        return this.#act(slot, line);
    }
  }

  #act(slot: PlainSlot, line: Line & { kind: "line" }): Step {
    if (line.verb === "PING") {
      return this.#ping(slot, line.length);
    }
    const whole = slot.input.slice(0, line.length);
    slot.input = slot.input.slice(line.length);
    switch (line.verb) {
      case "CONNECT":
        return this.#report({ kind: opKind.connect, body: line.argument });
      case "INFO":
      case "+OK":
      case "-ERR":
        return this.#report({ kind: opKind.ignored, body: line.argument });
      case "PONG":
        return this.#pong(slot);
      case "PUB":
        return this.#publishLine(slot, line.argument, false, whole);
      case "HPUB":
        return this.#publishLine(slot, line.argument, true, whole);
      case "SUB":
        return this.#subscribe(slot, line.argument, whole);
      case "UNSUB":
        return this.#unsubscribe(slot, line.argument, whole);
    }
  }

  /** Handles a PING, which stays in the input until its PONG has been written. */
  #ping(slot: PlainSlot, length: number): Step {
    if (this.#state.rows.count > 0) {
      return outcome.rows;
    }
    if (slot.awaitsFirstPing) {
      slot.awaitsFirstPing = false;
      return this.#report({ kind: opKind.firstPing });
    }
    slot.input = slot.input.slice(length);
    this.#state.write(slot, "PONG\r\n");
    return null;
  }

  #pong(slot: PlainSlot): Step {
    if (!slot.isPongAwaited) {
      return null;
    }
    slot.isPongAwaited = false;
    return this.#report({ kind: opKind.pong });
  }

  #subscribe(slot: PlainSlot, argument: string, whole: string): Step {
    const line = readSubscribeLine(argument);
    if (line === null) {
      return this.#break(slot, parseError.badArguments, whole);
    }
    const { maxSubscriptions, decidesSubscriptions, account } = slot.options;
    if (decidesSubscriptions || line.queue === reservedQueue) {
      return this.#report({ kind: opKind.subscribe, ...line });
    }
    if (maxSubscriptions > 0 && slot.subscriptions.size >= maxSubscriptions) {
      return this.#report({ kind: opKind.tooManySubscriptions, ...line });
    }
    if (!slot.subscriptions.has(line.sid)) {
      if (!isSubscribable(line.subject)) {
        return this.#report({ kind: opKind.invalidSubject, ...line });
      }
      const subscription = this.#state.interest.add({
        ...line,
        slot: slot.index,
        account,
        filtersDenied: false,
        alsoDenied: [],
        receiver: null,
        show: null,
        primary: null,
        source: interestSource.local,
      });
      slot.subscriptions.set(line.sid, subscription);
    }
    return this.#accept(slot);
  }

  #unsubscribe(slot: PlainSlot, argument: string, whole: string): Step {
    const line = readUnsubscribeLine(argument);
    if (line === null) {
      return this.#break(slot, parseError.badArguments, whole);
    }
    const subscription = slot.subscriptions.get(line.sid);
    if (subscription !== undefined) {
      if (line.max > subscription.delivered) {
        subscription.max = line.max;
      } else {
        this.#state.removeSubscription(subscription);
      }
    }
    return this.#accept(slot);
  }

  #publishLine(slot: PlainSlot, argument: string, hasHeaders: boolean, whole: string): Step {
    if (hasHeaders && !slot.options.headers) {
      return this.#break(slot, parseError.headersNotSupported, whole);
    }
    const line = readPublishLine(argument, hasHeaders);
    if (typeof line === "number") {
      return this.#break(slot, line, whole);
    }
    if (line.size > slot.options.maxPayload) {
      const { subject, headerLength } = line;
      const found = hasHeaders ? { subject, headers: slot.input.slice(0, headerLength) } : {};
      return this.#break(slot, parseError.payloadTooLarge, whole, found);
    }
    if (slot.stopsBeforePublish) {
      slot.input = whole + slot.input;
      return outcome.beforePublish;
    }
    if (slot.options.pedantic && !isValidLiteral(line.subject)) {
      this.#state.write(slot, "-ERR 'Invalid Publish Subject'\r\n");
    }
    slot.publishLine = line;
    return null;
  }

  #readPayload(slot: PlainSlot): Step {
    const line = slot.publishLine;
    if (line === null) {
      return null;
    }
    const { subject, reply, headerLength, headerText, size, sizeText } = line;
    const end = slot.input.slice(size, size + 2);
    if (end !== "\r\n" && end !== "\r" && end !== "") {
      return this.#break(slot, parseError.unknownOperation, slot.input.slice(size));
    }
    if (end !== "\r\n") {
      return outcome.done;
    }
    const headers = slot.input.slice(0, headerLength);
    const body = slot.input.slice(headerLength, size);
    slot.input = slot.input.slice(size + 2);
    slot.publishLine = null;
    const { account } = slot.options;
    const origin = slot.index;
    const texts = { headerText, sizeText };
    const message = { account, origin, subject, reply, headers, body, ...texts };
    if (
      asksForTrace(this.#state, account, headers) ||
      needsInspection(this.#state, slot, message)
    ) {
      slot.pendingMessage = message;
      return this.#reportPublish(opKind.traced, message);
    }
    return this.#publish(slot, message);
  }

  #countIn(slot: PlainSlot, { account, headers, body }: Message): void {
    const size = headers.length + body.length;
    slot.counters.countIn(size);
    this.#state.account(account).counters.countIn(size);
    this.#state.totals.countIn(size);
  }

  #publish(slot: PlainSlot, message: Message): Step {
    const state = this.#state;
    this.#countIn(slot, message);
    if (isMapped(state, slot, message.subject)) {
      slot.pendingMessage = message;
      return this.#reportPublish(opKind.mapped, message);
    }
    const result = checkPublish(state, slot, message.subject, message.reply);
    if (result !== "allowed") {
      return this.#reportPublish(opKind[result], message);
    }
    this.#deliver(slot, message);
    return null;
  }

  #deliver(slot: PlainSlot, message: Message): number {
    this.#accept(slot);
    const { receivers, full } = deliver(this.#state, message);
    slot.stalledBy = full[0] ?? null;
    return receivers;
  }

  #accept(slot: PlainSlot): null {
    if (slot.options.verbose) {
      this.#state.write(slot, "+OK\r\n");
    }
    return null;
  }

  #break(
    slot: PlainSlot,
    error: ParseError,
    offence: string = slot.input,
    found: Pick<OpFields, "subject" | "headers"> = {},
  ): Outcome {
    slot.isBroken = true;
    slot.input = "";
    return this.#report({ kind: opKind.error, error, ...found, body: offence.slice(0, 64) });
  }

  #reportPublish(kind: OpFields["kind"], message: Message): Outcome {
    const { subject, reply, headers, body } = message;
    return this.#report({ kind, subject, reply, headers, body });
  }

  #report(fields: OpFields): Outcome {
    this.#op = pendingOp(fields);
    return outcome.op;
  }
}
