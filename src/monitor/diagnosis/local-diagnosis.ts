// Runs all checks on the state of this server. The dashboard and the doctor command merge the
// results of all servers, and /metrics counts them.

import { globalAccountName } from "../../accounts/account-registry.ts";
import type { Gradual } from "../../base/gradual.ts";
import { plural } from "../../base/plural.ts";
import { bigNanosPerMilli } from "../../base/time-units.ts";
import { goJson } from "../../formats/go-json.ts";
import { Fields, parseJsonObject } from "../../formats/json-fields.ts";
import { metadataSettings } from "../../formats/metadata-settings.ts";
import {
  type ApiConsumer,
  type ApiStream,
  type ClusterStatus,
  type ReplicationProgress,
  type SourceStatus,
  warnsOfMissed,
} from "../../jetstream/public/status.ts";
import type { Clock } from "../../ports/clock.ts";
import { bucketState } from "../../replication/bucket-fitness.ts";
import type { Fitness } from "../../replication/fitness.ts";
import { gradualHealthz, type HealthBody, missedHub, plainHealthz } from "../pages/healthz.ts";
import { varz } from "../pages/varz.ts";
import type { ServerView, TlsListener } from "../server-view.ts";
import {
  displacedStore,
  duplicatePeer,
  foreignStores,
  hubWithoutJetStream,
  jetStreamStopped,
  metaQuorumLost,
  replicaDiverged,
  separateMetaGroup,
  serverDown,
  strandedServer,
  unresolvedRoute,
  unsupportedPeer,
} from "./cluster-checks.ts";
import { ClusterRoster, type RosterEntry } from "./cluster-roster.ts";
import { type ConsumerSample, checkConsumer, nearRemoval } from "./consumer-checks.ts";
import { stalledCopy, withStalledCopy } from "./copy-checks.ts";
import { retriesOf } from "./delayed-retries.ts";
import type { Finding } from "./diagnostic.ts";
import { checkAsideData, checkDiskSpace, checkDiskSpeed } from "./disk-checks.ts";
import { unconfirmedClock, unreachedBucket, wrongClock } from "./fitness-checks.ts";
import { checkSaturation } from "./load-checks.ts";
import { checkMemory } from "./memory-checks.ts";
import { checkMetadata } from "./metadata-checks.ts";
import {
  checkAccountStorage,
  checkClientRejections,
  checkJetStreamRejections,
} from "./rejection-checks.ts";
import {
  checkCertificate,
  checkConnections,
  checkHealth,
  checkOidcIssuer,
  checkRoutes,
  checkStorage,
  failedReload,
  openListener,
  pacedPublisher,
  unloadableAccount,
  withServerOnlyCertificates,
} from "./server-checks.ts";
import {
  checkLeader,
  checkReplicaFiles,
  type FollowerSample,
  leaderless,
  type OriginSample,
  onSharedHost,
  type StreamName,
  withoutQuorum,
  withWipedQuorum,
} from "./stream-checks.ts";
import { checkDeletions, checkTier, checkTierKey, checkTierSettings } from "./tier-checks.ts";

/**
 * Under load, a healthy follower is always a few entries behind. It counts as lagging if it lacks
 * this many entries, or stores them `laggingMillis` later than its distance explains.
 */
const laggingEntries = 1000;
const laggingMillis = 1000;
const scanBatchSize = 50;

const certificates: readonly (readonly [TlsListener, string])[] = [
  ["clients", "certificate"],
  ["websockets", "WebSocket certificate"],
  ["mqtt", "MQTT certificate"],
  ["httpGateway", "HTTP gateway certificate"],
  ["routes", "cluster certificate"],
  ["gateways", "gateway certificate"],
  ["leafnodes", "leaf node certificate"],
];

/** Null marks a point at which the work may pause, and undefined one at which it must. */
type Findings = Iterable<Finding | null | undefined>;

export class LocalDiagnosis {
  readonly roster: ClusterRoster;
  readonly #view: ServerView;
  readonly #clock: Clock;

