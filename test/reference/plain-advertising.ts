// Advertises subscription interest to links: the existing interest when a link connects, and
// changes afterwards.

import { assert } from "../../src/base/assert.ts";
import { interestSource } from "../../src/wasm/fabric.ts";
import type { AccountIndex, SlotIndex } from "../../src/wasm/fabric-handles.ts";
import { type AccountShare, type LinkOptions, linkKind } from "../../src/wasm/fabric-links.ts";
import { isLeafShadow, type PlainSubscription } from "./plain-interest.ts";
import type { Interest } from "./plain-interest-feed.ts";
import type { PlainSlot, PlainState } from "./plain-state.ts";

const { local, route, gateway, leaf, hub, serviceImport, leafOnly } = interestSource;

/**
 * The sources of interest advertised to each kind of link. A route that accepts origins receives
 * leaf node interest separately.
 */
const hears = {
  [linkKind.route]: [local, leaf],
  [linkKind.gateway]: [local, leaf, route, hub],
  [linkKind.leaf]: [local, leaf, route, hub, gateway, serviceImport, leafOnly],
  [linkKind.hub]: [local, leaf, serviceImport, leafOnly],
} as const;

/** These subjects are allowed on leaf node links regardless of permissions. */
const exempt = /^(?:\$LDS\.|_GR_\.|_R_\..)/s;

/** Computes the FNV-1a hash of the name, which all servers must compute identically. */
function hashOf(name: string): number {
  let hash = 0x811c9dc5;
  for (const byte of Buffer.from(name, "latin1")) {
    hash = Math.imul(hash ^ byte, 0x01000193) >>> 0;
  }
  return hash;
}

interface AdvertisedLink {
  readonly slot: PlainSlot;
  readonly link: LinkOptions;
  readonly share: AccountShare;
  hasMore: boolean;
  /** The accounts already announced. A gateway must learn of each account before its interest. */
  readonly introduced: Set<AccountIndex>;
}

export class PlainAdvertising {
  readonly #state: PlainState;
  readonly #advertised: Map<SlotIndex, AdvertisedLink> = new Map();
  /** Null if there are no gateways. */
  introduction: string | null = null;

  constructor(state: PlainState) {
    this.#state = state;
  }

