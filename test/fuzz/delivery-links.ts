// Generates and runs the fuzz steps for links, which open, subscribe, send messages and close.
// Their output is recorded immediately.

import { type Fabric, type Outcome, outcome, type PermissionsSpec } from "../../src/wasm/fabric.ts";
import {
  type AccountIndex,
  noPermissions,
  type PermissionsRef,
  type SlotIndex,
  type SubscriptionRef,
} from "../../src/wasm/fabric-handles.ts";
import { importGroupPrefix, type LinkKind, linkKind } from "../../src/wasm/fabric-links.ts";
import { opKind } from "../../src/wasm/fabric-ops.ts";
import { bytes, opText, text } from "../contract/fabric/fabric-stage.ts";
import type { Dice } from "./delivery-dice.ts";
import { plainOptions } from "./delivery-options.ts";
import { permissionsSpec } from "./delivery-permissions.ts";
import { flushWaits, rowsWait, type Transcript } from "./delivery-transcript.ts";
import { noteInterestChanges } from "./delivery-turn.ts";
import {
  body,
  cuts,
  headerBlock,
  literalSubject,
  queueName,
  replySubject,
  spoiled,
  validPattern,
} from "./delivery-vocabulary.ts";

const linkCount = 4;
const importGroup = `${importGroupPrefix}lc`;
const ofStreams = ["$JS.API.a", "$JS.d.API.a", "$JS.FC.API.a", "_GR_.cluste.server.$JS.API.a"];
const interestLine = /(?:[RL]S[+-] |INFO \{"gateway_cmd")[^\r\n]*\r\n/g;

/** A step on one link. If the link does not exist, it is opened with the step's settings. */
export interface LinkStep {
  readonly kind: "link";
  readonly link: number;
  readonly of: LinkKind;
  readonly cluster: string;
  readonly headers: boolean;
  readonly takesOrigin: boolean;
  readonly account: number;
  readonly permissions?: PermissionsSpec;
  readonly act:
    | {
        readonly does: "want";
        readonly subject: string;
        readonly queue: string;
        readonly weight: number;
        /** A stream import that a leaf node link's interest matches. */
        readonly shadow?: Shadow;
      }
    | {
        readonly does: "arrive";
        readonly subject: string;
        readonly reply: string;
        readonly queues: readonly string[];
        readonly headers: string;
        readonly body: string;
        /** 0 means that the message is not traced. */
        readonly hops: number;
        readonly isMappedFromHub?: boolean;
      }
    | { readonly does: "say"; readonly bytes: string; readonly cuts: readonly number[] }
    | { readonly does: "map"; readonly subject: string }
    | { readonly does: "go" };
}

interface Shadow {
  readonly subject: string;
  readonly importNumber: number;
}

/** Generates an interest update, or another line that is not a message. */
function interestOp(dice: Dice): string {
  if (dice.onceIn(5)) {
    return dice.pick(["PING\r\n", "INFO {}\n", "A- ACC0\r\n", "\r\n"]);
  }
  const verb = dice.pick(["RS+", "RS+", "LS+", "RS-", "LS-", "rs+"]);
  const cluster = /^L/.test(verb) && !dice.onceIn(3) ? dice.pick(["lc ", "ld "]) : "";
  const account = dice.onceIn(4) ? "" : dice.pick(["ACC0 ", "ACC0 ", "ACC1 ", "none "]);
  const queue = dice.onceIn(2) ? ` ${queueName(dice) || "q"}` : "";
  const weight = queue !== "" && /\+/.test(verb) ? dice.pick(["", " 1", " 2", " 9", " x"]) : "";
  return `${verb} ${cluster}${account}${validPattern(dice)}${queue}${weight}\r\n`;
}

/** Generates a line from another server, which is nearly always valid. */
function linkOp(dice: Dice): string {
  if (dice.onceIn(3)) {
    return interestOp(dice);
  }
  const verb = dice.pick(["RMSG", "HMSG", "LMSG", "hMsg"]);
  const block = verb === "RMSG" ? "" : headerBlock(dice);
  const payload = block + body(dice);
  const cluster =
    verb === "LMSG" && dice.onceIn(2)
      ? `${dice.pick(["lc", "ld", "other", "$REROUTED", "$HUB", "$TOP"])} `
      : "";
  const account = dice.onceIn(3) ? "" : `${dice.pick(["ACC0", "ACC0", "ACC1", "none"])} `;
  const reply = replySubject(dice);
  const queues = dice.many(0, 2, () => queueName(dice) || "q").join(" ");
  const mark = reply === "" ? "| " : "+ ";
  const to = queues === "" ? reply : `${mark}${reply === "" ? "" : `${reply} `}${queues}`;
  const header = verb === "RMSG" || (verb === "LMSG" && cluster === "") ? "" : `${block.length} `;
  const words = `${cluster}${account}${literalSubject(dice)} ${to === "" ? "" : `${to} `}`;
  return `${verb} ${words}${header}${payload.length}\r\n${payload}\r\n`;
}

function action(dice: Dice): LinkStep["act"] {
  if (dice.onceIn(12)) {
    return { does: "go" };
  }
  if (dice.onceIn(3)) {
    const ops = dice.many(1, 4, () => linkOp(dice));
    const all = ops.map((op) => (dice.onceIn(15) ? spoiled(dice, op) : op)).join("");
    return { does: "say", bytes: all, cuts: cuts(dice, all.length) };
  }
  if (dice.onceIn(2)) {
    const weight = dice.pick([1, 1, 2, 7, 0x7fffffff]);
    const shadow = dice.onceIn(2) && { subject: validPattern(dice), importNumber: dice.below(3) };
    const interest = {
      subject: validPattern(dice),
      queue: dice.onceIn(6) ? importGroup : queueName(dice),
      weight,
    };
    return { does: "want", ...interest, ...(shadow && { shadow }) };
  }
  if (dice.onceIn(8)) {
    return { does: "map", subject: validPattern(dice) };
  }
  const reply = replySubject(dice);
  return {
    does: "arrive",
    subject: literalSubject(dice),
    reply: dice.onceIn(4)
      ? dice.pick(["$JS.ACK.S.C.1.2.3.4.5@a.b", "$JS.ACK.S@.1.2.3@a", "x@y", ...ofStreams])
      : reply,
    queues: dice.many(0, 2, () => queueName(dice) || importGroup),
    headers: dice.onceIn(3) ? headerBlock(dice) : "",
    body: body(dice),
    hops: dice.onceIn(4) ? dice.pick([1, 9]) : 0,
    isMappedFromHub: dice.onceIn(4),
  };
}

export function linkStep(dice: Dice): LinkStep {
  const { route, gateway, leaf, hub } = linkKind;
  const of = dice.pick([route, route, gateway, leaf, hub]);
  const hasCluster = of === leaf || of === hub || !dice.onceIn(3);
  return {
    kind: "link",
    link: dice.below(linkCount),
    account: dice.onceIn(5) ? 1 : 0,
    of,
    cluster: hasCluster ? dice.pick(["lc", "ld"]) : "",
    headers: !dice.onceIn(4),
    takesOrigin: !dice.onceIn(3),
    act: action(dice),
    ...(dice.onceIn(3) && { permissions: permissionsSpec(dice) }),
  };
}

export class DeliveryLinks {
  readonly #fabric: Fabric;
  readonly #transcript: Transcript;
  readonly #slots: Map<number, SlotIndex> = new Map();
  readonly #permissions: Map<number, PermissionsRef> = new Map();
  readonly #opened: Map<number, readonly [LinkKind, AccountIndex]> = new Map();
  readonly #routeRows: () => void;

  constructor(fabric: Fabric, transcript: Transcript, routeRows: () => void) {
    this.#fabric = fabric;
    this.#transcript = transcript;
    this.#routeRows = routeRows;
  }

  play({ link, cluster, act, ...options }: LinkStep): void {
    const account = this.#transcript.account(options.account);
    const slot = this.#slots.get(link) ?? this.#open(link, account, { ...options, cluster });
    const { links } = this.#fabric;
    const [kind, ownAccount] = this.#opened.get(link) ?? [];
    const isLeafLink = kind === linkKind.leaf || kind === linkKind.hub;
    if (act.does === "want") {
      const { subject, queue, weight } = act;
      const home = isLeafLink && ownAccount !== undefined ? ownAccount : account;
      const ref = links.subscribe({ link: slot, account: home, subject, queue, weight, cluster });
      if (act.shadow !== undefined && isLeafLink && ref !== 0) {
        this.#addShadow(ref, home, act.shadow);
      }
    } else if (act.does === "map") {
      if (isLeafLink) {
        links.advertiseMapping(slot, act.subject);
      }
    } else if (act.does === "arrive") {
      const { subject, reply, queues } = act;
      const parts = { headers: bytes(act.headers), body: bytes(act.body) };
      const isMappedFromHub = kind === linkKind.hub && act.isMappedFromHub === true;
      const told = { link: slot, account, subject, reply, queues, cluster, isMappedFromHub };
      const send = (): number => links.publish({ ...told, ...parts });
      if (act.hops === 0) {
        this.#transcript.note(`link reached ${send()}`);
        return;
      }
      const trace = { headers: bytes("NATS/1.0\r\nHop: "), hops: act.hops, isOnly: false };
      const { result, chosen } = links.follow(trace, send);
      const over = chosen.map((one) => `${one.subject} ${one.queue}`).join();
      this.#transcript.note(`link reached ${result}, followed over ${over}`);
    } else if (act.does === "say") {
      this.#say(link, slot, act.bytes, act.cuts);
    } else {
      this.#close(link, slot);
    }
  }

  /**
   * All shadow subscriptions of one import deliver under the same subject, as those of a real
   * import do.
   */
  #addShadow(
    primary: SubscriptionRef,
    home: AccountIndex,
    { subject, importNumber }: Shadow,
  ): void {
    const exporter = this.#transcript.account(this.#transcript.accounts.indexOf(home) + 1);
    const show = [null, "a.b", "b"][importNumber] ?? null;
    this.#fabric.addShadow(primary, exporter, subject, show, importNumber);
  }

  #say(link: number, slot: SlotIndex, all: string, places: readonly number[]): void {
    let start = 0;
    for (const end of [...places, all.length]) {
      let result = this.#fabric.ingest(slot, bytes(all.slice(start, end)), 1_760_000_000_000);
      start = end;
      while (result !== outcome.done) {
        const said = result === outcome.op ? opText(this.#fabric.op) : waits(result);
        const { kind } = this.#fabric.op;
        this.#routeRows();
        this.#transcript.note(`link${link} ${said}`);
        if (result === outcome.op && kind === opKind.error) {
          this.#close(link, slot);
          return;
        }
        result = this.#fabric.resume(slot);
      }
      this.#routeRows();
    }
  }

  #open(
    link: number,
    account: AccountIndex,
    {
      of,
      headers,
      takesOrigin,
      permissions: spec,
      cluster,
    }: Omit<LinkStep, "kind" | "link" | "act">,
  ): SlotIndex {
    const isRouted = of === linkKind.route || of === linkKind.gateway;
    const permissions = spec ? this.#fabric.openPermissions(spec) : noPermissions;
    const isBucketHub = of === linkKind.hub && link !== 1;
    const plain = { ...plainOptions, account, permissions, noResponders: false, isBucketHub };
    const slot = this.#fabric.openSlot({ ...plain, connected: true, echo: false, headers });
    const options = {
      kind: of,
      cluster: isRouted ? "" : cluster,
      takesOrigin,
      isIsolated: !isRouted && link === 0,
      isNatsServer: of === linkKind.route && link === 1,
      importGroup: of === linkKind.hub && link >= 2 ? importGroup : "",
    };
    this.#fabric.links.open(slot, { ...options, namesAccount: isRouted });
    this.#slots.set(link, slot);
    this.#opened.set(link, [of, account]);
    this.#permissions.set(link, permissions);
    this.#fabric.links.startAdvertising(slot, isRouted ? { index: link % 2, of: 2 } : undefined);
    noteInterestChanges(this.#fabric, this.#transcript);
    while (this.#fabric.links.advertiseMore(slot)) {
      // The loop condition does the work.
    }
    return slot;
  }

  /** Records what each link was sent since the last call. */
  note(): void {
    for (const [link, slot] of this.#slots) {
      let sent = "";
      for (let length = this.#length(slot); length > 0; length = this.#length(slot)) {
        sent += text(this.#fabric.outboxBytes(slot), this.#fabric.outboxOffset(slot), length);
        this.#fabric.took(slot, length);
      }
      // The order of interest updates depends on table order and on which subscriptions were
      // removed together.
      const interest = sent.match(interestLine) ?? [];
      if (sent !== "") {
        const rest = sent.replaceAll(interestLine, "");
        this.#transcript.note(`link${link} got ${rest}${interest.sort().join("")}`);
      }
    }
  }

  #length(slot: SlotIndex): number {
    return this.#fabric.outboxLength(slot);
  }

  #close(link: number, slot: SlotIndex): void {
    this.#transcript.note(
      `link${link} ${JSON.stringify(this.#fabric.slotCounters(slot).outBytes)}`,
    );
    this.#fabric.closeSlot(slot);
    const permissions = this.#permissions.get(link) ?? noPermissions;
    if (permissions !== noPermissions) {
      this.#fabric.closePermissions(permissions);
    }
    this.#slots.delete(link);
  }

  closeAll(): void {
    for (const [link, slot] of [...this.#slots]) {
      this.#close(link, slot);
    }
  }
}

function waits(result: Outcome): string {
  return result === outcome.rows ? rowsWait : flushWaits;
}