  constructor(view: ServerView, clock: Clock) {
    this.#view = view;
    this.#clock = clock;
    this.roster = new ClusterRoster(view, clock);
  }

  *run(onFinding: (finding: Finding) => void): Gradual<void> {
    const health = yield* gradualHealthz(this.#view, { ...plainHealthz, hasDetails: true });
    // A server that reaches fewer servers than another does cannot tell whether a stream has a
    // leader.
    const isCutOff = (this.#fitness?.unreached ?? 0) > 0;
    let visited = 0;
    for (const finding of this.#findings(health.body)) {
      if (finding && !(isCutOff && finding.check === "stream_no_quorum")) {
        onFinding(finding);
      }
      if (finding === undefined || ++visited % scanBatchSize === 0) {
        yield;
      }
    }
  }

  *#findings(health: HealthBody): Findings {
    const others = this.roster.others();
    const down = others.filter(
      ({ state, isJetStreamStopped }) => state === "down" || isJetStreamStopped,
    );
    const { name } = this.#view.identity();
    const isClustered = others.length > 0 || this.#view.options().cluster !== null;
    const where = isClustered ? ` on ${name}` : "";
    yield* this.#diskFindings().map((finding) => located(finding, where));
    yield* down.map((one) => (one.isJetStreamStopped ? jetStreamStopped(one) : serverDown(one)));
    yield* this.#clusterFindings(others, where);
    const serverOnly = this.#view.serverOnlyCertificates();
    for (const finding of withServerOnlyCertificates(this.#serverFindings(health), serverOnly)) {
      yield located(finding, where);
    }
    const jetStream = this.#view.jetStream();
    const status = jetStream?.context.cluster?.status ?? null;
    const reported = new Set<string>();
    if (status !== null && down.length > 0) {
      yield* quorumFindings(status, down, reported);
    }
    if (jetStream === null) {
      return;
    }
    for (const shared of status?.sharedHosts() ?? []) {
      yield shared && onSharedHost(shared);
    }
    for (const finding of checkDeletions(jetStream.stores.status.deletions)) {
      yield located(finding, where);
    }
    for (const account of jetStream.accounts) {
      yield* checkAccountStorage(account, jetStream.context.catalog);
      for (const finding of checkJetStreamRejections(account)) {
        yield located(finding, where);
      }
      for (const stream of account.streams()) {
        yield* this.#streamFindings(stream, status, reported, where);
        yield null;
      }
      yield null;
    }
  }

  #diskFindings(): readonly Finding[] {
    const jetStream = this.#view.jetStream();
    const { waitMillis = 0, syncMillis = 0 } = jetStream?.stores.status.disk ?? {};
    const speed = [
      ...checkDiskSpeed({ disk: this.#fitness?.disk ?? "ok", waitMillis, syncMillis }),
    ];
    const space = this.#view.storeSpace();
    const isStopped = jetStream === null || this.#view.spaceOutage() !== null;
    if (space === null) {
      return speed;
    }
    const aside = jetStream?.context.cluster?.status.asideSize();
    return [
      ...speed,
      ...checkDiskSpace(space, isStopped, jetStream?.stores.status.space),
      ...(aside === undefined ? [] : checkAsideData(aside)),
    ];
  }

  get #fitness(): Fitness | null {
    const own = this.#view.identity().name;
    const members = this.#view.jetStream()?.context.cluster?.status.members() ?? [];
    return members.find(({ name, fitness }) => name === own && fitness !== null)?.fitness ?? null;
  }

  *#clusterFindings(others: readonly RosterEntry[], where: string): Findings {
    const view = this.#view;
    const status = view.jetStream()?.context.cluster?.status;
    for (const data of status?.divergedData() ?? []) {
      yield located(replicaDiverged(data), where);
    }
    const lost = status?.lostQuorum();
    if (lost) {
      yield metaQuorumLost(lost);
    }
    const delay = view.definitionsDelay();
    if (delay !== null) {
      const kind = { check: "definitions_pending", severity: "warning" } as const;
      yield located({ ...kind, subject: "definitions", ...delay }, where);
    }
    yield* this.#storeFindings();
    yield* this.#fitnessFindings();
    const isServerMissing = others.length === 0 || others.some(({ state }) => state !== "up");
    yield* view
      .unresolvedRoutes()
      .map((host) => located(unresolvedRoute(host, isServerMissing), where));
  }

  *#fitnessFindings(): Findings {
    const context = this.#view.jetStream()?.context;
    const own = this.#view.identity().name;
    for (const { name, clockOffsetMillis } of context?.cluster?.status.members() ?? []) {
      if (clockOffsetMillis !== 0) {
        yield wrongClock(name, clockOffsetMillis);
      }
    }
    const aheadMillis = context?.clock.maxAheadMillis ?? 0;
    if (aheadMillis > 0 && Number.isFinite(aheadMillis)) {
      yield unconfirmedClock(own, aheadMillis);
    }
    if (this.#fitness?.bucket === bucketState.unfit) {
      yield unreachedBucket(own);
    }
  }