  startAdvertising(slot: PlainSlot, link: LinkOptions, share: AccountShare): void {
    this.#advertised.set(slot.index, {
      slot,
      link,
      share,
      hasMore: true,
      introduced: new Set(),
    });
  }

  end(slot: SlotIndex): void {
    this.#advertised.delete(slot);
  }

  isAdvertised(account: AccountIndex): boolean {
    return [...this.#advertised.values()].some(
      ({ slot, link }) => link.namesAccount || slot.options.account === account,
    );
  }

  #concerns({ slot, link, share }: AdvertisedLink, account: AccountIndex): boolean {
    const { name, isDedicated } = this.#state.account(account);
    return link.namesAccount
      ? name !== "" &&
          (!isDedicated || link.isOnly === true) &&
          hashOf(name) % share.of === share.index
      : slot.options.account === account;
  }

  /**
   * Whether the subscription may be advertised on the link. Interest is never sent back to its
   * source.
   */
  #isFor({ slot, link }: AdvertisedLink, one: PlainSubscription): boolean {
    const behind = one.link?.cluster ?? "";
    const near =
      one.slot === 0 || isLeafShadow(one) ? "" : (this.#state.slot(one.slot).link?.cluster ?? "");
    const isBehind = one.source === leaf || behind !== "";
    return (
      (hears[link.kind] as readonly number[]).includes(one.source) &&
      !isInImportGroup(link, one) &&
      one.slot !== slot.index &&
      !(link.isIsolated && isBehind) &&
      (link.cluster === "" || ![behind, near].includes(link.cluster))
    );
  }

  changed(interest: Interest, before: number, weight: number): void {
    for (const target of this.#advertised.values()) {
      if (this.#concerns(target, interest.account)) {
        this.#advertiseChange(target, interest, before, weight);
      }
    }
  }

  #advertiseChange(
    target: AdvertisedLink,
    interest: Interest,
    before: number,
    weight: number,
  ): void {
    const { link } = target;
    const { account, subject, queue, source, origin } = interest;
    if (isInImportGroup(link, interest)) {
      this.#write(target, account, { subject, queue: groupOf(link), weight, origin: "" });
      return;
    }
    const isKept = origin !== "" && (link.cluster === origin || link.isIsolated);
    if (!(hears[link.kind] as readonly number[]).includes(source) || isKept) {
      return;
    }
    if (link.kind === linkKind.route && link.takesOrigin) {
      this.#write(target, account, { subject, queue, weight, origin });
      return;
    }
    const all = this.#weightFor(target, account, subject, queue);
    const isWeighed = queue !== "" && link.kind !== linkKind.gateway;
    // Plain interest is only advertised for the first subscriber and the last.
    if (isWeighed ? all + before > 0 : (before === 0) === all > 0) {
      this.#write(target, account, { subject, queue, weight: all, origin: "" });
    }
  }

  #weightFor(
    target: AdvertisedLink,
    account: AccountIndex,
    subject: string,
    queue: string,
  ): number {
    return this.#state.interest
      .ofAccount(account)
      .filter((one) => one.subject === subject && one.queue === queue && this.#isFor(target, one))
      .reduce((sum, one) => sum + (queue === "" ? 1 : (one.link?.weight ?? 1)), 0);
  }

  advertiseMapping(slot: SlotIndex, subject: string): void {
    const target = this.#advertised.get(slot);
    assert(target !== undefined, "the link is target of interest");
    const { account } = target.slot.options;
    const queue = groupOf(target.link);
    const isWanted =
      this.#state.account(account).mappedSubjects.includes(subject) ||
      (queue === ""
        ? this.#weightFor(target, account, subject, "") > 0
        : this.#importedSubjects(target, account).has(subject));
    this.#write(target, account, { subject, queue, weight: isWanted ? 1 : 0, origin: "" });
  }

  /**
   * Asks leaf nodes for a reply subject before the hub's interest in it arrives. Weight 0 withdraws
   * it.
   */
  advertiseReply(account: AccountIndex, subject: string, weight: number): void {
    const isLiteral = subject.split(".").every((token) => !["", "*", ">"].includes(token));
    for (const target of isLiteral && !exempt.test(subject) ? this.#advertised.values() : []) {
      const isLeaf = target.link.kind === linkKind.leaf && target.slot.options.account === account;
      if (isLeaf && (weight > 0 || this.#weightFor(target, account, subject, "") === 0)) {
        this.#write(target, account, { subject, queue: "", weight, origin: "" });
      }
    }
  }

  /** The subjects of the service imports that are advertised in the link's import group. */
  #importedSubjects({ link }: AdvertisedLink, account: AccountIndex): ReadonlySet<string> {
    const imports = this.#state.interest
      .ofAccount(account)
      .filter((one) => isInImportGroup(link, one));
    return new Set(imports.map(({ subject }) => subject));
  }

  advertiseMore(slot: SlotIndex): boolean {
    const target = this.#advertised.get(slot);
    if (target?.hasMore) {
      target.hasMore = false;
      for (const account of this.#state.accounts.keys()) {
        if (this.#concerns(target, account)) {
          this.#broadcast(target, account);
        }
      }
    }
    return false;
  }

  #broadcast(target: AdvertisedLink, account: AccountIndex): void {
    const { link } = target;
    const isDedicated = link.kind === linkKind.route && link.takesOrigin;
    for (const subject of this.#importedSubjects(target, account)) {
      this.#write(target, account, { subject, queue: groupOf(link), weight: 1, origin: "" });
    }
    const lines = new Map<string, PlainSubscription>();
    for (const one of this.#state.interest.ofAccount(account)) {
      if (this.#isFor(target, one)) {
        const origin = isDedicated ? one.origin : "";
        // The cluster's current weight is sent once for each of its members.
        const key = [one.subject, one.queue, origin, origin === "" ? "" : one.ref];
        lines.set(JSON.stringify(key), one);
      }
    }
    for (const { subject, queue, origin: from } of lines.values()) {
      const origin = isDedicated ? from : "";
      const source = origin === "" ? local : leaf;
      const weight = isDedicated
        ? this.#state.interest.weightOf({ account, subject, queue, source, origin })
        : this.#weightFor(target, account, subject, queue);
      this.#write(target, account, { subject, queue, weight, origin });
    }
  }

  /** Announces the account to all gateways that do not know it yet. */
  #introduce(account: AccountIndex): void {
    const { name } = this.#state.account(account);
    for (const { slot, link, introduced } of this.#advertised.values()) {
      if (link.kind === linkKind.gateway && !introduced.has(account)) {
        introduced.add(account);
        const line = `${this.introduction}${btoa(name)}"}\r\n`;
        this.#state.write(slot, line + line.replace('"gateway_cmd":2', '"gateway_cmd":3'));
      }
    }
  }

  #write(
    { slot, link }: AdvertisedLink,
    account: AccountIndex,
    line: {
      readonly subject: string;
      readonly queue: string;
      readonly weight: number;
      readonly origin: string;
    },
  ): void {
    const { subject, queue, weight, origin } = line;
    const isPattern = /(?:^|\.)(?:\*(?:\.|$)|>$)/.test(subject);
    const permissions = this.#state.permissionsOf(slot);
    const mayAskPart =
      (isOfLeaf(link) && isPattern && permissions?.allowsPartOf(subject)) ||
      (link.kind === linkKind.leaf && permissions?.spec.responses);
    if (!mayPeerPublish(this.#state, slot, link, subject) && !mayAskPart) {
      return;
    }
    if (link.isIsolated && /^_midge_standby./s.test(queue)) {
      return;
    }
    const { mappedSubjects } = this.#state.account(account);
    if (
      isOfLeaf(link) &&
      weight === 0 &&
      queue === groupOf(link) &&
      mappedSubjects.includes(subject)
    ) {
      return;
    }
    const isKnown = this.#advertised.get(slot.index)?.introduced.has(account) === true;
    if (link.kind === linkKind.gateway && this.introduction !== null && !isKnown) {
      this.#introduce(account);
    }
    const isRouted = link.kind === linkKind.route || link.kind === linkKind.gateway;
    const verb = `${isRouted && origin === "" ? "RS" : "LS"}${weight === 0 ? "-" : "+"}`;
    const name = link.namesAccount ? this.#state.account(account).name : "";
    const size = link.kind === linkKind.gateway ? 1 : weight;
    const last = queue !== "" && weight > 0 ? `${size}` : "";
    const words = [verb, origin, name, subject, queue, last].filter((word) => word !== "");
    this.#state.write(slot, `${words.join(" ")}\r\n`);
  }
}

function groupOf({ importGroup = "" }: LinkOptions): string {
  return importGroup;
}

function isInImportGroup(link: LinkOptions, { source }: Pick<Interest, "source">): boolean {
  return source === serviceImport && groupOf(link) !== "";
}

export function isOfLeaf({ kind }: LinkOptions): boolean {
  return kind === linkKind.leaf || kind === linkKind.hub;
}

/**
 * Whether interest in the subject may be advertised, which is the case if the peer may publish to
 * it.
 */
export function mayPeerPublish(
  state: PlainState,
  slot: PlainSlot,
  link: LinkOptions,
  subject: string,
): boolean {
  const isExempt = isOfLeaf(link) && exempt.test(subject);
  return isExempt || (state.permissionsOf(slot)?.listsAllowPublish(subject) ?? true);
}
