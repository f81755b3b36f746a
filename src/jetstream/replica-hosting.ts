// The replicas of streams on this server, as the meta group orders them: with a log where other servers have some too, and without
// where there is only this one.

import { equalBytes } from "../base/bytes.ts";
import { failureOf } from "../base/server-error.ts";
import type { ReplicaGroup } from "../replication/replica-group.ts";
import type { PeerId, ReplicaId } from "../replication/replica-id.ts";
import type { ReplicatedState } from "../replication/replicated-state.ts";
import type { Sealer } from "../storage/crypto/sealing.ts";
import { ReplacedFile } from "../storage/file/replaced-file.ts";
import type { LogDeps } from "../storage/log/log-deps.ts";
import type { AccountAssets } from "./account/account-assets.ts";
import { sameStreamConfig } from "./account/account-checks.ts";
import type { AccountDeps } from "./account/account-deps.ts";
import type { AccountStream } from "./account/account-stream.ts";
import { type HostedReplica, hostReplica } from "./account/hosted-replica.ts";
import { entriesOf } from "./cluster/consumer-recorder.ts";
import { originEntries } from "./cluster/entry-writer.ts";
import type { MetaStream } from "./cluster/meta/meta-entry.ts";
import type { MetaGroup } from "./cluster/meta/meta-group.ts";
import type { ReplicaHost } from "./cluster/placed-replicas.ts";
import { progressOf, type ReplicatedStream, readProgress } from "./cluster/replicated-stream.ts";
import { StreamCopy } from "./cluster/stream-copy.ts";
import { descriptionOf, type KnownStream } from "./cluster-streams.ts";
import type { ReplicaMarks } from "./replica-marks.ts";
import type { SoleReplicas } from "./sole-replicas.ts";
import { replicaFiles, type StreamPlace } from "./store/stores.ts";

const replicasFolder = "replicas";
/** For the other founders to have their replicas, before the first of them asks to be elected. */
const foundMillis = 40;
/** For messages that other servers sent before they heard that the stream is about to be led elsewhere. */
const lastMessagesMillis = 60;
/** Another member leads by then, or does not want to. */
const handOverMillis = 1500;
const handedLookMillis = 20;
const keptMillis = 30_000;
/** Of the state that a log begins with. */
const firstIndex = 1;

export interface ReplicaHostingDeps {
  readonly storage: LogDeps;
  readonly folder: string;
  readonly sealer: Sealer | null;
  readonly accountDeps: AccountDeps;
  readonly account: (name: string) => AccountAssets | null;
  readonly meta: MetaGroup;
  readonly soles: SoleReplicas;
  readonly marks: ReplicaMarks;
  /** A group that was halted by order may be opened again. False: not yet. */
  readonly putBack: (group: string) => boolean;
  /** The replica of a group that is here. */
  readonly replicaOf: (group: string) => ReplicaId | undefined;
  /** One leads from now on, or others may: somebody may wait for that. */
  readonly onLead: () => void;
}

export interface Replica extends HostedReplica {
  readonly account: AccountAssets;
  /** As the meta group had it when it was last looked at. */
  description: Uint8Array;
  /** In this term it led, and saw to it that the stream is so. */
  describedTerm: number;
}

export class ReplicaHosting implements ReplicaHost {
  readonly #keptUntil: WeakMap<object, number> = new WeakMap();
  readonly #deps: ReplicaHostingDeps;
  readonly #replicas: Map<ReplicaId, Replica> = new Map();
  /** They have what was in memory, and wait for their place in the group. */
  readonly #copied: Set<ReplicaId> = new Set();
  /** They are to go on without a group. */
  readonly #leaving: Set<ReplicaId> = new Set();
  /** Groups whose account has no JetStream here, and that account. */
  readonly #halted: Map<string, string> = new Map();
  /** They lead since a moment, or the meta group has something new of their stream. */
  readonly #news: Set<ReplicaId> = new Set();
  /** Their consumers did something in this turn. */
  readonly #changed: Set<ReplicatedStream> = new Set();

  constructor(deps: ReplicaHostingDeps) {
    this.#deps = deps;
  }

  /** Those with a log. */
  get all(): Iterable<Replica> {
    return this.#replicas.values();
  }

  get(id: ReplicaId): Replica | undefined {
    return this.#replicas.get(id);
  }

