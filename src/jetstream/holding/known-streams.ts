// Tracks the leader of every stream, and holds the messages that enter the cluster at this server while a stream has none. After a
// leader has failed, it makes up for what that leader lost (failovers.ts).

import { readableText } from "../../base/byte-text.ts";
import type { Gradual } from "../../base/gradual.ts";
import type { InternalClient } from "../../broker/internal-client.ts";
import type { PassingMessage } from "../../broker/message.ts";
import { collide } from "../../subjects/overlap.ts";
import { repeatedAck } from "../consumer/ack/repeated-ack.ts";
import type { UncommittedPublish } from "../stream/publish/repeated-publish.ts";
import type { OpenPull } from "../stream/receiver-state.ts";
import { holdKeyOf, idOf, type StreamName } from "../stream/stream-name.ts";
import { Failovers, graceMillis, maxRepeatedMillis, recentLogBytes } from "./failovers.ts";
import { ForwardedPulls, type NoticedFailure } from "./forwarded-pulls.ts";
import { type HeldStream, pullPrefix } from "./held-stream.ts";
import type { HoldingDeps } from "./holding-deps.ts";
import type { Holds } from "./holds.ts";
import { type LostPublishes, ownPublishes } from "./lost-publishes.ts";
import type { Sender } from "./notice.ts";
import type { Notices } from "./notices.ts";
import { maxHoldMillis, type StreamHold, tickMillis } from "./stream-hold.ts";

/** A server that holds messages asks for the stream's leader after this many ticks, in case a notice was lost. */
const askTicks = 5;
/** The meta state of this server may lag behind the notice of a new stream by this much. */
const metaLagMillis = 1000;
/** The time in which a server notices that a leader has fallen silent, or learns of its successor. */
const maxNoticeMillis = 3000;
/** A server that cannot tell whether a stream still exists forgets it after this long without a leader. */
const maxLeaderlessMillis = 60_000;
const never = Number.POSITIVE_INFINITY;

/** One period in which a server leads a stream. */
interface Tenure {
  readonly leader: Sender;
  readonly number: number;
  /** The position in the traffic log from which requests went to this leader. */
  logFrom: number;
  /** The leader has replied to everything. */
  isSettled: boolean;
}

/** How this server noticed that a leader has failed. */
export type LossCause = "closed" | "silent" | "replaced";

interface Loss extends NoticedFailure {
  readonly tenure: Tenure;
  replacedMillis: number;
  /** The leader has lost nothing if it continues. */
  isOnlySilent: boolean;
  /** Set while the repeated messages are prepared, which must go before the held messages and the resumed pull requests. */
  onRepeated: (() => void) | null;
  /** The publishes that wait for the next leader. */
  lost: LostPublishes | null;
}

interface Known {
  readonly id: string;
  stream: HeldStream;
  tenure: Tenure;
  /** The tenure before, whose "left" may arrive after the next leader's notice. */
  former: Tenure | null;
  hold: StreamHold | null;
  pulls: ForwardedPulls | null;
  /** Set from a leader's failure until its pull requests are resumed. */
  loss: Loss | null;
  /** Counts the events that make the stream wait for a leader. */
  outages: number;
}

/** The streams of one account that other servers lead, by name. */
interface Watch {
  readonly streams: Map<string, Known>;
  readonly subscription: Disposable;
}

export class KnownStreams implements Disposable {
  readonly #deps: HoldingDeps;
  readonly #notices: Notices;
  readonly #failovers: Failovers;
  readonly #known: Map<string, Known> = new Map();
  readonly #holding: Set<Known> = new Set();
  readonly #watches: Map<string, Watch> = new Map();
  readonly #holds: Holds;

  constructor(deps: HoldingDeps, notices: Notices, holds: Holds) {
    this.#deps = deps;
    this.#notices = notices;
    this.#failovers = new Failovers(deps);
    this.#holds = holds;
  }

