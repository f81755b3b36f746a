// Follows the leaders of one stream on an entry server, and holds its messages while it has none. The next leader first gets what a
// failed one has lost, and then the held messages.

import type { Gradual } from "../../../base/gradual.ts";
import { observed } from "../../../base/holds.ts";
import type { InternalClient } from "../../../broker/internal-client.ts";
import type { PassingMessage } from "../../../broker/message.ts";
import { holdKeyOf, idOf } from "../../stream/stream-name.ts";
import { type LostPublishes, ownPublishes } from "../publishes/lost-publishes.ts";
import type { UncommittedPublish } from "../publishes/repeated-publish.ts";
import { ForwardedPulls, type NoticedFailure } from "../pulls/forwarded-pulls.ts";
import { repeatedAck } from "../pulls/repeated-ack.ts";
import {
  lateResponseMillis,
  leaderQueryMillis,
  maxDetectionMillis,
  maxHoldMillis,
  maxLeaderlessMillis,
  metaLagMillis,
  recentlyHeardMillis,
  repeatWindowMillis,
} from "../timing.ts";
import { type Failovers, recentLogBytes } from "./failovers.ts";
import { type HeldStream, pullPatternOf } from "./held-stream.ts";
import type { Sender } from "./notice.ts";
import type { RoleDeps } from "./rounds.ts";
import type { StreamHold } from "./stream-hold.ts";

const never = Number.POSITIVE_INFINITY;

/** One period in which a server leads the stream. */
interface Tenure {
  readonly leader: Sender;
  readonly number: number;
  /** The leader has replied to everything. */
  isSettled?: boolean;
}

const isOf = (tenure: Tenure | null, server: string, number: number): tenure is Tenure =>
  tenure?.leader.id === server && tenure.number === number;

/** How this server noticed that a leader has failed. */
export type LossCause = "closed" | "silent" | "replaced";

interface Loss extends NoticedFailure {
  readonly tenure: Tenure;
  readonly cause: LossCause | null;
  replacedMillis: number;
  /** The leader has lost nothing if it continues. */
  isOnlySilent: boolean;
  /** Set while the traffic log is read, for which the recovery waits. */
  onRead?: (() => void)[] | null;
  areRepeatable?: boolean;
  /** These wait for the next leader. */
  publishes?: LostPublishes | null;
}

export interface KnownStreamDeps extends RoleDeps {
  readonly failovers: Failovers;
  /** By stream id. A stream removes itself when it is forgotten. */
  readonly known: Map<string, KnownStream>;
}

export class KnownStream {
  stream: HeldStream;
  tenure: Tenure;
  pulls: ForwardedPulls | null = null;
  readonly #id: string;
  readonly #deps: KnownStreamDeps;
  /** The tenure before, whose "left" may arrive after the next leader's notice. */
  #former: Tenure | null = null;
  /** The position in the traffic log from which requests went to the present leader. */
  #logFrom: number;
  /** Set from a leader's failure until its pull requests are resumed. */
  #loss: Loss | null = null;
  /** Each event that makes the stream wait for a leader replaces it, which ends a recovery. */
  #outage = { isRecovering: false };
  #watch: DisposableStack | undefined;

  constructor(deps: KnownStreamDeps, stream: HeldStream, tenure: Tenure) {
    this.#deps = deps;
    this.#id = idOf(stream);
    this.stream = stream;
    this.tenure = tenure;
    this.#logFrom = this.#client?.logPosition ?? 0;
  }

  get hold(): StreamHold | null {
    return this.#deps.holds.get("mesh", this.#id);
  }

  /** Whether the entry servers hold because of a handover, and not of a failure. */
  get isInHandover(): boolean {
    return this.hold !== null && (this.#loss === null || this.#loss.tenure.isSettled === true);
  }

  get #client(): InternalClient | null {
    return this.#deps.clientOf(this.stream.account);
  }

  get #isLedHere(): boolean {
    return this.isLedBy(this.#deps.self().id);
  }