  /** The meta group has something new of these; null: of all. */
  note(groups: Iterable<string> | null): void {
    for (const group of groups ?? []) {
      const id = this.#deps.replicaOf(group);
      if (id !== undefined) {
        this.#news.add(id);
      }
    }
    for (const id of groups === null ? this.#replicas.keys() : []) {
      this.#news.add(id);
    }
  }

  /** Those of which something is new since this was asked last. */
  takeNews(): readonly Replica[] {
    const news = [...this.#news].flatMap((id) => this.#replicas.get(id) ?? []);
    this.#news.clear();
    return news;
  }

  /** What is to go takes no more messages: another stream may have its subjects soon. */
  endErased(peer: PeerId): void {
    const { meta, soles } = this.#deps;
    for (const id of meta.state?.erasingAt(peer) ?? []) {
      const { hosted } = this.#replicas.get(id) ?? soles.get(id) ?? {};
      hosted?.stream?.stop();
    }
  }

  /** Now and then. */
  tend(): void {
    for (const [group, account] of this.#halted) {
      if (this.#deps.account(account)?.isEnabled && this.#deps.putBack(group)) {
        this.#halted.delete(group);
      }
    }
    for (const [id, replica] of this.#replicas) {
      const { account, hosted, replicated } = replica;
      const isClosed = account.stream(hosted.name) !== hosted;
      if (isClosed && !this.#leaving.has(id)) {
        this.#halt(id, replica);
      } else if (!account.isEnabled && replicated.isLeading) {
        this.handOver(id);
      }
      replicated.tend();
    }
    // What the meta group knows of them may be another one's now.
    this.#deps.soles.isAnyOpen = true;
    this.#deps.onLead();
  }

  /** The account is about to be taken away, with its files; others go on without this server. */
  leave(account: AccountAssets): void {
    for (const [id, replica] of this.#replicas) {
      if (replica.account === account) {
        this.#halt(id, replica);
      }
    }
  }

  #halt(id: ReplicaId, { account, replicated: { group } }: Replica): void {
    this.#replicas.delete(id);
    if (group !== null) {
      this.#halted.set(group.name, account.name);
      group.halt("its account has no JetStream on this server: it goes on when that is back");
    }
  }

  turnEnded(): void {
    for (const replicated of this.#changed) {
      replicated.turnEnded();
    }
    this.#changed.clear();
  }

  /**
   * Somebody else leads soon, `to` if it can. Other servers are told first to send no more: what is on its way is taken, and nobody
   * waits in vain. False: nobody else can lead.
   */
  handOver(id: ReplicaId, to?: ReplicaId): boolean {
    const { replicated, hosted } = this.#replicas.get(id) ?? {};
    const { group = null } = replicated ?? {};
    const { stream = null } = hosted ?? {};
    const heir = to !== undefined && group?.canHandOver(to) ? to : undefined;
    if (group === null || stream === null || !group.canHandOver(heir)) {
      return false;
    }
    const { timers } = this.#deps.storage;
    stream.ingest.listenHere(stream.accountClient);
    timers.after(lastMessagesMillis, () => group.handOver(heir));
    timers.after(handOverMillis, () => {
      if (replicated?.isLeading) {
        // Nobody took over.
        stream.ingest.listenTo(stream.accountClient, []);
        stream.ingest.listenTo(stream.accountClient, stream.config.subjects);
      }
    });
    return true;
  }

