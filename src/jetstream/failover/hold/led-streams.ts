// Announces the streams that this server leads, and has the entry servers of every scope hold their messages before it gives one up.
//
//   serving ---> asking ---> held ---> (stopped)
//      ^            |          |
//      +------------+----------+       the handover is abandoned or has failed

import { assert } from "../../../base/assert.ts";
import { idOf, type StreamName } from "../../stream/stream-name.ts";
import { hubInterestPollMillis } from "../timing.ts";
import type { HeldStream } from "./held-stream.ts";
import type { Notice, NoticeLink } from "./notice.ts";
import { sendOnLink } from "./notices.ts";
import type { RoleDeps, RoundRequest, RoundResult } from "./rounds.ts";

/** Two flushes cover two hops. The longest path in a domain has a leaf node link, a gateway, a route and another leaf node link. */
const farRounds = 2;
/** For a notice whose confirmations this server does not wait for. No handover has this round. */
const unawaitedRound = 2 ** 40;

/** With "late", a server or hub has not confirmed in time. With "unsupported", nothing is held because of an older server. */
export type HoldOutcome = "held" | "late" | "unsupported";

/** A stream is "reopening" while it has stopped in order to start again on this server. Each state is a new object. */
type State =
  | { readonly kind: "serving" | "asking" | "reopening" }
  | { readonly kind: "held"; readonly scope: "mesh" | "domain"; readonly isConfirmed: boolean };

interface Led {
  readonly id: string;
  readonly tenure: number;
  stream: HeldStream;
  state: State;
  /** The notice that has made the mesh hold the stream's messages. */
  leaving: Notice | null;
}

type Steps = Generator<RoundRequest, void, RoundResult>;

export const flushing: RoundRequest = {
  scope: "domain",
  notice: (round) => ({ kind: "flushing", round }),
};

export class LedStreams {
  readonly #deps: RoleDeps;
  readonly #led: Map<string, Led> = new Map();
  #lastTenure = 0;
  #isSupported = true;

  constructor(deps: RoleDeps) {
    this.#deps = deps;
  }

