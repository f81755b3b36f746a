// Acts on the notices that a server receives, including its own. Notices travel on other
// connections than the streams' messages and subscription interest, so some take effect only after
// a flush of the links to their sender.

import { unreachable } from "../../../base/assert.ts";
import { moveHoldKey } from "../../../base/holds.ts";
import { holdKeyOf, idOf } from "../../stream/stream-name.ts";
import { type HeldStream, haveSameSubjects, overlap } from "./held-stream.ts";
import type { Sender } from "./holding-deps.ts";
import { type KnownStreamDeps, knownStreamOf } from "./known-stream.ts";
import type { LeafHolds } from "./leaf-holds.ts";
import { flushing, type LedStreams } from "./led-streams.ts";
import type { Notice, Scope } from "./notice.ts";

export interface NoticeHandlerDeps extends KnownStreamDeps {
  readonly led: LedStreams;
  readonly leaves: LeafHolds;
  /** A stream has a leader again, and its held messages are about to be forwarded. */
  readonly onLeaderReachable: (stream: HeldStream) => void;
}

/** The origin of some notices, and the steps that they have postponed until the flush. */
interface Arrival {
  readonly scope: Scope;
  readonly from: Sender;
  readonly afterFlush: (() => void)[];
}

type NoticeOf<Kind> = Extract<Notice, { kind: Kind }>;

export class NoticeHandler {
  readonly #deps: NoticeHandlerDeps;

  constructor(deps: NoticeHandlerDeps) {
    this.#deps = deps;
  }

  handle(scope: Scope, from: Sender, notices: readonly Notice[]): void {
    const arrival: Arrival = { scope, from, afterFlush: [] };
    for (const notice of notices) {
      this.#dispatch(arrival, notice);
    }
    if (arrival.afterFlush.length === 0) {
      return;
    }
    const onFlushed = (): void => {
      for (const step of arrival.afterFlush) {
        step();
      }
    };
    if (scope === "domain") {
      this.#deps.flushLinks("domain", onFlushed);
    } else if (this.#isSelf(from)) {
      onFlushed();
    } else {
      this.#deps.flushLinks(from, onFlushed);
    }
  }

