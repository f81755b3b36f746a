// Runs a sequence on one fabric and records everything observable, with names instead of numbers,
// so that two implementations can be compared line by line. Its handling of an operation depends
// only on the operation's contents.

import {
  type Fabric,
  type Outcome,
  outcome,
  type PermissionsSpec,
  type SlotOptions,
  type SubscribeOptions,
} from "../../src/wasm/fabric.ts";
import {
  type AccountIndex,
  noPermissions,
  noSlot,
  type PermissionsRef,
} from "../../src/wasm/fabric-handles.ts";
import { linkKind } from "../../src/wasm/fabric-links.ts";
import { opKind, type PendingOp } from "../../src/wasm/fabric-ops.ts";
import { bytes, opText, text } from "../contract/fabric/fabric-stage.ts";
import { isSubscribable } from "../reference/plain-subject.ts";
import { runBatch } from "./delivery-batches.ts";
import { hashOf } from "./delivery-dice.ts";
import { takenMapped, takenTraced } from "./delivery-handed-up.ts";
import { DeliveryLinks } from "./delivery-links.ts";
import { plainOptions } from "./delivery-options.ts";
import { outgoing } from "./delivery-outgoing.ts";
import { DeliveryRows } from "./delivery-rows.ts";
import type { OptionChange, Step } from "./delivery-step.ts";
import {
  countersText,
  flushWaits,
  type Player,
  rowsWait,
  Transcript,
} from "./delivery-transcript.ts";
import { noteTurn } from "./delivery-turn.ts";

export class DeliveryRunner {
  readonly #fabric: Fabric;
  readonly #transcript: Transcript;
  readonly #rows: DeliveryRows;
  readonly #links: DeliveryLinks;
  /** The number of bytes passed to parsers that still accepted input. */
  bytesTaken = 0;
  #now = 1_760_000_000_000;
  #stalls = 0;