  /**
   * The same for what is led here of this account, again and again while others are to lead it. What comes back stays for a while: the
   * others may be no better off.
   */
  handOverOf(account: string): void {
    const now = this.#deps.storage.clock.monotonicMillis();
    for (const [id, replica] of this.#replicas) {
      const isDue = now >= (this.#keptUntil.get(replica) ?? 0) && replica.replicated.isLeading;
      if (replica.account.name === account && isDue && this.handOver(id)) {
        this.#keptUntil.set(replica, now + keptMillis);
      }
    }
  }

  /** The same for all that is led here, `meta` too. Resolves when others lead, or do not for long. */
  async handOverAll(meta: ReplicaGroup | null): Promise<void> {
    const led = [...this.#replicas.values()].flatMap(({ replicated }) => replicated.group ?? []);
    const handed = led.filter(({ id }) => this.handOver(id));
    if (meta?.handOver()) {
      handed.push(meta);
    }
    const isAnyLeft = (): boolean => handed.some(({ isLeading }) => isLeading);
    for (let waited = 0; isAnyLeft() && waited < handOverMillis; waited += handedLookMillis) {
      await new Promise<void>((resolve) => {
        this.#deps.storage.timers.after(handedLookMillis, resolve);
      });
    }
  }

  serve(id: ReplicaId, stream: MetaStream, hasGroup: boolean): boolean {
    return this.#deps.soles.serve(id, stream, hasGroup);
  }

  isSettled(id: ReplicaId, stream: MetaStream): boolean {
    return this.#deps.soles.isSettled(id, stream);
  }

  separate(id: ReplicaId, onReady: () => void): void {
    const replica = this.#replicas.get(id);
    if (replica !== undefined && !this.#leaving.has(id) && this.#deps.marks.canBeSole(id)) {
      this.#leaving.add(id);
      void this.#close(id, replica).then(onReady);
    }
  }

  async #close(id: ReplicaId, { account, hosted, replicated }: Replica): Promise<void> {
    hosted.stream?.stop();
    await hosted.hosted.stop("leadership");
    await replicated.settle();
    await account.detach(hosted, "leadership");
    this.#replicas.delete(id);
    this.#leaving.delete(id);
  }

  open(id: ReplicaId, stream: MetaStream): ReplicatedState | null {
    const { soles } = this.#deps;
    if (this.#copied.delete(id)) {
      return this.#replicas.get(id)?.replicated ?? null;
    }
    const account = this.#deps.account(stream.account);
    const sole = soles.get(id);
    if (account !== null && sole?.isServing && !sole.isBusy) {
      void (stream.isInMemory
        ? soles.copy(sole, (hosted) => this.#copy(id, account, stream, hosted))
        : soles.share(sole, (hosted) => this.#keepConsumers(id, hosted)));
    }
    // A stream that was called so may not be gone yet.
    const isFree = account?.stream(stream.name) === null && !soles.isMoving(stream);
    return account?.isEnabled && isFree ? this.#host(id, account, stream) : null;
  }

  #host(id: ReplicaId, account: AccountAssets, stream: MetaStream): ReplicatedStream | null {
    const { storage, accountDeps, marks } = this.#deps;
    const onLead = (): void => {
      this.#news.add(id);
      this.#deps.onLead();
    };
    const description = descriptionOf(stream);
    if (description === null) {
      return null;
    }
    const files = marks.claim(id, stream) ?? filesOf(id);
    const where = `JetStream stream '${account.name} > ${stream.name}'`;
    const isNew = !marks.isDescribed(files, stream.description);
    const failure = failureOf(() => {
      const hosted = hostReplica(account, accountDeps, {
        ...{ description, files, isNew, onLead, copyBytes: storage.copyBytes },
        openFile: (content) => this.#fileOf(id, content),
        onTurnEnded: () => this.#noteChange(id),
        onHalted: (reason) => storage.log.error(`${where}: ${reason}`),
      });
      this.#replicas.set(id, {
        ...hosted,
        account,
        description: stream.description,
        describedTerm: 0,
      });
    });
    if (failure !== null) {
      storage.log.error(`${where}: its replica cannot be opened: ${failure.message}`);
      return null;
    }
    if (isNew) {
      accountDeps.stores.describeStream(files, stream.description, () => undefined);
    }
    return this.#replicas.get(id)?.replicated ?? null;
  }

  /** Where it is written down how far a replica is, and its consumers. */
  #fileOf(id: ReplicaId, content: () => Uint8Array): ReplacedFile {
    const { storage, folder, sealer } = this.#deps;
    return new ReplacedFile(storage, `${folder}/${replicasFolder}`, id, content, sealer);
  }