  #dispatch(arrival: Arrival, notice: Notice): void {
    const { from } = arrival;
    switch (notice.kind) {
      case "leading":
        this.#onLeading(arrival, notice);
        break;
      case "leaving":
        this.#onLeaving(arrival, notice);
        break;
      case "left":
        this.#deps.known.get(notice.id)?.left(from.id, notice.tenure);
        break;
      case "deposed":
        this.#onDeposed(arrival, notice);
        break;
      case "suspect":
        this.#onSuspect(arrival, notice);
        break;
      case "takeover":
        this.#onTakeover(arrival, notice);
        break;
      case "gone":
        this.#onGone(arrival, notice);
        break;
      case "wanted":
        this.#onWanted(arrival, notice);
        break;
      case "asking":
        this.#onAsking(arrival, notice);
        break;
      case "flushing":
        this.#confirmAfterFlush(arrival, "", notice.round);
        break;
      case "holding":
        this.#deps.rounds.onResponse(notice, from.id, from.cluster);
        break;
      case "release":
        // Another server of a hub may still have the former leader's link.
        this.#deps.leaves.forgetLeader(notice.id);
        this.#release(arrival, notice.id);
        break;
      case "cancel":
        this.#release(arrival, notice.id);
        break;
      default:
        unreachable(notice);
    }
  }

  #onLeading({ from, afterFlush }: Arrival, { stream, tenure }: NoticeOf<"leading">): void {
    const id = idOf(stream);
    // The stream's own notice is early if it only resumes in order to be reopened.
    if (this.#deps.led.stateOf(id) === "reopening" && this.#isSelf(from)) {
      return;
    }
    const before = this.#deps.known.get(id)?.stream;
    if (before === undefined || !haveSameSubjects(before, stream)) {
      this.#forgetOverlapping(stream);
    }
    const recover = knownStreamOf(this.#deps, stream, from, tenure).leading(from, stream, tenure);
    if (recover !== null) {
      afterFlush.push(() => this.#deps.onLeaderReachable(stream), recover);
    }
  }

  /** A stream can take over the subjects of another only after that one was deleted. */
  #forgetOverlapping(stream: HeldStream): void {
    for (const { spec } of this.#deps.holds.of("mesh")) {
      const other = spec.stream;
      if (other.name !== stream.name && other.domain === stream.domain && overlap(other, stream)) {
        this.#deps.known.get(idOf(other))?.forget();
      }
    }
  }

  #onLeaving(arrival: Arrival, notice: NoticeOf<"leaving">): void {
    const { scope, from } = arrival;
    const { stream, round, site, tenure = 0, isFar = false } = notice;
    if (site !== undefined) {
      const idAtHub = this.#deps.leaves.hold(site, stream, round);
      this.#confirmAfterFlush(arrival, idAtHub, round);
      return;
    }
    const id = idOf(stream);
    if (scope === "mesh") {
      const known = knownStreamOf(this.#deps, stream, from, tenure);
      if (known.isLedBy(from.id)) {
        known.openHold()?.renew();
      }
    } else {
      const key = moveHoldKey(holdKeyOf(stream));
      this.#deps.holds.hold(id, { scope, account: stream.account, stream, key, isFar })?.renew();
    }
    this.#confirmAfterFlush(arrival, id, round);
  }

  #onDeposed(arrival: Arrival, { id, round }: NoticeOf<"deposed">): void {
    const known = this.#deps.known.get(id);
    if (known?.isLedBy(arrival.from.id)) {
      known.failed("replaced");
      if (this.#isSelf(arrival.from)) {
        known.hold?.keepStrays();
      }
    }
    this.#confirmAfterFlush(arrival, id, round);
  }

  #onSuspect(arrival: Arrival, { id, former, tenure, round }: NoticeOf<"suspect">): void {
    const known = this.#deps.known.get(id);
    const agree = (): void => this.#respond(arrival, { id, round, agrees: true });
    if (known?.isLedBy(former, tenure)) {
      known.suspected(agree);
    } else {
      agree();
    }
  }

  #onTakeover(arrival: Arrival, { id, former, tenure, round }: NoticeOf<"takeover">): void {
    const known = this.#deps.known.get(id);
    if (known?.isLedBy(former, tenure)) {
      known.failed("replaced");
    }
    this.#confirmAfterFlush(arrival, id, round);
  }

  #onGone({ from }: Arrival, { id }: NoticeOf<"gone">): void {
    const known = this.#deps.known.get(id);
    if (known === undefined || known.hold?.isReopening) {
      return;
    }
    // The notice of a deleted stream may arrive after that of a new stream with the same name,
    // which another server leads.
    if (known.hold !== null || known.isLedBy(from.id)) {
      known.forget();
    }
  }

  #onWanted({ from, afterFlush }: Arrival, { id }: NoticeOf<"wanted">): void {
    const { led } = this.#deps;
    if (led.stateOf(id) !== null) {
      // During the flush, a leader that was frozen learns whether it has been replaced.
      afterFlush.push(() => led.onWanted(from.id, id));
    }
  }

  #onAsking(arrival: Arrival, { account, round }: NoticeOf<"asking">): void {
    const { hubLinksOf, notices } = this.#deps;
    const allHubsShareJetStream = hubLinksOf(account).every((link) => link.takesMoves);
    const agrees = allHubsShareJetStream && notices.isSupported(arrival.scope);
    this.#respond(arrival, { id: "", round, agrees });
  }

  /** Ends a hold of a hub or a domain. */
  #release({ scope, afterFlush }: Arrival, id: string): void {
    const { holds, notices, rounds, self } = this.#deps;
    const forward = holds.get(scope, id)?.prepareToForward() ?? null;
    if (scope === "domain" && forward !== null) {
      // As a round, the flush also ends if one of the many links closes.
      rounds.ask({ ...flushing, parties: [self().id] }, forward);
      return;
    }
    if (rounds.expire(id)) {
      // Some servers may get this server's notice of the failure after the release.
      notices.send(scope, { kind: "cancel", id }, notices.otherServersOf(scope));
    }
    if (forward !== null) {
      afterFlush.push(forward);
    }
  }

  /** After the flush, the sender has received every message that this server did not hold. */
  #confirmAfterFlush(arrival: Arrival, id: string, round: number): void {
    arrival.afterFlush.push(() => this.#respond(arrival, { id, round, agrees: true }));
  }

  #respond({ scope, from }: Arrival, response: Omit<NoticeOf<"holding">, "kind">): void {
    this.#deps.notices.send(scope, { kind: "holding", ...response }, [from.id]);
  }

  #isSelf(server: Sender): boolean {
    return server.id === this.#deps.self().id;
  }
}