  *#storeFindings(): Findings {
    const { name } = this.#view.identity();
    const { duplicates, foreignServers, rivalClusters } = this.#view.peerIdentities();
    yield* duplicates.map(duplicatePeer);
    yield* this.#view.unsupportedPeers().names.map(unsupportedPeer);
    yield* rivalClusters.map(separateMetaGroup);
    yield* this.#view.hubsWithoutJetStream().map(hubWithoutJetStream);
    if (foreignServers.length > 0) {
      yield foreignStores(name, foreignServers);
    }
    const status = this.#view.jetStream()?.context.cluster?.status;
    if (status?.isStranded) {
      yield strandedServer(name);
    }
    if (status?.isJoined !== true) {
      return;
    }
    const registered = status.registeredName(status.identity.peer) ?? name;
    const members = status.members();
    const live = new Set(members.filter((one) => one.silentMillis === null).map((one) => one.name));
    if (registered !== name && members.some((one) => !live.has(one.name))) {
      yield displacedStore(name, registered);
    }
  }

  *#serverFindings(health: HealthBody): Iterable<Finding> {
    const view = this.#view;
    const parsed = parseJsonObject(goJson(varz(view, {})));
    const general = new Fields(parsed.ok ? parsed.value : {});
    yield* checkHealth(new Fields({ ...health }));
    yield* checkConnections(general);
    yield* (view.traffic().pacingReceivers ?? []).map(pacedPublisher);
    yield* view.openListeners().map(({ peer, host }) => openListener(peer, host));
    for (const [listener, subject] of certificates) {
      const expiry = view.certificateExpiryMillis(listener);
      yield* checkCertificate(subject, expiry, this.#clock.wallMillis());
    }
    yield* view.oidcIssuers().flatMap(checkOidcIssuer);
    yield* view.accountLoadFailures().map(unloadableAccount);
    yield* checkRoutes(general);
    yield* checkStorage(general);
    yield* [checkSaturation(view)].filter((finding) => finding !== null);
    const reload = view.lastReload();
    if (reload !== null && reload.error !== null) {
      yield failedReload(reload.endNanos);
    }
    yield* checkMemory(view.memory());
    yield* checkClientRejections(view.rejections());
    for (const remote of view.missedHubs()) {
      yield {
        check: "hub_disconnected",
        severity: "error",
        subject: "leaf node",
        account: remote.account ?? globalAccountName,
        problem: missedHub(remote).error,
        advice:
          "no messages pass between this server and its hub: check that the hub is running and reachable, that DNS resolves its name, and the log for connection and authentication errors",
      };
    }
    for (const { account, droppedMessages } of view.mqtt().accounts) {
      if (droppedMessages > 0) {
        const hasExpiry = (view.options().mqtt?.sessionExpiryMillis ?? 0) > 0;
        yield {
          check: "mqtt_drops",
          severity: "warning",
          subject: `MQTT in account '${account}'`,
          account,
          problem: `${plural(droppedMessages, "message was", "messages were")} dropped because the queue of a session was full`,
          advice: `find the sessions with $MQTT.API.SESSION.LIST, and delete those that are abandoned, or ${hasExpiry ? "shorten" : "set"} session_expiry or raise the queue limits in the mqtt block`,
        };
      }
    }
  }

  /** `reported` has the keys of the streams that are already known to lack a quorum. */
  *#streamFindings(
    stream: ApiStream,
    status: ClusterStatus | null,
    reported: ReadonlySet<string>,
    where: string,
  ): Findings {
    const { account, name, store, config } = stream.access;
    const named = { account, name };
    const {
      damagedSegments = 0,
      divergentMessages = 0,
      repairedMessages = 0,
    } = store.integrity?.counts ?? {};
    const lostSequences = store.lost?.sequences ?? [];
    const files = { lostSequences, damagedSegments, divergentMessages, repairedMessages };
    for (const finding of [
      ...checkReplicaFiles(named, files),
      ...checkTierKey(named, store),
      ...this.#tierFindings(named, stream),
    ]) {
      yield located(finding, where);
    }
    const progress = status?.progressOf(account, name);
    if (progress?.hasLeader === false && !reported.has(`${account} ${name}`)) {
      yield progress.lostQuorum ? withWipedQuorum(named, progress.lostQuorum) : leaderless(named);
    }
    if (stream.offlineReason !== "" || status?.leads(account, name) === false) {
      return;
    }
    yield* checkTierSettings(named, config);
    yield* checkMetadata("stream", [account, named.name], config.metadata);
    // The copy of a migration has no origin to read while the command is not running.
    const mirror = stream.access.isMigrationCopy ? null : stream.mirrorStatus();
    yield* checkLeader(named, {
      rejectsWhenFull: config.discard === "new",
      messages: store.state.messages,
      maxMessages: config.maxMessages,
      bytes: store.state.bytes,
      maxBytes: config.maxBytes,
      followers: progress === undefined ? [] : followerSamples(progress),
      origins: (mirror === null ? stream.sourceStatus() : [mirror]).map(originSample),
    });
    yield* this.#consumerFindings(named, stream);
  }

  #tierFindings(named: StreamName, { access: { tiering, config } }: ApiStream): Iterable<Finding> {
    const delay = this.#view.options().jetStream.tieredStorage?.maxUploadDelayMillis ?? 0;
    // A mirror's messages have their origin's times, so their age does not show how long they have
    // waited.
    const maxDelay = config.mirror === null ? delay : Number.POSITIVE_INFINITY;
    return tiering ? checkTier(named, tiering.status, maxDelay) : [];
  }

  *#consumerFindings(named: StreamName, stream: ApiStream): Findings {
    const clock = this.#view.jetStream()?.context.clock ?? this.#clock;
    for (const consumer of stream.consumers()) {
      if (consumer.offlineReason === "") {
        const sample = {
          ...consumerSample(stream, consumer, clock.wallMillis()),
          ...(yield* limitSample(consumer)),
        };
        const asset = [named.account, named.name, sample.name];
        const stalled = stalledCopy(stream, consumer, sample, clock.wallMillis());
        yield* withStalledCopy(checkConsumer(named, sample, clock.wallMillis()), stalled);
        yield* checkMetadata("consumer", asset, consumer.config.metadata);
      }
      yield null;
    }
  }
}

