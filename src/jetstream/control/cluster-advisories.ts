// Publishes the cluster's advisories, each from one server only: leader elections, lost quorums and
// server removals. A group's leader publishes for it. Without a leader, the reachable voter with
// the lowest ID does.

import { forEachInBatches } from "../../base/gradual.ts";
import type { JobQueue } from "../../base/scheduler.ts";
import type { ReplicaGroup } from "../../replication/replica-group.ts";
import { peerOf, type ReplicaId } from "../../replication/replica-id.ts";
import type { AccountStream } from "../assets/account-stream.ts";
import type { LocalReplica } from "../assets/local-replica.ts";
import type { Advisories } from "../client/advisories.ts";
import type { RescuedQuorum } from "../meta-group/rescue.ts";
import type { ControlDeps } from "./cluster-deps.ts";
import type { ClusterView } from "./cluster-view.ts";

const prefix = "$JS.EVENT.ADVISORY";
const typePrefix = "io.nats.jetstream.advisory.v1";
const checkMillis = 1000;
/**
 * The ticks without a leader after which the quorum counts as lost, and the number of checks before
 * the advisory is repeated.
 */
const lostTicks = 100;
const repeatChecks = 13;
/** The advisories about consumers that one step sends. */
const consumerBatchSize = 32;

export interface ClusterAdvisoriesDeps extends ControlDeps {
  readonly longWork: JobQueue;
  readonly domain: () => string;
  readonly view: ClusterView;
  /** Publishes advisories in the system account. */
  readonly system: Advisories;
  readonly ofAccount: (name: string) => Advisories | null;
  /** This server's replicas that have a Raft group. */
  readonly replicas: () => Iterable<LocalReplica>;
}

export class ClusterAdvisories implements Disposable {
  readonly #deps: ClusterAdvisoriesDeps;
  readonly #ticker: Disposable;
  /** The last term for which this server announced its leadership of each group. */
  readonly #announcedTerms: WeakMap<ReplicaGroup, number> = new WeakMap();
  /** The number of checks since the last quorum-lost advisory of each group. */
  readonly #lost: Map<ReplicaGroup, number> = new Map();
  #metaLeader = "";
  #isDisposed = false;

  constructor(deps: ClusterAdvisoriesDeps) {
    this.#deps = deps;
    this.#ticker = deps.timers.every(checkMillis, () => this.#checkQuorums(), "shared");
  }

  [Symbol.dispose](): void {
    this.#isDisposed = true;
    this.#ticker[Symbol.dispose]();
  }

  /**
   * Announces a new meta leader, and any of these replicas that has just become its group's leader.
   */
  announceLeaders(replicas: Iterable<LocalReplica>): void {
    this.#announceMetaLeader();
    for (const { local, replicated } of replicas) {
      const { group, isLeading } = replicated;
      if (group !== null && isLeading && this.#announcedTerms.get(group) !== group.term) {
        this.#announcedTerms.set(group, group.term);
        this.#announceStreamLeader(group, local);
      }
    }
  }

  /** Announces that an operator has removed this server. */
  removed(): void {
    const { serverName: server, serverId, clusterName, system } = this.#deps;
    const event = { server, server_id: serverId, cluster: clusterName(), domain: this.#domain };
    system.send(`${prefix}.SERVER.REMOVED`, `${typePrefix}.server_removed`, event);
  }

  rescued({ before, now }: RescuedQuorum): void {
    const { serverName: server, serverId, clusterName, system, log } = this.#deps;
    log.warn(`JetStream meta quorum lowered from ${before} to ${now} by an operator`);
    system.send(`${prefix}.SERVER.META_RESCUE`, `${typePrefix}.meta_rescue`, {
      server,
      server_id: serverId,
      prev_quorum: before,
      new_quorum: now,
      cluster: clusterName(),
      domain: this.#domain,
    });
  }

  get #domain(): string | undefined {
    return this.#deps.domain() || undefined;
  }

