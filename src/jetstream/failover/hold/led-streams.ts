// Announces the streams that this server leads, and has the entry servers of every scope hold their
// messages before it gives one up.
//
//   serving ---> asking ---> held ---> (stopped)
//      ^            |          |
//      +------------+----------+       the handover is abandoned or has failed

import { assert } from "../../../base/assert.ts";
import { idOf, type StreamName } from "../../stream/stream-name.ts";
import { hubInterestPollMillis } from "../timing.ts";
import type { HeldStream } from "./held-stream.ts";
import type { NoticeLink } from "./holding-deps.ts";
import type { Notice } from "./notice.ts";
import { sendOnLink } from "./notices.ts";
import type { RoleDeps, RoundRequest, RoundResult } from "./rounds.ts";

/**
 * Two flushes cover two hops. The longest path in a domain has a leaf node link, a gateway, a route
 * and another leaf node link.
 */
const farRounds = 2;
/** For a notice whose confirmations this server does not wait for. No handover has this round. */
const unawaitedRound = 2 ** 40;

/**
 * With "late", a server or hub has not confirmed in time. With "unsupported", nothing is held
 * because of a server without holds.
 */
export type HoldOutcome = "held" | "late" | "unsupported";

/**
 * A stream is "reopening" while it has stopped in order to start again on this server. Each state
 * is a new object.
 */
type State =
  | { readonly kind: "serving" | "asking" | "reopening" }
  | { readonly kind: "held"; readonly scope: "mesh" | "domain"; readonly isConfirmed: boolean };

interface LedStream {
  readonly id: string;
  readonly tenure: number;
  stream: HeldStream;
  state: State;
  /** The notice that has made the mesh hold the stream's messages. */
  leaving: Notice | null;
}

/**
 * A procedure of several rounds. Each `yield` sends a notice, and continues with the result when
 * its round has ended.
 */
type Steps<Result = void> = Generator<RoundRequest, Result, RoundResult>;

export const flushing: RoundRequest = {
  scope: "domain",
  notice: (round) => ({ kind: "flushing", round }),
};

export class LedStreams {
  readonly #deps: RoleDeps;
  readonly #led: Map<string, LedStream> = new Map();
  #lastTenure = 0;
  #isSupported = true;

  constructor(deps: RoleDeps) {
    this.#deps = deps;
  }