function followerSamples({ followers }: ReplicationProgress): readonly FollowerSample[] {
  return followers.map(({ name, isSilent, lag, lateMillis, stalledMillis }) => {
    const isLagging = lag >= laggingEntries || lateMillis >= laggingMillis || stalledMillis > 0;
    const state = isLagging ? "lagging" : "current";
    return { server: name, lag, stalledMillis, state: isSilent ? "unreachable" : state };
  });
}

function located(finding: Finding, where: string): Finding {
  return { ...finding, subject: finding.subject + where };
}

/**
 * Covers every stream of the cluster, because a stream whose replicas are all down has no server to
 * report it.
 */
function* quorumFindings(
  status: ClusterStatus,
  down: readonly RosterEntry[],
  reported: Set<string>,
): Findings {
  const names = new Set(down.map(({ name }) => name));
  for (const { account, name, servers } of status.assignedStreams()) {
    const all = servers();
    const lost = all.filter((server) => names.has(server));
    if (lost.length * 2 >= all.length && lost.length > 0) {
      reported.add(`${account} ${name}`);
      yield withoutQuorum({ account, name }, all.length, lost);
    }
    yield null;
  }
}

function originSample({
  name,
  error,
  activeNanos,
  heartbeatMillis = 0,
  lag,
  notGainingMillis = 0,
  offset = 0,
  undoneMessages = 0,
  sinceRepeatMillis = Number.POSITIVE_INFINITY,
}: SourceStatus): OriginSample {
  return {
    name,
    error: error?.description ?? "",
    silentNanos: Number(activeNanos ?? -1n),
    heartbeatMillis,
    lag: { messages: lag, notGainingMillis },
    offset,
    undoneMessages,
    sinceRepeatMillis,
  };
}

