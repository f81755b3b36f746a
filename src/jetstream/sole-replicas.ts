// Streams of a cluster that have one replica, which is on this server: they run as those of a server alone do, without a log. What a
// server had before it was in the cluster is brought into it as it is, and a stream that is to have more replicas goes on with a log.

import { failureOf } from "../base/server-error.ts";
import { peerOf, type ReplicaId } from "../replication/replica-id.ts";
import type { Replicator } from "../replication/replicator.ts";
import type { AccountAssets } from "./account/account-assets.ts";
import { sameStreamConfig } from "./account/account-checks.ts";
import type { AccountDeps, AssetFailure } from "./account/account-deps.ts";
import { recoverStream } from "./account/account-recovery.ts";
import { openStore } from "./account/account-stores.ts";
import type { AccountStream } from "./account/account-stream.ts";
import type { MetaStream } from "./cluster/meta/meta-entry.ts";
import type { MetaGroup } from "./cluster/meta/meta-group.ts";
import type { PlacedStream } from "./cluster/meta/meta-state.ts";
import { writeConsumers } from "./cluster/written-consumers.ts";
import { descriptionOf } from "./cluster-streams.ts";
import { keyOf, type ReplicaMarks } from "./replica-marks.ts";
import type { StreamPlace } from "./store/stores.ts";
import {
  decodeStreamDescription,
  encodeStreamDescription,
  type StreamDescription,
} from "./stream/config/stream-config-json.ts";

/** So long a stream waits for the word of the cluster that it is still wanted, when nobody decides. */
const patienceMillis = 5000;
/** Told in one go. */
const broughtMost = 1000;
/** That another stream has the name is looked at so often before it counts. */
const doubtsMost = 3;
const drawnLength = 8;

export interface SoleReplicasDeps {
  readonly accountDeps: AccountDeps;
  readonly meta: MetaGroup;
  readonly replicator: Replicator;
  readonly marks: ReplicaMarks;
  readonly account: (name: string) => AccountAssets | null;
  /** What was written down of the consumers of a replica with a log. */
  readonly consumersOf: (id: ReplicaId) => readonly Uint8Array[] | null;
  /** Where streams go whose name another one has. */
  readonly asideFolder: string;
  /** One is there, or gone, or has another configuration: it may be waited for. */
  readonly onChanged: () => void;
}

export interface SoleReplica {
  id: ReplicaId;
  readonly account: AccountAssets;
  readonly hosted: AccountStream;
  /** What it was made or changed by. */
  description: Uint8Array | null;
  /** It takes messages: nobody has to be asked for that any more. */
  isServing: boolean;
  /** Its files say which replica it is. */
  isMarked: boolean;
  /** Something is done to it that takes time. */
  isBusy: boolean;
  doubts: number;
}

export class SoleReplicas {
  readonly failures: AssetFailure[] = [];
  readonly #deps: SoleReplicasDeps;
  readonly #all: Map<ReplicaId, SoleReplica> = new Map();
  readonly #hosted: WeakMap<AccountStream, SoleReplica> = new WeakMap();
  readonly #making: Set<string> = new Set();
  readonly #beganMillis: number;
  /** One is new here, or not what it is to be. */
  isAnyOpen = true;

  constructor(deps: SoleReplicasDeps) {
    this.#deps = deps;
    this.#beganMillis = deps.accountDeps.clock.monotonicMillis();
  }

  // --- what was here when the server started

  /** One that is recovered and did not start. What the cluster knew of may be deleted meanwhile; all else serves at once. */
  adopt(account: AccountAssets, hosted: AccountStream): SoleReplica {
    const { replicator, marks } = this.#deps;
    const mark = marks.at({ account: account.name, stream: hosted.name });
    const id = mark?.id as ReplicaId | undefined;
    const isMarked = id !== undefined && peerOf(id) === replicator.peer;
    const sole = {
      ...{ id: isMarked ? id : replicator.newReplica(), account, hosted, description: null },
      ...{ isServing: false, isMarked, isBusy: false, doubts: 0 },
    };
    this.#add(sole);
    this.isAnyOpen = true;
    if (!isMarked) {
      start(sole);
    }
    return sole;
  }