  #noteChange(id: ReplicaId): void {
    const replica = this.#replicas.get(id);
    if (replica !== undefined) {
      this.#changed.add(replica.replicated);
    }
  }

  /** What was written down of them. Null: it cannot be read. */
  consumersOf(id: ReplicaId): readonly Uint8Array[] | null {
    const bytes = this.#fileOf(id, () => new Uint8Array(0)).read();
    return bytes === null ? null : readProgress(bytes).entries;
  }

  /** What a log begins with, beside the messages. Null: it is durable. */
  #keepConsumers(id: ReplicaId, { hosted, stream }: AccountStream): Promise<string | null> {
    const origins = stream === null ? [] : originEntries(stream);
    const entries = [...origins, ...entriesOf(hosted.logged)];
    const lastSequence = stream?.store.state.lastSequence ?? 0;
    const content = progressOf({ index: firstIndex, stored: firstIndex, lastSequence, entries });
    const file = this.#fileOf(id, () => content);
    return new Promise((resolve) => file.replace(resolve));
  }

  /** From memory into files. */
  #copy(
    id: ReplicaId,
    account: AccountAssets,
    stream: MetaStream,
    { stream: former, hosted }: AccountStream,
  ): Promise<void> {
    const target = this.#host(id, account, stream)?.receiveCopy(firstIndex);
    const copy = former && new StreamCopy(former, entriesOf(hosted.logged));
    return new Promise((resolve) => {
      this.#deps.accountDeps.longWork.add(() => {
        const piece = target === undefined ? null : (copy?.next() ?? null);
        if (piece !== null) {
          target?.add(piece);
          return true;
        }
        target?.finish(() => {
          this.#copied.add(id);
          resolve();
        });
        return false;
      });
    });
  }

  placed(group: ReplicaGroup): void {
    const replica = this.#replicas.get(group.id);
    const { stream } = this.#deps.meta.state?.streams.get(group.name) ?? {};
    const { voters } = group.members;
    if (replica !== undefined) {
      replica.replicated.group = group;
    }
    if (voters.length === 1 && voters[0] === group.id) {
      group.tell((node) => node.campaign());
    } else if (stream?.founders[0] === group.id && group.term === 0) {
      this.#deps.storage.timers.after(foundMillis, () => {
        if (group.leader.length === 0) {
          group.tell((node) => node.campaign());
        }
      });
    }
  }

  erase(id: ReplicaId, onDone: () => void): void {
    const { soles, marks } = this.#deps;
    const replica = this.#replicas.get(id);
    const remove = (place: StreamPlace): void => this.#removeFiles(id, place, onDone);
    if (replica !== undefined) {
      const place = marks.placeOf(id) ?? filesOf(id);
      this.#replicas.delete(id);
      this.#changed.delete(replica.replicated);
      void replica.account.release(replica.hosted).then(() => remove(place));
    } else if (!soles.erase(id, remove)) {
      remove(filesOf(id));
    }
  }

  #removeFiles(id: ReplicaId, place: StreamPlace, onDone: () => void): void {
    const { storage, folder, accountDeps, soles } = this.#deps;
    const path = `${folder}/${replicasFolder}/${id}`;
    const failure = failureOf(() => storage.disk.exists(path) && storage.disk.remove(path));
    accountDeps.stores.removeStream(place, (kept) => {
      const reason = failure?.message ?? kept;
      if (reason === null) {
        soles.erased(place);
        onDone();
      } else {
        storage.log.error(`JetStream: files of a replica cannot be removed: ${reason}`);
      }
    });
  }
}

/** For who must be given one before there is one: it is asked for when it is needed. */
export function laterHost(host: () => ReplicaHost): ReplicaHost {
  return {
    serve: (id, stream, hasGroup) => host().serve(id, stream, hasGroup),
    isSettled: (id, stream) => host().isSettled(id, stream),
    separate: (id, onReady) => host().separate(id, onReady),
    open: (id, stream) => host().open(id, stream),
    placed: (group) => host().placed(group),
    erase: (id, onDone) => host().erase(id, onDone),
  };
}

function filesOf(replica: ReplicaId): StreamPlace {
  return { account: replicaFiles, stream: replica };
}

/**
 * Whether a leader has yet to see to this description. Asked for again before it is done, it comes again; and what it began in an
 * earlier term may be lost.
 */
function isNewTo(replica: Replica, description: Uint8Array, term: number): boolean {
  const before = replica.description;
  const isSame = before === description || equalBytes(before, description);
  const isDone = isSame && replica.describedTerm === term;
  replica.description = description;
  replica.describedTerm = term;
  return !isDone;
}

/** A stream that is led here becomes what the meta group has of it. */
export function follow(replica: Replica, known: KnownStream | null): void {
  const { hosted, replicated, account } = replica;
  const { isLeading, group } = replicated;
  const isKnown = isLeading && known !== null && known.placed.stream.group === group?.name;
  if (!isKnown || !isNewTo(replica, known.placed.stream.description, group.term)) {
    return;
  }
  if (!sameStreamConfig(hosted.access.config, known.config)) {
    hosted.configure(known.config);
    account.advisories.stream(hosted.access.name, "modify");
  }
}