  constructor(fabric: Fabric) {
    this.#fabric = fabric;
    fabric.recordReceivers(true);
    this.#transcript = new Transcript(fabric);
    this.#rows = new DeliveryRows(fabric, this.#transcript);
    this.#links = new DeliveryLinks(fabric, this.#transcript, () => this.#rows.route());
    for (const [number, account] of this.#transcript.accounts.entries()) {
      fabric.links.nameAccount(account, `ACC${number}`);
    }
    fabric.links.setRemoteAccountName(this.#transcript.account(0), "beyond");
    fabric.links.nameGateway("clustr", "server", "east");
    fabric.setStallBytes(1e9);
    fabric.setMaxPending(1e9);
  }

  get log(): readonly string[] {
    return this.#transcript.lines;
  }

  /** Records an exception from the fabric as the last line. */
  noteFailure(failure: unknown): void {
    this.#transcript.note(`threw ${failure instanceof Error ? failure.stack : failure}`);
  }

  play(steps: readonly Step[]): void {
    for (const step of steps) {
      this.#step(step);
      this.#rows.route();
      this.#links.note();
      this.#noteSizes();
    }
  }

  /** Releases everything. The fabric must then use the same resources as at the start. */
  close(): void {
    for (const number of [...this.#transcript.players.keys()]) {
      this.#finish(number);
    }
    this.#links.closeAll();
    for (const reference of this.#rows.receivers.values()) {
      this.#fabric.unsubscribe(reference);
    }
    this.#throwDice();
    this.#transcript.note(`totals ${countersText(this.#fabric.totals())}`);
    for (const account of this.#transcript.accounts) {
      this.#transcript.note(`account ${countersText(this.#fabric.accountCounters(account))}`);
      const shares = Object.values(linkKind).map((kind) =>
        this.#fabric.linkCounters(account, kind),
      );
      this.#transcript.note(`links ${JSON.stringify(shares)}`);
      this.#fabric.closeAccount(account);
    }
    this.#transcript.note(`subscriptions left ${this.#fabric.interestStatistics().subscriptions}`);
  }

  /**
   * Both fabrics must have drawn equally many random numbers. A divergence would be hard to trace
   * to its sequence later.
   */
  #throwDice(): void {
    const account = this.#transcript.account(0);
    const members = Array.from({ length: 31 }, (_, receiver) =>
      this.#fabric.subscribeInternal(account, "dice", "dice", receiver),
    );
    const message = { account, origin: noSlot, subject: "dice", reply: "" };
    this.#fabric.publish({ ...message, headers: bytes(""), body: bytes("") });
    this.#transcript.note(`dice ${this.#fabric.rows.receiver(0)}`);
    this.#fabric.clearRows();
    for (const member of members) {
      this.#fabric.unsubscribe(member);
    }
  }

  #step(step: Step): void {
    switch (step.kind) {
      case "bytes":
        this.#open(step.client, {});
        this.#takeBytes(step.client, step.bytes, step.cuts);
        break;
      case "open":
        this.#open(step.client, step.options);
        break;
      case "close":
        this.#finish(step.client);
        break;
      case "time":
        this.#now += step.millis;
        return;
      case "turn":
        noteTurn(this.#fabric, this.#transcript);
        break;
      case "look":
        this.#look(this.#transcript.account(step.account), step.subject);
        break;
      case "limits":
        this.#fabric.setStallBytes(step.stallBytes);
        this.#fabric.setMaxPending(step.maxPending);
        return;
      case "mapped":
        this.#fabric.setMappedSubjects(this.#transcript.account(step.account), step.patterns);
        this.#fabric.setInspectedSubjects(
          this.#transcript.account(step.account),
          step.patterns.slice(1),
          ["a", ...step.patterns],
        );
        this.#fabric.setTracesParents(
          this.#transcript.account(step.account),
          step.patterns.length > 0,
        );
        return;
      case "watch":
        this.#fabric.watchInterest(this.#transcript.account(step.account), step.isWatched);
        return;
      case "link":
        this.#links.play(step);
        break;
      case "inside":
        this.#inside(step);
        break;
      case "removeInside":
        this.#rows.remove(step.receiver);
        break;
      case "batch":
        this.#transcript.note(runBatch(this.#fabric, this.#transcript.account(step.account), step));
        break;
      case "publish":
        this.#publish(step);
        break;
      default:
        this.#stepOfPlayer(step);
        break;
    }
  }

  #stepOfPlayer(step: Exclude<Step, { kind: "open" }> & { readonly client: number }): void {
    const player = this.#transcript.players.get(step.client);
    if (player === undefined) {
      return;
    }
    const { slot } = player;
    switch (step.kind) {
      case "options":
        this.#changeOptions(player, step.options);
        break;
      case "permissions":
        this.#setPermissions(player, step.spec);
        break;
      case "subscribe":
        this.#subscribe(player, step);
        break;
      case "shadow":
        this.#shadow(player, step);
        break;
      case "unsubscribe":
        this.#unsubscribe(player, step.sid);
        break;
      case "noResponders":
        this.#fabric.sendNoResponders(slot, step.reply, step.subject);
        break;
      case "write":
        this.#transcript.note(`write ${this.#fabric.write(slot, bytes(step.bytes))}`);
        return;
      case "drain":
        this.#drain(step.client, player, step.limit);
        break;
      case "release":
        this.#release(step.client, player);
        break;
      case "ceiling":
        this.#fabric.setCeiling(slot, step.bytes);
        break;
      case "avoided":
        this.#fabric.setAvoided(slot, step.isAvoided);
        break;
      case "awaitPong":
        this.#fabric.awaitPong(slot, step.isAwaited);
        break;
      default:
        return;
    }
  }

  #optionsFrom(base: SlotOptions, change: OptionChange): SlotOptions {
    const { accountNumber, ...rest } = change;
    const account =
      accountNumber === undefined ? base.account : this.#transcript.account(accountNumber);
    return { ...base, ...rest, account };
  }

  #open(number: number, change: OptionChange): void {
    if (this.#transcript.players.has(number)) {
      return;
    }
    const options = this.#optionsFrom(
      { ...plainOptions, account: this.#transcript.account(0) },
      change,
    );
    const slot = this.#fabric.openSlot(options);
    this.#transcript.players.set(number, { slot, options, isSuspended: false, isBroken: false });
  }

  /**
   * A client may be in the middle of a message. The options that validated its control line must
   * not change then, because in practice they only change with a CONNECT.
   */
  #changeOptions(player: Player, change: OptionChange): void {
    const { connected, headers, pedantic, maxPayload, maxControlLine } = player.options;
    const asBefore = { connected, headers, pedantic, maxPayload, maxControlLine };
    this.#setOptions(player, this.#optionsFrom(player.options, { ...change, ...asBefore }));
  }

  #setOptions(player: Player, options: SlotOptions): void {
    player.options = options;
    this.#fabric.setSlotOptions(player.slot, options);
  }

  #setPermissions(player: Player, spec: PermissionsSpec | null): void {
    const before = player.options.permissions;
    const permissions = spec === null ? noPermissions : this.#fabric.openPermissions(spec);
    this.#setOptions(player, { ...player.options, permissions });
    this.#closePermissions(before);
  }

  #closePermissions(permissions: PermissionsRef): void {
    if (permissions !== noPermissions) {
      this.#fabric.closePermissions(permissions);
    }
  }

  /** Drains the client, records its counters and closes it. */
  #finish(number: number): void {
    const player = this.#transcript.players.get(number);
    if (player === undefined) {
      return;
    }
    const { slot } = player;
    const listed = this.#fabric.subscriptionsOf(slot);
    this.#transcript.note(
      `client${number} has ${listed.map((detail) => this.#transcript.detailText(detail)).join("; ")}`,
    );
    this.#drain(number, player, 1e9);
    this.#transcript.note(`client${number} ${countersText(this.#fabric.slotCounters(slot))}`);
    while (!this.#fabric.closeSlot(slot)) {}
    this.#transcript.players.delete(number);
    this.#closePermissions(player.options.permissions);
  }

  #subscribe(player: Player, wanted: Omit<SubscribeOptions, "slot" | "account">): void {
    const { slot } = player;
    const { account } = player.options;
    const { subject, queue, sid, filtersDenied, alsoDenied = [] } = wanted;
    const before = this.#fabric.findSubscription(slot, sid);
    const reference = this.#fabric.subscribe({
      slot,
      account,
      subject,
      queue,
      sid,
      filtersDenied,
      alsoDenied,
    });
    this.#transcript.note(`subscribed ${before === 0 || before === reference}`);
    this.#transcript.note(this.#transcript.detailText(this.#fabric.describe(reference)));
  }

  #shadow(
    player: Player,
    wanted: { sid: string; account: number; subject: string; show: string | null },
  ): void {
    const primary = this.#fabric.findSubscription(player.slot, wanted.sid);
    if (primary !== 0) {
      const account = this.#transcript.account(wanted.account);
      const shadow = this.#fabric.addShadow(primary, account, wanted.subject, wanted.show);
      this.#transcript.note(this.#transcript.detailText(this.#fabric.describe(shadow)));
    }
  }

  #unsubscribe(player: Player, sid: string): void {
    const reference = this.#fabric.findSubscription(player.slot, sid);
    if (reference !== 0) {
      this.#fabric.unsubscribe(reference);
    }
  }

  #inside(wanted: Step & { readonly kind: "inside" }): void {
    this.#rows.remove(wanted.receiver);
    const { receiver, subject, queue, source } = wanted;
    const account = this.#transcript.account(wanted.account);
    this.#rows.receivers.set(
      receiver,
      this.#fabric.subscribeInternal(account, subject, queue, receiver, source),
    );
  }

  #publish(step: Step & { readonly kind: "publish" }): void {
    const { subject, reply } = step;
    const account = this.#transcript.account(step.account);
    const origin = this.#transcript.players.get(step.client)?.slot ?? noSlot;
    const [headers, body] = [bytes(step.headers), bytes(step.body)];
    if (step.displaySubject !== undefined) {
      const message = outgoing(subject, step.displaySubject, reply, headers, body);
      this.#transcript.note(`delivery reached ${this.#fabric.deliver(account, message)}`);
      return;
    }
    const count = this.#fabric.publish({ account, origin, subject, reply, headers, body });
    this.#transcript.note(`publish reached ${count}`);
  }

  #takeBytes(number: number, all: string, cuts: readonly number[]): void {
    let start = 0;
    for (const end of [...cuts, all.length]) {
      const player = this.#transcript.players.get(number);
      if (player === undefined || end > all.length) {
        return;
      }
      this.#release(number, player);
      const chunk = all.slice(start, end);
      start = end;
      // Handling its earlier input may have closed the client or suspended it again.
      if (this.#transcript.players.get(number) === player && !player.isSuspended) {
        this.bytesTaken += player.isBroken ? 0 : chunk.length;
        this.#drive(number, player, this.#fabric.ingest(player.slot, bytes(chunk), this.#now));
      }
    }
  }

  #release(number: number, player: Player): void {
    if (player.isSuspended) {
      player.isSuspended = false;
      this.#drive(number, player, this.#fabric.resume(player.slot));
    }
  }

  #drive(number: number, player: Player, first: Outcome): void {
    let result = first;
    while (result !== outcome.done) {
      this.#act(number, player, result);
      if (this.#transcript.players.get(number) !== player || player.isSuspended) {
        return;
      }
      this.#rows.route();
      result = this.#fabric.resume(player.slot);
    }
    this.#rows.route();
  }

  #act(number: number, player: Player, result: Outcome): void {
    if (result === outcome.stalled) {
      this.#transcript.note(
        `client${number} stalled by ${this.#transcript.slotName(this.#fabric.stalledBy)}`,
      );
      this.#rows.route();
      this.#suspendSometimes(player);
    } else if (result === outcome.op) {
      // Rows are always routed first. Read the operation before that, because routing may publish.
      const { op } = this.#fabric;
      const seen = opText(op);
      this.#rows.route();
      this.#transcript.note(`client${number} ${seen}`);
      this.#answer(number, player, op, seen);
    } else {
      this.#transcript.note(`client${number} ${result === outcome.rows ? rowsWait : flushWaits}`);
    }
  }

  /** Suspends the client's input on every third stall or slow decision. */
  #suspendSometimes(player: Player): void {
    this.#stalls += 1;
    if (this.#stalls % 3 === 0) {
      this.#fabric.saveInput(player.slot);
      player.isSuspended = true;
    }
  }

  #answer(number: number, player: Player, op: PendingOp, seen: string): void {
    const { slot } = player;
    const part = (start: number, length: number): string => text(op.bytes, start, length);
    switch (op.kind) {
      case opKind.connect:
        this.#connect(player, part(op.bodyStart, op.bodyLength));
        this.#suspendSometimes(player);
        break;
      case opKind.early:
        this.#setOptions(player, { ...player.options, connected: true });
        break;
      case opKind.subscribe: {
        const subject = part(op.subjectStart, op.subjectLength);
        const queue = part(op.queueStart, op.queueLength);
        const sid = part(op.sidStart, op.sidLength);
        this.#decide(player, subject, queue, sid);
        break;
      }
      case opKind.mapped:
        this.#transcript.note(takenMapped(this.#fabric, slot, hashOf(seen)));
        break;
      case opKind.traced:
        this.#transcript.note(takenTraced(this.#fabric, slot, hashOf(seen)));
        break;
      case opKind.pong:
        this.#fabric.awaitPong(slot, false);
        break;
      case opKind.error:
        player.isBroken = true;
        // Most such clients are closed. The rest stay open, to check that they accept no more
        // input.
        if (hashOf(seen) % 4 !== 0) {
          this.#finish(number);
        }
        return;
      default:
        return;
    }
  }

  #connect(player: Player, json: string): void {
    const change: OptionChange = {
      connected: true,
      verbose: json.includes("v"),
      pedantic: json.includes("p"),
      echo: !json.includes("e"),
      headers: !json.includes("h"),
      noResponders: !json.includes("n"),
      maxPayload: json.includes("m") ? 20 : 1_048_576,
      maxControlLine: json.includes("l") ? 64 : 4096,
    };
    this.#setOptions(player, this.#optionsFrom(player.options, change));
  }

  #decide(player: Player, subject: string, queue: string, sid: string): void {
    const hash = hashOf(subject + sid);
    if (!isSubscribable(subject) || hash % 5 === 0) {
      this.#fabric.write(player.slot, bytes("-ERR 'no'\r\n"));
      return;
    }
    this.#subscribe(player, { subject, queue, sid, filtersDenied: hash % 2 === 0 });
    if (hash % 7 === 0) {
      this.#shadow(player, { sid, account: hash % 3, subject: "a.*", show: "$1.shown" });
    }
  }

  #drain(number: number, { slot }: Player, limit: number): void {
    const fabric = this.#fabric;
    let taken = "";
    while (taken.length < limit && fabric.outboxLength(slot) > 0) {
      const count = Math.min(limit - taken.length, fabric.outboxLength(slot));
      taken += text(fabric.outboxBytes(slot), fabric.outboxOffset(slot), count);
      fabric.took(slot, count);
    }
    this.#transcript.note(`client${number} got ${taken}`);
  }

  #look(account: AccountIndex, subject: string): void {
    const found = this.#fabric
      .match(account, subject)
      .map((detail) => this.#transcript.detailText(detail));
    this.#transcript.note(`match ${found.sort().join("; ")}`);
    this.#transcript.note(`interest ${this.#fabric.hasInterest(account, subject)}`);
    const listeners = ["", "q"].map((name) => this.#fabric.hasListener(account, subject, name));
    this.#transcript.note(`listeners ${listeners}`);
    const all = Array.from(this.#fabric.subscriptionsIn(account, 1e6), (detail) =>
      this.#transcript.detailText(detail),
    );
    this.#transcript.note(`all ${all.sort().join("; ")}`);
    const { subscriptions } = this.#fabric.interestStatistics();
    this.#transcript.note(`subscriptions ${subscriptions}`);
    this.#transcript.note(countersText(this.#fabric.accountCounters(account)));
  }

  /** Records the outbox sizes, which reveal every written byte long before it is read. */
  #noteSizes(): void {
    const sizes = [...this.#transcript.players].map(
      ([number, { slot }]) => `${number}:${this.#fabric.pendingBytes(slot)}`,
    );
    this.#transcript.note(`pending ${sizes.join(" ")}`);
    this.#transcript.note(`stall ${this.#transcript.slotName(this.#fabric.takeStall())}`);
  }
}