  #add(sole: SoleReplica): void {
    this.#all.set(sole.id, sole);
    this.#hosted.set(sole.hosted, sole);
  }

  // --- by order of the meta group

  get(id: ReplicaId): SoleReplica | null {
    const sole = this.#all.get(id);
    if (sole !== undefined && !isThere(sole)) {
      // Its account was closed.
      this.#all.delete(id);
      return null;
    }
    return sole ?? null;
  }

  /** The one that serves this stream here. */
  serving(account: string, stream: string): SoleReplica | null {
    const hosted = this.#deps.account(account)?.stream(stream) ?? null;
    const sole = hosted === null ? undefined : this.#hosted.get(hosted);
    // One that is deleted is not there any more, though its files are.
    return sole?.isServing && !this.#deps.meta.state?.erasing.has(sole.id) ? sole : null;
  }

  /** No stream is called so here, and nothing is left on disk of one that was. */
  isFree(account: string, stream: string): boolean {
    const key = keyOf({ account, stream });
    const isCalledSo = (this.#deps.account(account)?.stream(stream) ?? null) !== null;
    return (
      !isCalledSo && this.#deps.marks.at({ account, stream }) === null && !this.#making.has(key)
    );
  }

  /** Its files become those of a replica with a log. */
  isMoving({ account, name }: MetaStream): boolean {
    return this.#making.has(keyOf({ account, stream: name }));
  }

  /** It is what the meta group has of it. */
  isSettled(id: ReplicaId, { description }: MetaStream): boolean {
    const sole = this.get(id);
    return sole?.isServing === true && !sole.isBusy && sole.description === description;
  }

  /** False: it was one of several, and goes on with its log. */
  serve(id: ReplicaId, stream: MetaStream, hasGroup: boolean): boolean {
    const known = this.get(id);
    if (known !== null) {
      this.#configure(known, stream);
      return true;
    }
    const account = this.#deps.account(stream.account);
    const place = { account: stream.account, stream: stream.name };
    const marked = this.#deps.marks.at(place);
    if (hasGroup || (marked?.id === id && marked.isShared)) {
      const isOnDisk = !stream.isInMemory && !hasGroup;
      if (account?.isEnabled && isOnDisk && !this.#making.has(keyOf(place))) {
        void this.#unshare(id, account, place);
      }
      return isOnDisk;
    }
    const description = descriptionOf(stream);
    const isFree = marked === null && !this.#making.has(keyOf(place));
    const isWanted = account?.isEnabled && this.#deps.meta.isCurrent && description !== null;
    if (isWanted && isFree && account.stream(stream.name) === null) {
      this.#make(id, account, description, stream.description);
    }
    return true;
  }

  #make(
    id: ReplicaId,
    account: AccountAssets,
    { config, createdNanos }: StreamDescription,
    description: Uint8Array,
  ): void {
    const { stores, log } = this.#deps.accountDeps;
    const place = { account: account.name, stream: config.name };
    const key = keyOf(place);
    this.#making.add(key);
    const failure = failureOf(() => {
      const store = openStore(stores, account.name, config, true);
      const hosted = account.host(config, createdNanos, store);
      // It listens at once, for publishers that try again until it does; what it takes waits for its description.
      hosted.start();
      const onDone = (reason: string | null): void => {
        this.#making.delete(key);
        if (reason === null) {
          const parts = { isServing: true, isMarked: true, isBusy: false, doubts: 0 };
          this.#add({ id, account, hosted, description, ...parts });
          account.advisories.created(config.name, createdNanos);
          this.#deps.onChanged();
        } else {
          log.error(`JetStream stream '${account.name} > ${config.name}': ${reason}`);
          void account.release(hosted);
        }
      };
      if (config.storage === "memory") {
        onDone(null);
        return;
      }
      this.#deps.marks.begin(place, { id, isShared: false });
      stores.describeStream(place, description, onDone);
    });
    if (failure !== null) {
      this.#making.delete(key);
      log.error(`JetStream stream '${account.name} > ${config.name}': ${failure.message}`);
    }
  }

  #configure(sole: SoleReplica, stream: MetaStream): void {
    const wanted = descriptionOf(stream);
    const { description } = stream;
    if (sole.description === description || sole.isBusy || wanted === null || !sole.isServing) {
      return;
    }
    const { account, hosted } = sole;
    const onDone = (): void => {
      sole.isBusy = false;
      sole.description = description;
      this.#deps.onChanged();
    };
    if (hosted.stream === null || sameStreamConfig(hosted.access.config, wanted.config)) {
      onDone();
      return;
    }
    sole.isBusy = true;
    account.reconfigure(hosted, wanted.config, (failure) => {
      if (failure !== null) {
        const where = `'${account.name} > ${hosted.name}'`;
        this.#deps.accountDeps.log.error(`JetStream stream ${where}: ${failure.description}`);
      }
      onDone();
    });
  }

  /** False: there is none of this name here. */
  erase(id: ReplicaId, removeFiles: (place: StreamPlace) => void): boolean {
    const sole = this.get(id);
    const place = sole === null ? this.#deps.marks.placeOf(id) : placeIn(sole);
    if (place === null) {
      return false;
    }
    this.#all.delete(id);
    const remove = (): void => removeFiles(place);
    if (sole === null) {
      remove();
    } else {
      void sole.account.release(sole.hosted).then(remove);
    }
    return true;
  }

  /** Nothing of it is left on disk. */
  erased(place: StreamPlace): void {
    this.#deps.marks.gone(place);
    this.#deps.onChanged();
  }

  // --- what the meta group does not know, or knows otherwise

  /** One look at all of them. */
  tend(): void {
    const { meta } = this.#deps;
    const { state } = meta;
    let brought = 0;
    this.isAnyOpen = false;
    for (const sole of [...this.#all.values()]) {
      const { id, account, hosted } = sole;
      const isErased = state?.erasing.has(id) === true;
      if (this.get(id) === null || isErased || sole.isBusy) {
        continue;
      }
      const placed = state?.find(account.name, hosted.name);
      const isKnown = placed?.replicas.includes(id) || placed?.leaving.includes(id);
      this.isAnyOpen ||= !isKnown || !sole.isServing;
      if (!sole.isServing && this.#mayServe(placed === undefined || isKnown === true)) {
        start(sole);
        this.#deps.onChanged();
      }
      if (!isKnown && meta.isCurrent && state?.servers.has(this.#deps.replicator.peer)) {
        if (placed !== undefined) {
          this.#compare(sole, placed);
        } else if (brought < broughtMost) {
          brought++;
          this.#bring(sole);
        }
      }
    }
  }

  #mayServe(isWanted: boolean): boolean {
    const { meta, accountDeps } = this.#deps;
    const waited = accountDeps.clock.monotonicMillis() - this.#beganMillis;
    return meta.isCurrent ? isWanted : waited > patienceMillis;
  }

  #bring(sole: SoleReplica): void {
    const { id, hosted } = sole;
    const { config, createdNanos } = hosted.access;
    const isInMemory = config.storage === "memory";
    const description = encodeStreamDescription({ config, createdNanos });
    if (!sole.isMarked && !isInMemory) {
      this.#mark(sole, id);
    } else if (decodeStreamDescription(description).ok) {
      const group = `S-R1${isInMemory ? "M" : "F"}-${id.slice(-drawnLength)}`;
      const { account, name } = hosted.access;
      const maxBytes = Math.max(config.maxBytes, 0);
      const stream = { group, account, name, founders: [id], isInMemory, maxBytes, description };
      this.#deps.meta.tell({ kind: "brought", stream });
    }
  }

  #mark(sole: SoleReplica, id: ReplicaId): void {
    const place = placeIn(sole);
    sole.isBusy = true;
    this.#deps.marks.write(place, { id, isShared: false }, (failure) => {
      sole.isBusy = false;
      if (failure === null) {
        this.#all.delete(sole.id);
        sole.id = id;
        sole.isMarked = true;
        this.#add(sole);
        this.isAnyOpen = true;
        this.#deps.onChanged();
      }
    });
  }

  /** The cluster has a stream of this name. It is the same one when this server lost what it was called there. */
  #compare(sole: SoleReplica, { stream, replicas }: PlacedStream): void {
    const { replicator } = this.#deps;
    const isSame = descriptionOf(stream)?.createdNanos === sole.hosted.access.createdNanos;
    const here = replicas.find((replica) => peerOf(replica) === replicator.peer);
    const [only = sole.id] = replicas;
    if (isSame && replicas.length === 1 && here !== undefined) {
      this.#mark(sole, here);
    } else if (!isSame || !replicator.silenceOf(peerOf(only)).isSilent) {
      sole.doubts++;
      if (sole.doubts >= doubtsMost) {
        void this.#setAside(sole);
      }
    }
  }

  /** Nothing of it is lost, and it is served no more. */
  async #setAside(sole: SoleReplica): Promise<void> {
    const { asideFolder, accountDeps } = this.#deps;
    const { log, stores } = accountDeps;
    const { account, hosted, id } = sole;
    const place = placeIn(sole);
    sole.isBusy = true;
    const isInMemory = hosted.access.config.storage === "memory";
    await account.detach(hosted, "shutdown");
    this.#all.delete(id);
    const folder = `${asideFolder}/${id}`;
    const what = "the cluster has another stream of this name";
    const how = `what was here is in ${folder}, where a server alone finds it by --store_dir`;
    const reason = isInMemory ? `${what}, and this one was in memory` : `${what}; ${how}`;
    const tell = (text: string): void => {
      log.error(`JetStream stream '${account.name} > ${hosted.name}' is not served: ${text}`);
      this.failures.push({ ...place, consumer: "", reason: text, isOfName: true });
    };
    if (isInMemory) {
      tell(reason);
      return;
    }
    stores.setAside(place, `${folder}/jetstream`, (failure) => {
      if (failure === null) {
        this.#deps.marks.gone(place);
      }
      tell(failure === null ? reason : `${what}; its files stay where they are: ${failure}`);
    });
  }

  // --- with a log, and without

  /** It is served no more: from now on its files are right with a log alone. `keep` writes down where its consumers are. */
  async share(
    sole: SoleReplica,
    keep: (hosted: AccountStream) => Promise<string | null>,
  ): Promise<void> {
    const { account, hosted, id } = sole;
    const { accountDeps, marks } = this.#deps;
    const place = placeIn(sole);
    await this.#pause(sole);
    let failure = await keep(hosted);
    await account.detach(hosted, "leadership");
    this.#all.delete(id);
    if (failure === null) {
      const mark = { id, isShared: true };
      failure = await new Promise((resolve) => marks.write(place, mark, resolve));
    }
    if (failure !== null) {
      accountDeps.log.error(`JetStream stream '${place.account} > ${place.stream}': ${failure}`);
      this.#recover(account, place);
    }
    this.#making.delete(keyOf(place));
    this.#deps.onChanged();
  }

  /** The same for one in memory: `take` copies it. */
  async copy(sole: SoleReplica, take: (hosted: AccountStream) => Promise<void>): Promise<void> {
    const { account, hosted, id } = sole;
    await this.#pause(sole);
    this.#all.delete(id);
    account.forget(hosted);
    await take(hosted);
    await hosted.close("leadership");
    hosted.budget[Symbol.dispose]();
    this.#making.delete(keyOf(placeIn(sole)));
    this.#deps.onChanged();
  }

  async #pause(sole: SoleReplica): Promise<void> {
    sole.isBusy = true;
    sole.isServing = false;
    this.#making.add(keyOf(placeIn(sole)));
    sole.hosted.stream?.stop();
    await sole.hosted.hosted.stop("leadership");
  }

  /** It was the last of several, and its group is gone: what was written down of its consumers becomes their own. */
  async #unshare(id: ReplicaId, account: AccountAssets, place: StreamPlace): Promise<void> {
    const { accountDeps, consumersOf, marks } = this.#deps;
    const { stores, log } = accountDeps;
    const key = keyOf(place);
    const mark = { id, isShared: false };
    this.#making.add(key);
    const consumers = consumersOf(id);
    const failure =
      consumers === null
        ? "it cannot be read where its consumers were"
        : ((await writeConsumers(stores, place, consumers)) ??
          (await new Promise((resolve) => marks.write(place, mark, resolve))));
    if (failure !== null) {
      // It is not tried again before the next start.
      log.error(`JetStream stream '${place.account} > ${place.stream}': ${failure}`);
      return;
    }
    this.#recover(account, place);
    this.#making.delete(key);
    this.#deps.onChanged();
  }

  #recover(account: AccountAssets, { stream }: StreamPlace): void {
    const { accountDeps } = this.#deps;
    const found = accountDeps.stores.find(account.name).find((one) => one.place.stream === stream);
    if (found !== undefined) {
      start(this.adopt(account, recoverStream(account, found, accountDeps)));
    }
  }
}

function start(sole: SoleReplica): void {
  sole.isServing = true;
  sole.hosted.start();
}

function isThere({ account, hosted }: SoleReplica): boolean {
  return account.stream(hosted.name) === hosted;
}

function placeIn({ account, hosted }: SoleReplica): StreamPlace {
  return { account: account.name, stream: hosted.name };
}