  get #isFar(): boolean {
    return this.tenure.leader.cluster !== this.#deps.self().cluster;
  }

  isLedBy(server: string, number: number = this.tenure.number): boolean {
    return isOf(this.tenure, server, number);
  }

  /** Returns a function to call when the leader's subscription interest has arrived, or null if nothing waits for that. */
  leading(leader: Sender, stream: HeldStream, number: number): (() => void) | null {
    if (this.hold === null && isOf(this.#former, leader.id, number)) {
      // A leader that was frozen does not know of its successor yet.
      return null;
    }
    const isOfOther = leader.id !== this.#deps.self().id;
    if (isOfOther && this.hold?.isReopening) {
      // The new leader has its own copy of some of these messages.
      this.hold.abandon(true);
    } else if (isOfOther && this.#isLedHere && this.hold === null) {
      // This server is about to step down, and no later publish may overtake its uncommitted ones.
      this.openHold();
    }
    if (!this.isLedBy(leader.id, number)) {
      // With a hold, the leader has either announced a handover or is known to have failed.
      this.#failOver(this.hold === null ? "replaced" : null);
      this.hold?.extend();
      this.#former = this.tenure;
      this.tenure = { leader, number };
    }
    const hasNewSubjects = `${this.stream.subjects}` !== `${stream.subjects}`;
    this.stream = stream;
    this.#reviewWatch(hasNewSubjects);
    const outage = this.#outage;
    return this.hold || this.#loss ? (): void => this.#proceed(outage) : null;
  }

  left(server: string, number: number): void {
    if (this.isLedBy(server, number)) {
      this.tenure.isSettled = true;
      this.hold?.renew();
    } else if (isOf(this.#former, server, number)) {
      this.#former.isSettled = true;
    }
  }

  failed(cause: LossCause): void {
    this.openHold()?.leaderFailed();
    this.#failOver(cause);
  }

  /** Calls `onAgreed` if this server could repeat all its publishes to a successor of the silent leader. */
  suspected(onAgreed: () => void): void {
    // Otherwise it is the follower that was cut off.
    if (!this.#deps.hasHeard(this.tenure.leader.id, recentlyHeardMillis)) {
      this.failed("silent");
      const loss = this.#loss;
      const respond = (): unknown => loss?.areRepeatable === false || onAgreed();
      if (loss?.onRead) {
        loss.onRead.push(respond);
      } else {
        respond();
      }
    }
  }

  /** Call it after this server has stepped down. It has lost no pull requests, so the tenure counts as settled. */
  keepUncommitted(publishes: Iterable<UncommittedPublish>): void {
    if (this.hold?.isHolding && this.#loss === null && !this.#outage.isRecovering) {
      const tenure = { leader: this.#deps.self(), number: 0, isSettled: true };
      this.#loss = { ...this.#lossOf(tenure, "closed"), publishes: ownPublishes(publishes) };
    }
  }

  openHold(isReopening = false): StreamHold | null {
    const { stream } = this;
    this.#outage = { isRecovering: false };
    if (!(this.hold || isReopening || this.#deps.isSupported())) {
      return null;
    }
    return this.#deps.holds.hold(this.#id, {
      scope: "mesh",
      account: stream.account,
      stream,
      key: holdKeyOf(stream),
      isReopening,
      onPullRefused: (request) => this.openPulls()?.addRefused(request),
      onTick: (millis) => this.#review(millis),
    });
  }

  openPulls(): ForwardedPulls | null {
    this.pulls ??= this.#client && new ForwardedPulls(this.#client, this.#deps);
    return this.pulls;
  }

  forget(): void {
    this.#deps.known.delete(this.#id);
    this.#outage = { isRecovering: false };
    this.#endLoss();
    this.hold?.abandon();
    this.pulls?.clear();
  }

  #review(leaderlessMillis: number): void {
    const { exists, isSupported, notices } = this.#deps;
    const isThere =
      leaderlessMillis < metaLagMillis ||
      (exists(this.stream, this.tenure.leader) ?? leaderlessMillis < maxLeaderlessMillis);
    if (leaderlessMillis >= maxHoldMillis) {
      this.#failPublishes(this.#loss);
    }
    if (!(isThere && isSupported())) {
      this.forget();
    } else if (leaderlessMillis % leaderQueryMillis === 0) {
      notices.send("mesh", { kind: "wanted", id: this.#id });
    }
  }

  /** Forwarded requests are tracked while another server leads the stream, or may still respond. */
  #reviewWatch(hasNewSubjects = false): void {
    const isWanted = this.#deps.known.get(this.#id) === this && (this.#loss || !this.#isLedHere);
    if (hasNewSubjects || !isWanted) {
      this.#watch?.dispose();
    }
    if (isWanted && this.#watch?.disposed !== false) {
      const add = (pull: PassingMessage): void => this.openPulls()?.add(pull, this.#isFar);
      this.#watch = this.#client?.observe([pullPatternOf(this.stream)], observed.entered, add);
      this.#watch?.use(this.#client?.observe(this.stream.subjects, observed.samples));
    }
  }

  #lossOf(tenure: Tenure, cause: LossCause | null): Loss {
    const nearMillis = cause === "closed" ? 0 : maxDetectionMillis;
    return {
      tenure,
      cause,
      noticedMillis: this.#deps.clock.monotonicMillis(),
      delayMillis: this.#isFar ? repeatWindowMillis(this.#deps.maxRoundTripMillis()) : nearMillis,
      replacedMillis: never,
      isOnlySilent: cause === "silent",
    };
  }

  #failOver(cause: LossCause | null): void {
    const { stream, tenure, hold } = this;
    const until = this.#client?.logPosition ?? 0;
    const from = Math.max(this.#logFrom, cause === "closed" ? until - recentLogBytes : 0);
    const loss = this.#lossOf(tenure, cause);
    this.#logFrom = until;
    this.#outage = { isRecovering: false };
    if (this.#isLedHere) {
      // The log has only the copies that went to plain subscribers. The stream has answered its own clients.
      return;
    }
    if (this.#loss !== null && !this.#loss.tenure.isSettled) {
      this.#loss.isOnlySilent &&= loss.isOnlySilent;
      this.#loss.replacedMillis = never;
    } else if (cause !== null) {
      this.#loss = loss;
    }
    const onRead: (() => void)[] = [];
    loss.onRead = onRead;
    this.#deps.failovers.add({
      stream,
      from,
      until,
      noticedMillis: loss.noticedMillis,
      isSettled: () => tenure.isSettled || this.#deps.known.get(this.#id) !== this,
      repeat: (ack, sentMillis) => {
        const ageMillis = this.#deps.clock.monotonicMillis() - sentMillis;
        if (this.hold === null) {
          this.#client?.release(repeatedAck(ack, ageMillis), holdKeyOf(stream), false);
        } else {
          this.hold.repeatAck(ack, sentMillis);
        }
      },
      onDone: (publishes, areRepeatable) => {
        Object.assign(loss, { publishes, areRepeatable, onRead: null });
        // Without a hold, later publishes have overtaken these.
        if (hold === null || this.hold !== hold || this.#loss !== loss) {
          this.#failPublishes(loss);
        }
        for (const step of onRead) {
          step();
        }
      },
    });
  }

  #proceed(outage: { isRecovering: boolean }): void {
    const loss = this.#loss;
    const isCurrent = (): boolean => this.#outage === outage;
    if (!isCurrent() || outage.isRecovering) {
      return;
    }
    if (loss !== null) {
      loss.replacedMillis = Math.min(loss.replacedMillis, this.#deps.clock.monotonicMillis());
    }
    if (loss?.onRead) {
      loss.onRead.push(() => this.#proceed(outage));
      return;
    }
    // A gateway may end at the former leader, which has only now passed the requests on to its successor.
    const mustWait =
      this.#isFar && (loss?.publishes || (this.pulls && loss && loss.cause !== "closed"));
    const client = this.#client;
    outage.isRecovering = true;
    if (client) {
      this.#deps.later(mustWait ? lateResponseMillis : 0, this.#recover(client, isCurrent), client);
    }
  }

  *#recover(client: InternalClient, isCurrent: () => boolean): Gradual<void> {
    const loss = this.#loss;
    yield* loss !== null && isCurrent() ? this.#repeatPublishes(client, loss) : [];
    yield* (isCurrent() && this.hold?.forwardAcks()) || [];
    if (isCurrent()) {
      const continues = loss?.isOnlySilent && loss.tenure === this.tenure;
      const failure = continues || loss?.tenure.isSettled ? null : loss;
      this.#endLoss();
      yield* this.pulls?.resume(holdKeyOf(this.stream), failure, this.#isFar) ?? [];
      // The fabric counts only deliveries from other servers.
      if (this.#isLedHere) {
        this.pulls?.clear();
      }
    }
    if (isCurrent()) {
      this.#outage.isRecovering = false;
      this.hold?.forward();
    }
  }

  /**
   * A server that leads again gets the originals, unless a link to it has closed. Even then they may still arrive on the old link, so
   * they are repeated only to another server, and only on the links that existed when they were sent.
   */
  *#repeatPublishes(client: InternalClient, loss: Loss): Gradual<void> {
    const { notices, linkedSince } = this.#deps;
    const { leader } = this.tenure;
    const { publishes, noticedMillis } = loss;
    const isReplaced = leader.id !== loss.tenure.leader.id;
    const mayRepeat = isReplaced && !this.hold?.isReopening && notices.isSupported("takeover");
    const sinceMillis = Math.max(
      linkedSince(leader),
      noticedMillis - repeatWindowMillis(this.#deps.maxRoundTripMillis()),
    );
    loss.publishes = null;
    if (publishes && (isReplaced || sinceMillis >= noticedMillis)) {
      const repeats = yield* publishes(this.#deps, client, mayRepeat ? sinceMillis : never);
      if (this.#loss === loss) {
        this.hold?.repeatPublishes(repeats, leader.id);
      }
    }
  }

  #failPublishes(loss: Loss | null): void {
    const client = this.#client;
    if (loss?.publishes && client) {
      const { publishes } = loss;
      loss.publishes = null;
      this.#deps.later(0, publishes(this.#deps, client, never), client);
    }
  }

  #endLoss(): void {
    this.#failPublishes(this.#loss);
    this.#loss = null;
    this.#reviewWatch();
  }
}