function consumerSample(
  stream: ApiStream,
  consumer: ApiConsumer,
  wallMillis: number,
): ConsumerSample {
  const status = consumer.status();
  const lastDelivery = status.delivered.lastActiveNanos ?? consumer.createdNanos;
  return {
    name: consumer.name,
    settings: {
      hasMaxDeliver: consumer.config.maxDeliver > 0,
      hasDeadLetterSubject: Boolean(
        consumer.config.metadata?.[metadataSettings.deadLetterSubject.key],
      ),
      discardsNew: stream.access.config.discard === "new",
    },
    maxAckPending: consumer.config.maxAckPending,
    ackPending: status.ackPending,
    redelivered: status.redelivered,
    pending: status.isCounting === true ? 0 : status.pending,
    hasClient: status.waiting > 0 || status.isPushBound,
    isPaused: status.pauseRemainingNanos > 0n,
    lastDeliveryMillis: Number(lastDelivery / bigNanosPerMilli),
    lastAckMillis: Number((status.ackFloor.lastActiveNanos ?? 0n) / bigNanosPerMilli),
    oldestPending: status.ackPending > 0 ? oldestPendingOf(consumer) : null,
    retries: retriesOf(consumer, status, wallMillis),
    deadLetterProblem: status.deadLetters?.problem ?? "",
    sizeProblem: consumer.sizeProblem ?? "",
    keyOrder: status.keyOrder ?? null,
    fairLimit: status.fair?.limit ?? "",
  };
}

function* limitSample(consumer: ApiConsumer): Gradual<Pick<ConsumerSample, "missed" | "limitUse">> {
  if (consumer.limitUse === undefined || !warnsOfMissed(consumer.config)) {
    return {};
  }
  const limitUse = yield* consumer.limitUse(nearRemoval);
  return { missed: consumer.missed?.lastHour ?? [], limitUse };
}

function oldestPendingOf(consumer: ApiConsumer): ConsumerSample["oldestPending"] {
  const { pending, redelivered } = consumer.backup(Number.MAX_SAFE_INTEGER, 1);
  const [oldest] = pending;
  if (oldest === undefined) {
    return null;
  }
  const { ackWaitNanos, backoffNanos } = consumer.config;
  const redeliveries = redelivered.get(oldest.sequence) ?? 0;
  const waitNanos = backoffNanos[redeliveries] ?? backoffNanos.at(-1) ?? ackWaitNanos;
  const ackWaitMillis = Number(waitNanos / bigNanosPerMilli);
  return { sinceMillis: oldest.timeMillis, ackWaitMillis, deliveries: redeliveries + 1 };
}