  /** The stream has subscribed to its subjects, or its configuration has changed. */
  serving(stream: HeldStream): void {
    const id = idOf(stream);
    const led: LedStream = this.#led.get(id) ?? {
      id,
      tenure: ++this.#lastTenure,
      stream,
      state: { kind: "serving" },
      leaving: null,
    };
    led.stream = stream;
    this.#led.set(id, led);
    this.checkSupport();
    if (led.state.kind === "serving" || led.state.kind === "reopening") {
      this.resume(stream);
    }
  }

  /**
   * Ends any handover, and releases the messages in every scope. The mesh also releases them to the
   * gates of a reopening stream.
   */
  resume(stream: StreamName, kind: "serving" | "reopening" = "serving"): void {
    const led = this.#led.get(idOf(stream));
    if (led === undefined) {
      return;
    }
    const state = { kind };
    led.state = state;
    led.leaving = null;
    this.#deps.notices.send("mesh", this.#noticeOf(led));
    for (const link of this.#deps.hubLinksOf(stream.account)) {
      this.#announce(link, led);
    }
    if (kind === "serving" && this.#deps.holds.get("domain", led.id) !== null) {
      // The flushes follow the stream's subscription interest, which is written at the end of the
      // turn.
      this.#deps.timers.after(0, () => this.#run(led, state, this.#releaseInDomain(led)));
    }
  }

  /**
   * Calls `onDone` when the stream has received the last message that was not held, and never if it
   * stops or resumes first.
   */
  handOver(stream: StreamName, onDone: (outcome: HoldOutcome) => void): void {
    const led = this.#led.get(idOf(stream));
    if (led === undefined || led.state.kind === "reopening") {
      onDone("unsupported");
    } else {
      led.state = { kind: "asking" };
      this.#run(led, led.state, this.#hold(led, onDone));
    }
  }

  /** Runs the rounds one after another, for as long as the stream remains in the state. */
  #run(led: LedStream, state: State, steps: Steps, ...result: [] | [RoundResult]): void {
    if (this.#led.get(led.id)?.state !== state) {
      return;
    }
    const step = steps.next(...result);
    if (!step.done) {
      this.#deps.rounds.ask(step.value, (next) => this.#run(led, state, steps, next));
    }
  }

  /**
   * The domain holds the messages if the next leader may be across a leaf node link. Otherwise the
   * hubs do, and then the mesh.
   */
  *#hold(led: LedStream, onDone: (outcome: HoldOutcome) => void): Steps {
    // All rounds describe the stream as it is now, even if its configuration changes between them.
    const { stream, tenure } = led;
    const inDomain = yield* this.#holdInDomain(led);
    if (inDomain !== null) {
      enterHeld(led, "domain", inDomain);
      onDone(inDomain.outcome === "agreed" ? "held" : "late");
      return;
    }
    const atHubs = yield* this.#holdAtHubs(stream, tenure);
    this.checkSupport();
    if (!this.#isSupported) {
      onDone("unsupported");
      return;
    }
    const inMesh = yield* this.#holdInMesh(led, stream);
    enterHeld(led, "mesh", inMesh);
    onDone(inMesh.outcome === "agreed" && atHubs?.outcome !== "expired" ? "held" : "late");
  }

  /**
   * Returns null if the stream stays on this side of the leaf node links, or if the domain cannot
   * hold its messages.
   */
  *#holdInDomain({ id, stream }: LedStream): Steps<RoundResult | null> {
    const { notices, holds, isPlacedBeyond, self } = this.#deps;
    const { account } = stream;
    if (notices.otherServersOf("domain").length === 0) {
      return null;
    }
    if (holds.get("domain", id) === null && !isPlacedBeyond(stream)) {
      return null;
    }
    const asked = yield {
      scope: "domain",
      notice: (round) => ({ kind: "asking", account, round }),
    };
    if (asked.outcome === "refused" || isPlacedBeyond(stream, asked.clusters)) {
      return null;
    }
    const isFar = asked.clusters.length > 2;
    const held = yield {
      scope: "domain",
      notice: (round) => ({ kind: "leaving", stream, isFar, round }),
    };
    yield* flushFarLinks(isFar);
    yield { ...flushing, parties: [self().id] };
    return held;
  }

  /** Returns null if no hub is asked. */
  *#holdAtHubs(stream: HeldStream, tenure: number): Steps<RoundResult | null> {
    const { notices, clientOf, hubLinksOf, exists } = this.#deps;
    const mayAskHubs =
      clientOf(stream.account)?.isFedByHub &&
      notices.isSupported("hub") &&
      exists(stream) !== false;
    const parties = mayAskHubs ? hubLinksOf(stream.account) : [];
    if (parties.length === 0) {
      return null;
    }
    const notice = (round: number): Notice => ({ kind: "leaving", stream, tenure, round });
    return yield { scope: "hub", notice, parties };
  }

  *#holdInMesh(led: LedStream, stream: HeldStream): Steps<RoundResult> {
    const notice = (round: number): Notice => {
      led.leaving = { kind: "leaving", stream, tenure: led.tenure, round };
      return led.leaving;
    };
    return yield { scope: "mesh", notice };
  }

  *#releaseInDomain({ id }: LedStream): Steps {
    yield { ...flushing, parties: [this.#deps.self().id] };
    yield* flushFarLinks(this.#deps.holds.get("domain", id)?.spec.isFar === true);
    this.#deps.notices.send("domain", { kind: "release", id });
  }

  /**
   * With `hasSuccessor`, another server is expected to lead the stream next, even without a
   * handover.
   */
  stopped(name: StreamName, hasSuccessor: boolean): void {
    const led = this.#led.get(idOf(name));
    if (led !== undefined && led.state.kind !== "reopening") {
      this.#endTenure(led, hasSuccessor);
    }
  }

  /** The stream has stopped in order to start again on this server, but has not done so. */
  abandonReopening(name: StreamName): void {
    const led = this.#led.get(idOf(name));
    if (led !== undefined) {
      this.#endTenure(led, false);
    }
  }

  #endTenure(led: LedStream, hasSuccessor: boolean): void {
    const { id, stream, tenure, state, leaving } = led;
    this.#led.delete(id);
    for (const link of this.#deps.hubLinksOf(stream.account)) {
      sendOnLink(link, { kind: "gone", id });
    }
    // The notices of a leader across a leaf node link never arrive in this mesh.
    const hasMoved = state.kind === "held" && state.scope === "domain";
    const isGone = !this.#isSupported || this.#deps.exists(stream) === false;
    const expectsSuccessor = hasSuccessor || leaving !== null;
    if (hasMoved) {
      this.#deps.notices.send("mesh", { kind: "left", id, tenure });
      this.#deps.notices.send("mesh", { kind: "gone", id });
    } else if (isGone || !expectsSuccessor) {
      this.#deps.notices.send("mesh", { kind: "gone", id });
    } else if (state.kind === "held" && state.isConfirmed) {
      this.#deps.notices.send("mesh", { kind: "left", id, tenure });
    } else {
      this.#deps.notices.send("mesh", { kind: "deposed", id, round: unawaitedRound });
    }
  }

  // --- the mesh

  /**
   * While a server without holds could become the next leader, the others must not hold the
   * stream's messages.
   */
  #noticeOf({ id, stream, tenure, state, leaving }: LedStream): Notice {
    assert(leaving === null || state.kind !== "serving", "no server holds for a serving stream");
    return this.#isSupported
      ? (leaving ?? { kind: "leading", stream, tenure })
      : { kind: "gone", id };
  }

  /**
   * Announces all streams again if a server without holds has connected, or the last one has left.
   */
  checkSupport(): void {
    if (this.#isSupported !== this.#deps.isSupported()) {
      this.#isSupported = !this.#isSupported;
      for (const led of this.#led.values()) {
        this.#deps.notices.send("mesh", this.#noticeOf(led));
      }
    }
  }

  onJoined(server: string): void {
    this.checkSupport();
    if (!this.#isSupported) {
      return;
    }
    for (const id of this.#led.keys()) {
      this.onWanted(server, id);
    }
  }

  stateOf(id: string): State["kind"] | null {
    return this.#led.get(id)?.state.kind ?? null;
  }

  /**
   * Whether all entry servers hold, so that any further message is a copy of one that they have
   * released to the successor.
   */
  isHandedOver(stream: StreamName): boolean {
    const state = this.#led.get(idOf(stream))?.state;
    const isFedByHub = this.#deps.clientOf(stream.account)?.isFedByHub;
    return state?.kind === "held" && state.isConfirmed && !isFedByHub;
  }

  /** During a handover, the response renews the server's hold. */
  onWanted(server: string, id: string): void {
    const led = this.#led.get(id);
    if (led !== undefined) {
      this.#deps.notices.send("mesh", this.#noticeOf(led), [server]);
    }
  }

  // --- hubs

  onLinked(link: NoticeLink): void {
    for (const led of this.#led.values()) {
      if (led.stream.account === link.account?.name) {
        this.#announce(link, led);
      }
    }
  }

  /**
   * The hub holds the messages of these streams from the end of the old link until the next one is
   * ready.
   */
  onLinkMove(link: NoticeLink, hasArrived: boolean, streams: readonly HeldStream[]): void {
    for (const stream of streams) {
      const id = idOf(stream);
      if (!hasArrived) {
        sendOnLink(link, { kind: "leaving", stream, round: unawaitedRound });
      } else if ((this.#led.get(id)?.state.kind ?? "serving") === "serving") {
        sendOnLink(link, { kind: "release", id });
      }
    }
  }

  /**
   * The notices follow the stream's subscription interest, which is written at the end of the turn,
   * or over many turns on a new link.
   */
  #announce(link: NoticeLink, led: LedStream, delayMillis = 0): void {
    const { timers, hasRoutes, isSupported } = this.#deps;
    timers.after(delayMillis, () => {
      const { id, stream, tenure, state } = led;
      const isServing = this.#led.get(id) === led && state.kind === "serving";
      if (isServing && link.isSendingInterest) {
        this.#announce(link, led, hubInterestPollMillis);
      } else if (isServing) {
        sendOnLink(link, { kind: "release", id });
        // A single server has no successor, and an older one would not end the hold.
        if (hasRoutes() && isSupported()) {
          sendOnLink(link, { kind: "leading", stream, tenure });
        }
      }
    });
  }
}

function enterHeld(led: LedStream, scope: "mesh" | "domain", { outcome }: RoundResult): void {
  assert(led.state.kind === "asking", "only a stream that has asked for a hold is held");
  led.state = { kind: "held", scope, isConfirmed: outcome === "agreed" };
}

function* flushFarLinks(isFar: boolean): Steps {
  for (let count = 0; isFar && count < farRounds; count++) {
    yield flushing;
  }
}