  /** The stream has subscribed to its subjects, or its configuration has changed. */
  serving(stream: HeldStream): void {
    const id = idOf(stream);
    const led: Led = this.#led.get(id) ?? {
      id,
      tenure: ++this.#lastTenure,
      stream,
      state: { kind: "serving" },
      leaving: null,
    };
    led.stream = stream;
    this.#led.set(id, led);
    this.review();
    if (led.state.kind === "serving" || led.state.kind === "reopening") {
      this.resume(stream);
    }
  }

  /** Ends any handover, and releases the messages in every scope. The mesh also releases them to the gates of a reopening stream. */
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
      // The flushes follow the stream's subscription interest, which is written at the end of the turn.
      this.#deps.timers.after(0, () => this.#run(led, state, this.#releaseInDomain(led)));
    }
  }

  /** Calls `onDone` when the stream has received the last message that was not held, and never if it stops or resumes first. */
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
  #run(led: Led, state: State, steps: Steps, ...result: [] | [RoundResult]): void {
    const step = this.#led.get(led.id)?.state === state ? steps.next(...result) : null;
    if (step?.done === false) {
      this.#deps.rounds.ask(step.value, (next) => this.#run(led, state, steps, next));
    }
  }

  /** The domain holds the messages if the next leader may be across a leaf node link. Otherwise the hubs do, and then the mesh. */
  *#hold(led: Led, onDone: (outcome: HoldOutcome) => void): Steps {
    const { isPlacedBeyond, clientOf, hubLinksOf, exists, self } = this.#deps;
    const { id, stream, tenure } = led;
    const { account } = stream;
    const finish = (scope: "mesh" | "domain", own: RoundResult, ofHubs?: RoundResult): void => {
      assert(led.state.kind === "asking", "only a stream that has asked for a hold is held");
      const isConfirmed = own.outcome === "agreed";
      led.state = { kind: "held", scope, isConfirmed };
      onDone(isConfirmed && ofHubs?.outcome !== "expired" ? "held" : "late");
    };
    const isLinked = this.#deps.notices.serversOf("domain").length > 1;
    if (isLinked && (this.#deps.holds.get("domain", id) !== null || isPlacedBeyond(stream))) {
      const asked = yield {
        scope: "domain",
        notice: (round) => ({ kind: "asking", account, round }),
      };
      if (asked.outcome !== "refused" && !isPlacedBeyond(stream, asked.clusters)) {
        const isFar = asked.clusters.length > 2;
        const held = yield {
          scope: "domain",
          notice: (round) => ({ kind: "leaving", stream, isFar, round }),
        };
        yield* flushFarLinks(isFar);
        yield { ...flushing, parties: [self().id] };
        return finish("domain", held);
      }
    }
    const leaving = (round: number): Notice => ({ kind: "leaving", stream, tenure, round });
    const mayAskHubs =
      clientOf(account)?.isFedByHub &&
      this.#deps.notices.isSupported("hub") &&
      exists(stream) !== false;
    const parties = mayAskHubs ? hubLinksOf(account) : [];
    const hubs = parties.length > 0 ? yield { scope: "hub", notice: leaving, parties } : undefined;
    const notice = (round: number): Notice => {
      led.leaving = leaving(round);
      return led.leaving;
    };
    this.review();
    if (this.#isSupported) {
      finish("mesh", yield { scope: "mesh", notice }, hubs);
    } else {
      onDone("unsupported");
    }
  }

  *#releaseInDomain({ id }: Led): Steps {
    yield { ...flushing, parties: [this.#deps.self().id] };
    yield* flushFarLinks(this.#deps.holds.get("domain", id)?.spec.isFar === true);
    this.#deps.notices.send("domain", { kind: "release", id });
  }

  /** With `hasSuccessor`, another server is expected to lead the stream next, even without a handover. */
  stopped(name: StreamName, hasSuccessor: boolean, endsReopening = false): void {
    const led = this.#led.get(idOf(name));
    if (led === undefined || (led.state.kind === "reopening" && !endsReopening)) {
      return;
    }
    const { id, stream, tenure, state, leaving } = led;
    this.#led.delete(id);
    for (const link of this.#deps.hubLinksOf(stream.account)) {
      sendOnLink(link, { kind: "gone", id });
    }
    // The notices of a leader across a leaf node link never arrive in this mesh.
    const hasMoved = state.kind === "held" && state.scope === "domain";
    const isGone = !this.#isSupported || this.#deps.exists(stream) === false;
    if (hasMoved) {
      this.#deps.notices.send("mesh", { kind: "left", id, tenure });
    }
    if (hasMoved || isGone || !(hasSuccessor || leaving)) {
      this.#deps.notices.send("mesh", { kind: "gone", id });
    } else if (state.kind === "held" && state.isConfirmed) {
      this.#deps.notices.send("mesh", { kind: "left", id, tenure });
    } else {
      this.#deps.notices.send("mesh", { kind: "deposed", id, round: unawaitedRound });
    }
  }

  // --- the mesh

  /** While an older server could become the next leader, the others must not hold the stream's messages. */
  #noticeOf({ id, stream, tenure, state, leaving }: Led): Notice {
    assert(leaving === null || state.kind !== "serving", "no server holds for a serving stream");
    return this.#isSupported
      ? (leaving ?? { kind: "leading", stream, tenure })
      : { kind: "gone", id };
  }

  /** Announces all streams again if an older server has connected, or the last one has left. */
  review(): void {
    if (this.#isSupported !== this.#deps.isSupported()) {
      this.#isSupported = !this.#isSupported;
      for (const led of this.#led.values()) {
        this.#deps.notices.send("mesh", this.#noticeOf(led));
      }
    }
  }

  onJoined(server: string): void {
    this.review();
    for (const id of this.#isSupported ? this.#led.keys() : []) {
      this.onWanted(server, id);
    }
  }

  stateOf(id: string): State["kind"] | null {
    return this.#led.get(id)?.state.kind ?? null;
  }

  /** Whether all entry servers hold, so that any further message is a copy of one that they have released to the successor. */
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

  /** The hub holds the messages of these streams from the end of the old link until the next one is ready. */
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

  /** The notices follow the stream's subscription interest, which is written at the end of the turn, or over many turns on a new link. */
  #announce(link: NoticeLink, led: Led, delayMillis = 0): void {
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

function* flushFarLinks(isFar: boolean): Steps {
  for (let count = 0; isFar && count < farRounds; count++) {
    yield flushing;
  }
}