  #announceMetaLeader(): void {
    const { meta, view, log, clusterName, system } = this.#deps;
    const { group } = meta;
    const leader = group?.leader ?? ("" as ReplicaId);
    const isKnown = leader === "" || meta.state?.servers.has(peerOf(leader)) === true;
    const isBeginning = leader === group?.id && !meta.isLeading;
    if (group === null || leader === this.#metaLeader || !isKnown || isBeginning) {
      return;
    }
    this.#metaLeader = leader;
    if (leader === "") {
      log.notice("JetStream cluster no metadata leader");
    } else if (meta.isLeading) {
      log.notice("Self is new JetStream cluster metadata leader");
      system.send(`${prefix}.DOMAIN.LEADER_ELECTED`, `${typePrefix}.domain_leader_elected`, {
        leader: view.peerHashOf(group.id),
        replicas: view.membersOf(group),
        cluster: clusterName(),
        domain: this.#domain,
      });
    } else {
      const where = `${view.nameOf(group.leader)}/${view.clusterOf(group.leader)}`;
      log.notice(`JetStream cluster new metadata leader: ${where}`);
    }
  }

  #announceStreamLeader(group: ReplicaGroup, local: AccountStream): void {
    const { serverName: leader, view, ofAccount } = this.#deps;
    const { account, name: stream } = local.access;
    const members = { leader, replicas: view.membersOf(group), domain: this.#domain };
    this.#send(account, `STREAM.LEADER_ELECTED.${stream}`, "stream_leader_elected", {
      stream,
      ...members,
    });
    this.#eachConsumer(local, (consumer) =>
      this.#announceConsumerLeader(group, account, stream, consumer),
    );
    const { log, term } = group;
    if (log.snapshotPoint.index === 0 && log.termAt(1) === term) {
      ofAccount(account)?.stream(stream, "create");
    } else if (log.snapshotPoint.index === 1 && log.termAt(2) === term) {
      // The stream was scaled up from one replica, which had no log.
      ofAccount(account)?.stream(stream, "modify");
    }
  }

  #eachConsumer(local: AccountStream, announce: (consumer: string) => void): void {
    const announcing = forEachInBatches([...local.consumers()], consumerBatchSize, ({ name }) => {
      if (!this.#isDisposed) {
        announce(name);
      }
    });
    if (announcing.next().done !== true) {
      this.#deps.longWork.run("advisory", announcing);
    }
  }

  consumerCreated(account: string, stream: string, consumer: string): void {
    const { meta, replicator } = this.#deps;
    const group = replicator.group(meta.state?.find(account, stream)?.stream.group ?? "");
    if (group !== undefined) {
      this.#announceConsumerLeader(group, account, stream, consumer);
    }
  }

  /** A consumer's leader is its stream's leader. */
  #announceConsumerLeader(
    group: ReplicaGroup,
    account: string,
    stream: string,
    consumer: string,
  ): void {
    const { serverName: leader, view, system, ofAccount } = this.#deps;
    const subject = `CONSUMER.LEADER_ELECTED.${stream}.${consumer}`;
    const hasInterest = [system, ofAccount(account)].some((one) =>
      one?.hasInterest(`${prefix}.${subject}`),
    );
    if (!hasInterest) {
      return;
    }
    const members = { leader, replicas: view.membersOf(group), domain: this.#domain };
    this.#send(account, subject, "consumer_leader_elected", { stream, consumer, ...members });
  }

  /**
   * Publishes the advisory in the stream's account, and in the system account with the account's
   * name added.
   */
  #send(account: string, subject: string, type: string, event: object): void {
    const { system, ofAccount } = this.#deps;
    ofAccount(account)?.send(`${prefix}.${subject}`, `${typePrefix}.${type}`, { ...event });
    system.send(`${prefix}.${subject}`, `${typePrefix}.${type}`, { account, ...event });
  }

  // --- lost quorums

  #checkQuorums(): void {
    this.#announceMetaLeader();
    if (this.#deps.replicator.isAtRest) {
      this.#lost.clear();
      return;
    }
    for (const { local, replicated } of this.#deps.replicas()) {
      const { group } = replicated;
      if (group === null || group.leaderlessTicks < lostTicks) {
        if (group !== null) {
          this.#lost.delete(group);
        }
        continue;
      }
      const checks = this.#lost.get(group) ?? 0;
      this.#lost.set(group, (checks + 1) % repeatChecks);
      if (checks === 0 && this.#isFirst(group)) {
        this.#quorumLost(group, local);
      }
    }
  }

  #isFirst(group: ReplicaGroup): boolean {
    const { replicator } = this.#deps;
    const isThere = (id: ReplicaId): boolean =>
      id === group.id || !replicator.silenceOf(peerOf(id)).isSilent;
    return group.members.voters.filter(isThere).toSorted()[0] === group.id;
  }

  #quorumLost(group: ReplicaGroup, local: AccountStream): void {
    const { log, view } = this.#deps;
    const { account, name: stream } = local.access;
    log.warn(
      `JetStream cluster stream '${account} > ${stream}' has NO quorum, stalled: a majority of its replicas must be running`,
    );
    const members = { replicas: view.membersOf(group), domain: this.#domain };
    this.#eachConsumer(local, (consumer) => {
      const subject = `CONSUMER.QUORUM_LOST.${stream}.${consumer}`;
      this.#send(account, subject, "consumer_quorum_lost", { stream, consumer, ...members });
    });
    const subject = `STREAM.QUORUM_LOST.${stream}`;
    this.#send(account, subject, "stream_quorum_lost", { stream, ...members });
  }
}