  /** The accounts whose requests to routes and gateways are logged. */
  get loggedAccounts(): readonly string[] {
    return [...this.#watches.keys()];
  }

  /** Whether a stream of any server replies to publishes on this subject, which is byte text. It searches all streams. */
  acknowledges(account: string, subject: string): boolean {
    const subjects = [readableText(subject)];
    const streams = this.#known.values().map(({ stream }) => stream);
    return streams.some((one) => one.acknowledges && overlap(one, { account, subjects }));
  }

  // --- notices

  /** Returns a function to call when the leader's subscription interest has arrived, or null if nothing waits for that. */
  leading(leader: Sender, stream: HeldStream, number: number): (() => void) | null {
    const hasNewSubjects =
      `${this.#known.get(idOf(stream))?.stream.subjects}` !== `${stream.subjects}`;
    const known = this.#note(leader, stream, number);
    const { hold, outages, tenure } = known;
    if (hold?.isReopening && leader.id !== this.#deps.self().id) {
      // The new leader has its own copy of some of these messages.
      hold.abandon(true);
    }
    for (const other of hasNewSubjects ? this.#holding : []) {
      // A stream can take over the subjects of another only after that one was deleted.
      if (
        other !== known &&
        other.stream.domain === stream.domain &&
        overlap(other.stream, stream)
      ) {
        this.#forget(other);
      }
    }
    const isCurrent = (): boolean => known.outages === outages;
    const resume = (): unknown =>
      isCurrent() && this.#deps.recover(stream.account, () => this.#resumePulls(known, isCurrent));
    const proceed = (): void => {
      const { loss, pulls } = known;
      if (loss !== null && isCurrent() && known.tenure === tenure) {
        loss.replacedMillis = Math.min(loss.replacedMillis, this.#deps.clock.monotonicMillis());
      }
      if (loss?.onRepeated) {
        loss.onRepeated = proceed;
      } else if (loss?.lost && isCurrent()) {
        loss.onRepeated = proceed;
        // A gateway may end at the former leader, which has only now passed the publishes on. Their responses may be errors.
        this.#deps.timers.after(this.#isFar(known) ? graceMillis : 0, () =>
          this.#deps.recover(stream.account, () => this.#repeatPublishes(known, loss)),
        );
      } else if (pulls === null && isCurrent()) {
        this.#endLoss(known);
        known.hold?.forward();
      } else if (loss?.delayMillis && this.#isFar(known)) {
        // The gateway may end at the frozen leader, which has only now passed the requests on to its successor.
        this.#deps.timers.after(graceMillis, resume);
      } else {
        resume();
      }
    };
    return hold === null && known.loss === null ? null : proceed;
  }

  /**
   * A server that leads again gets the originals, unless a link to it has closed. Even then they may still arrive on the old link, so
   * they are repeated only to another server, and only on the links that existed when they were sent.
   */
  *#repeatPublishes(known: Known, loss: Loss): Gradual<void> {
    const { hold, tenure } = known;
    const { lost, noticedMillis } = loss;
    const isReplaced = tenure.leader.id !== loss.tenure.leader.id;
    const mayRepeat = isReplaced && !hold?.isReopening && this.#notices.isSupported("takeover");
    const sinceMillis = Math.max(
      this.#deps.linkedSince(tenure.leader),
      noticedMillis - maxRepeatedMillis,
    );
    loss.lost = null;
    if (lost !== null && (isReplaced || sinceMillis >= noticedMillis)) {
      const repeats = yield* lost(this.#deps, mayRepeat ? sinceMillis : never);
      known.loss === loss && hold?.repeatPublishes(repeats, tenure.leader.id);
    }
    endRepeating(loss);
  }

  #failPublishes({ stream }: Known, loss: Loss | null): void {
    const steps = loss?.lost?.(this.#deps, never);
    if (loss && steps) {
      loss.lost = null;
      this.#deps.recover(stream.account, function* () {
        yield* steps;
      });
    }
  }

  #endLoss(known: Known): void {
    this.#failPublishes(known, known.loss);
    known.loss = null;
    this.#watch(this.#known.get(known.id) ?? known);
  }

  *#resumePulls(known: Known, isCurrent: () => boolean): Gradual<void> {
    yield* (isCurrent() && known.hold?.forwardAcks()) || [];
    if (!isCurrent()) {
      return;
    }
    const { pulls, loss, stream } = known;
    this.#endLoss(known);
    const isLost =
      loss?.tenure.isSettled === false && !(loss.isOnlySilent && loss.tenure === known.tenure);
    yield* pulls?.resume(holdKeyOf(stream), isLost ? loss : null, this.#isFar(known)) ?? [];
    if (known.tenure.leader.id === this.#deps.self().id) {
      // The fabric counts only deliveries from other servers.
      this.#dropPulls(known);
    }
    if (isCurrent()) {
      known.hold?.forward();
    }
  }

  #isFar({ tenure }: Known): boolean {
    return tenure.leader.cluster !== this.#deps.self().cluster;
  }

  #dropPulls(known: Known): void {
    known.pulls?.[Symbol.dispose]();
    known.pulls = null;
  }

  leaving(leader: Sender, stream: HeldStream, number: number): void {
    const known = this.#known.get(idOf(stream)) ?? this.#note(leader, stream, number);
    if (known.tenure.leader.id === leader.id) {
      this.#hold(known, false);
      known.hold?.renew();
    }
  }

  left(leader: Sender, id: string, number: number): void {
    const known = this.#known.get(id);
    const tenure = [known?.tenure, known?.former].find(
      (one) => one?.leader.id === leader.id && one.number === number,
    );
    if (known !== undefined && tenure) {
      tenure.isSettled = true;
      if (tenure === known.tenure) {
        known.hold?.renew();
      }
    }
  }

  /** The notice of a deleted stream may arrive after that of a new stream with the same name. */
  gone(leader: Sender, id: string): void {
    const known = this.#known.get(id);
    if (
      known !== undefined &&
      (known.hold === null ? known.tenure.leader.id === leader.id : !known.hold.isReopening)
    ) {
      this.#forget(known);
    }
  }

  serverJoined(): void {
    for (const { hold } of this.#holding) {
      hold?.serverJoined();
    }
  }

  /** A link to the server has closed, or the server has stopped answering. */
  lost(server: string, cause: LossCause): void {
    for (const known of this.#known.values()) {
      if (known.tenure.leader.id === server) {
        this.#failed(known, cause);
      }
    }
  }

  deposed(leader: Sender, id: string): void {
    const known = this.#known.get(id);
    if (known?.tenure.leader.id === leader.id) {
      this.#failed(known, "replaced");
      leader.id === this.#deps.self().id && known.hold?.keepStrays();
    }
  }

  /** The tenure that this server's election ends, unless a handover has already made the entry servers hold. */
  failedTenure(id: string): { readonly former: string; readonly tenure: number } | null {
    const known = this.#known.get(id);
    return known && (known.hold === null || known.loss?.tenure.isSettled === false)
      ? { former: known.tenure.leader.id, tenure: known.tenure.number }
      : null;
  }

  takenOver(id: string, former: string, number: number): void {
    const known = this.#known.get(id);
    if (known?.tenure.leader.id === former && known.tenure.number === number) {
      this.#failed(known, "replaced");
    }
  }

  #failed(known: Known, cause: LossCause): void {
    this.#hold(known, false);
    known.hold?.leaderFailed();
    this.#failOver(known, cause);
    known.tenure.logFrom = this.#logPosition(known.stream);
  }

  // --- streams of this server

  /** Call it after this server has stepped down. It has lost no pull requests, so the tenure counts as settled. */
  keepUncommitted(stream: StreamName, publishes: Iterable<UncommittedPublish>): void {
    const known = this.#known.get(idOf(stream));
    if (known?.hold && known.loss === null && known.tenure.leader.id === this.#deps.self().id) {
      const loss = this.#lossOf({ ...known.tenure, isSettled: true }, "closed");
      known.loss = { ...loss, onRepeated: null, lost: ownPublishes(known.stream, publishes) };
    }
  }

  /** Takes the stream's place until `reopened`. Call it before the stream stops. */
  reopening(stream: HeldStream): void {
    const known = this.#known.get(idOf(stream)) ?? this.#note(this.#deps.self(), stream, 0);
    if (known.hold?.isReopening !== true) {
      this.#hold(known, true);
    }
  }

  reopened(id: string, isServed: boolean): void {
    const known = this.#known.get(id);
    if (known?.hold?.isReopening) {
      isServed ? known.hold.forward() : this.#forget(known);
    }
  }

  handedOver(stream: StreamName, pulls: readonly OpenPull[]): void {
    const known = this.#known.get(idOf(stream));
    const client = this.#deps.clientOf(stream.account);
    for (const pull of pulls) {
      if (known !== undefined && client?.isImportedReply(pull.reply)) {
        known.pulls ??= new ForwardedPulls(client, this.#deps);
        known.pulls.addOpen(pull, `${pullPrefix}${stream.name}.${pull.consumer}`);
      }
    }
  }

  /** For a stopping server whose clients have left. Returns whether it has sent a status. */
  endImportedPulls(): boolean {
    return [...this.#known.values()].filter(({ pulls }) => pulls?.endImported()).length > 0;
  }

  /** Call before the account is closed. Without a name, it applies to all accounts. */
  dropAccount(name?: string): void {
    for (const known of this.#known.values()) {
      if (known.stream.account === (name ?? known.stream.account)) {
        this.#forget(known);
      }
    }
  }

  // --- leaders

  #note(leader: Sender, stream: HeldStream, number: number): Known {
    const id = idOf(stream);
    const tenure = { leader, number, logFrom: this.#logPosition(stream), isSettled: false };
    const known = this.#known.get(id) ?? {
      id,
      stream,
      tenure,
      former: null,
      hold: null,
      pulls: null,
      loss: null,
      outages: 0,
    };
    this.#known.set(id, known);
    if (known.tenure.leader.id !== leader.id || known.tenure.number !== number) {
      // With a hold, the leader has either announced a handover or is known to have failed.
      this.#failOver(known, known.hold === null ? "replaced" : null);
      known.hold?.extend();
      known.former = known.tenure;
      known.tenure = tenure;
    }
    known.stream = stream;
    this.#watch(known);
    return known;
  }

  #logPosition(stream: HeldStream): number {
    return this.#deps.clientOf(stream.account)?.logPosition ?? 0;
  }

  #lossOf(tenure: Tenure, cause: LossCause | null): Loss {
    return {
      tenure,
      noticedMillis: this.#deps.clock.monotonicMillis(),
      delayMillis: cause === "closed" ? 0 : maxNoticeMillis,
      replacedMillis: never,
      isOnlySilent: cause === "silent",
      onRepeated: () => undefined,
      lost: null,
    };
  }

  #failOver(known: Known, cause: LossCause | null): void {
    const { stream, tenure, hold } = known;
    if (tenure.leader.id === this.#deps.self().id) {
      // The log has only the copies that went to plain subscribers. The stream has answered its own clients.
      return;
    }
    const loss = this.#lossOf(tenure, cause);
    if (known.loss?.tenure.isSettled === false) {
      known.loss.isOnlySilent &&= loss.isOnlySilent;
      known.loss.replacedMillis = loss.replacedMillis;
    } else if (cause !== null) {
      known.loss = loss;
    }
    const until = this.#logPosition(stream);
    this.#failovers.add({
      stream,
      from: Math.max(tenure.logFrom, cause === "closed" ? until - recentLogBytes : 0),
      until,
      noticedMillis: loss.noticedMillis,
      onDone: (lost) => {
        loss.lost = lost ?? null;
        // Without a hold, later publishes have overtaken these.
        if (hold === null || known.hold !== hold || known.loss !== loss) {
          this.#failPublishes(known, loss);
        }
        endRepeating(loss);
      },
      isSettled: () => tenure.isSettled || this.#known.get(known.id) !== known,
      repeat: (ack, sentMillis, client) => {
        const ageMillis = this.#deps.clock.monotonicMillis() - sentMillis;
        known.hold === null
          ? client.release(repeatedAck(ack, ageMillis), holdKeyOf(stream), false)
          : known.hold.repeatAck(ack, sentMillis);
      },
    });
  }

  /** An account's forwarded requests are tracked while another server leads one of its streams, or may still respond. */
  #watch(known: Known): void {
    const isRemote =
      this.#known.has(known.id) &&
      (known.loss !== null || known.tenure.leader.id !== this.#deps.self().id);
    const { account, name } = known.stream;
    let watch = this.#watches.get(account);
    const client = this.#deps.clientOf(account);
    if (isRemote && watch === undefined && client !== null) {
      const streams: Map<string, Known> = new Map();
      const deliver = (pull: PassingMessage): void => this.#notePull(streams, client, pull);
      watch = { streams, subscription: client.watchForwarded(`${pullPrefix}*.*`, deliver) };
      this.#watches.set(account, watch);
    }
    if (isRemote) {
      watch?.streams.set(name, known);
    } else if (watch?.streams.delete(name) && watch.streams.size === 0) {
      watch.subscription[Symbol.dispose]();
      this.#watches.delete(account);
    }
  }

  #notePull(streams: Map<string, Known>, client: InternalClient, pull: PassingMessage): void {
    const { subject } = pull;
    const known = streams.get(subject.slice(pullPrefix.length, subject.lastIndexOf(".")));
    if (known !== undefined) {
      known.pulls ??= new ForwardedPulls(client, this.#deps);
      known.pulls.add(pull, subject, this.#isFar(known));
    }
  }

  // --- holds

  #hold(known: Known, isReopening: boolean): void {
    const { id, stream } = known;
    const client = this.#deps.clientOf(stream.account);
    known.outages++;
    if (client === null || !(known.hold || isReopening || this.#deps.isSupported())) {
      return;
    }
    this.#holding.add(known);
    known.hold = this.#holds.hold(id, {
      scope: "mesh",
      account: stream.account,
      stream,
      key: holdKeyOf(stream),
      isReopening,
      onPullRefused: (request) => {
        known.pulls ??= new ForwardedPulls(client, this.#deps);
        known.pulls.addRefused(request);
      },
      onTick: (ticks) => this.#review(known, ticks),
      onEnded: () => {
        known.hold = null;
        this.#holding.delete(known);
      },
    });
  }

  #review(known: Known, ticks: number): void {
    const { exists, isSupported } = this.#deps;
    const { id, stream, tenure } = known;
    const millis = ticks * tickMillis;
    const isThere =
      millis < metaLagMillis || (exists(stream, tenure.leader) ?? millis < maxLeaderlessMillis);
    if (millis >= maxHoldMillis) {
      this.#failPublishes(known, known.loss);
    }
    if (!(isThere && isSupported())) {
      this.#forget(known);
    } else if (ticks % askTicks === 0) {
      this.#notices.send("mesh", { kind: "wanted", id });
    }
  }

  #forget(known: Known): void {
    this.#known.delete(known.id);
    this.#endLoss(known);
    known.hold?.abandon();
    this.#dropPulls(known);
  }

  [Symbol.dispose](): void {
    this.#failovers[Symbol.dispose]();
    this.dropAccount();
  }
}

function endRepeating(loss: Loss): void {
  const { onRepeated } = loss;
  loss.onRepeated = null;
  onRepeated?.();
}

function overlap(one: HeldStream, other: Pick<HeldStream, "account" | "subjects">): boolean {
  return (
    one.account === other.account &&
    one.subjects.some((pattern) => other.subjects.some((subject) => collide(pattern, subject)))
  );
}
