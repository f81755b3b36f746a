// Renders /healthz: whether the server accepts clients, and whether its streams and consumers are
// available and writable.

import { globalAccountName } from "../../accounts/account-registry.ts";
import { atOnce, type Gradual } from "../../base/gradual.ts";
import type { LeafnodeRemote } from "../../config/options/leafnode-options.ts";
import { hostAndPort } from "../../formats/address.ts";
import { unsupportedRelease, upgradeAdvice } from "../../formats/protocol-level.ts";
import {
  type ApiStream,
  type AssetFailure,
  remoteOnlyCount,
} from "../../jetstream/public/status.ts";
import type { JetStreamView, ServerView } from "../server-view.ts";

const ok = 200;
const badRequest = 400;
const notFound = 404;
const internalError = 500;
const serviceUnavailable = 503;
const unavailable = "unavailable";
const scanBatchSize = 100;

export interface HealthzOptions {
  readonly account: string;
  readonly stream: string;
  readonly consumer: string;
  readonly hasDetails: boolean;
  /** Check only that JetStream is enabled. */
  readonly isEnabledOnly: boolean;
  /** Skip all JetStream checks. */
  readonly isServerOnly: boolean;
  /** In a cluster, check only the meta group, not streams and consumers. */
  readonly isMetaOnly: boolean;
  /** Require a leaf node to be connected to all its hubs. */
  readonly needsHubs: boolean;
  /** Require at least one operator JWT that has not expired. */
  readonly needsOperator: boolean;
}

/** The options of a request without parameters. */
export const plainHealthz: HealthzOptions = healthzOptions({ flag: () => false, text: () => "" });

export interface Health {
  readonly code: number;
  readonly body: HealthBody;
}

export interface HealthBody {
  readonly status: string;
  readonly error?: string;
  readonly errors?: readonly object[];
  /**
   * Data loss that no replica can repair. It does not make the server unhealthy, because a restart
   * would not help.
   */
  readonly warnings?: readonly object[];
}

/** A failed check, and the account, stream or consumer that it concerns. */
interface Problem {
  readonly type: string;
  readonly account?: string;
  readonly stream?: string;
  readonly consumer?: string;
  readonly error: string;
}

interface Problems {
  readonly errors: Problem[];
  readonly warnings: Problem[];
}

const well: Health = { code: ok, body: { status: "ok" } };

/** Reads the options of an HTTP or a system request, which have the same names. */
export function healthzOptions(options: {
  flag(name: string): boolean;
  text(name: string): string;
}): HealthzOptions {
  const isDeprecatedUsed = options.flag("js-enabled");
  return {
    isEnabledOnly: options.flag("js-enabled-only") || isDeprecatedUsed,
    isServerOnly: options.flag("js-server-only"),
    isMetaOnly: options.flag("js-meta-only"),
    account: options.text("account"),
    stream: options.text("stream"),
    consumer: options.text("consumer"),
    hasDetails: options.flag("details"),
    needsHubs: options.flag("leaf-remotes-connected"),
    needsOperator: options.flag("operators-valid"),
  };
}

export function healthz(view: ServerView, options: HealthzOptions): Health {
  return atOnce(gradualHealthz(view, options));
}

/**
 * Missing routes and gateways count only with `details`. A probe of plain /healthz would otherwise
 * take both ends of one broken link out of service.
 */
export function* gradualHealthz(view: ServerView, options: HealthzOptions): Gradual<Health> {
  const health = yield* localHealth(view, options);
  const isAboutServer = options.hasDetails && options.account === "" && health.code !== badRequest;
  const links = isAboutServer ? view.missingLinks() : [];
  if (links.length === 0) {
    return health;
  }
  const errors = links.map(({ problem }): Problem => ({ type: "CONNECTION", error: problem }));
  return {
    code: health.code === ok ? serviceUnavailable : health.code,
    body: { ...health.body, status: "error", errors: [...(health.body.errors ?? []), ...errors] },
  };
}

/**
 * Only the complete check fails. The narrower ones serve as liveness and readiness probes, and
 * other logins still work.
 */
function issuersWithoutKeys(view: ServerView, options: HealthzOptions): Problem[] {
  const { isServerOnly, isEnabledOnly, isMetaOnly, account } = options;
  const isComplete = !(isServerOnly || isEnabledOnly || isMetaOnly) && account === "";
  return (isComplete ? view.oidcIssuers() : [])
    .filter(({ keys, isLoading }) => keys === 0 && !isLoading)
    .map(({ issuer }) => ({
      type: "CONNECTION",
      error: `OIDC issuer '${issuer}' has no keys, so its tokens cannot be checked`,
    }));
}

/** Names the servers that are refused because of their release; null if there are none. */
function refusedServers(view: ServerView): string | null {
  const { names } = view.unsupportedPeers();
  const list = names.join(", ");
  return list === ""
    ? null
    : `refused for running ${unsupportedRelease}: ${list}; ${upgradeAdvice}`;
}

function withCause(problem: string, cause: string | null): string {
  return cause === null ? problem : `${problem}: ${cause}`;
}

/** No clients are served until the first recovery is complete. */
function isStarting(view: ServerView): boolean {
  return view.jetStream()?.isRecovered === false && view.spaceOutage() !== "resuming";
}

function* localHealth(view: ServerView, options: HealthzOptions): Gradual<Health> {
  const { account, stream, consumer } = options;
  const misuse = (what: string, checked: string): Health =>
    unhealthy(options, badRequest, "error", [
      { type: "BAD_REQUEST", error: `"${what}" must not be empty when checking ${checked} health` },
    ]);
  if (account === "" && stream !== "") {
    return misuse("account", "stream");
  }
  if (stream === "" && consumer !== "") {
    return misuse("stream", "consumer");
  }
  if (!options.isServerOnly && isStarting(view)) {
    return jetStreamProblem(options, "JetStream is still recovering streams");
  }
  const notReady = view.notReady();
  if (notReady !== null) {
    return unhealthy(options, internalError, "error", [{ type: "CONNECTION", error: notReady }]);
  }
  // A load balancer must not send clients, and a rolling restart must not take the next server down
  // yet. A failed liveness probe would cut the clients' departure short.
  if (view.isLameDuck() && (options.isServerOnly || !options.isEnabledOnly)) {
    return unhealthy(options, serviceUnavailable, unavailable, [
      { type: "CONNECTION", error: "the server is in lame duck mode" },
    ]);
  }
  const missed = options.needsHubs ? view.missedHubs() : [];
  if (missed.length > 0) {
    return unhealthy(options, serviceUnavailable, unavailable, missed.map(missedHub));
  }
  const expiry = options.needsOperator ? view.operatorsExpiry() : null;
  if (expiry !== null) {
    return unhealthy(options, serviceUnavailable, unavailable, [
      { type: "CONNECTION", error: expiry },
    ]);
  }
  const health = options.isServerOnly ? well : yield* clusterHealth(view, options);
  const keyless = health.code === ok ? issuersWithoutKeys(view, options) : [];
  return keyless.length > 0 ? unhealthy(options, serviceUnavailable, unavailable, keyless) : health;
}

/** Omits user names, passwords and file paths, because /healthz may be public. */
export function missedHub({ account, urls }: LeafnodeRemote): Problem {
  const urlList = urls
    .map((url) => JSON.stringify(`${url.scheme}://${hostAndPort(url)}`))
    .join(" ");
  const hubLabel = `account ${JSON.stringify(account ?? globalAccountName)} (urls=[${urlList}])`;
  return { type: "CONNECTION", error: `leafnode remote for ${hubLabel} is not connected` };
}

function jetStreamProblem(options: HealthzOptions, error: string): Health {
  return unhealthy(options, serviceUnavailable, unavailable, [{ type: "JETSTREAM", error }]);
}

/**
 * Fails if most servers of the cluster are refused. A meta group does not always show that, because
 * the server may have none, or may reach its quorum through gateways.
 */
function* clusterHealth(view: ServerView, options: HealthzOptions): Gradual<Health> {
  const health = view.options().jetStream.isEnabled ? yield* jetStreamHealth(view, options) : well;
  if (health.code !== ok || options.isEnabledOnly || !view.unsupportedPeers().isOutnumbered) {
    return health;
  }
  const error = withCause("No route to a quorum of the cluster", refusedServers(view));
  return unhealthy(options, serviceUnavailable, unavailable, [{ type: "CONNECTION", error }]);
}

function* jetStreamHealth(view: ServerView, options: HealthzOptions): Gradual<Health> {
  const outage = view.spaceOutage();
  if (outage === "resuming") {
    // A failed liveness probe would end the process, and with it the memory streams.
    return options.isEnabledOnly
      ? well
      : jetStreamProblem(options, "JetStream is still recovering streams after a full disk");
  }
  const health = yield* engineHealth(view, options);
  const isComplete = !(options.isEnabledOnly || options.isMetaOnly) && options.account === "";
  // The streams that failed may have been deleted since.
  return outage === "full" && isComplete && health.code === ok
    ? jetStreamProblem(options, "JetStream write error: no space left on device")
    : health;
}

function* engineHealth(view: ServerView, options: HealthzOptions): Gradual<Health> {
  const jetStream = view.jetStream();
  if (jetStream === null) {
    const { withdrawal } = view.peerIdentities();
    // A liveness probe would restart a refused copy until it finds the original down, and takes its
    // place.
    if (withdrawal !== null && options.isEnabledOnly) {
      return well;
    }
    return jetStreamProblem(
      options,
      `JetStream not enabled (10076)${withdrawal ? `: ${withdrawal}` : ""}`,
    );
  }
  if (options.isEnabledOnly) {
    return well;
  }
  const { status = null } = jetStream.context.cluster ?? {};
  const problem = status?.problem() ?? null;
  if (problem !== null) {
    const cause = view.peerIdentities().obstacle ?? refusedServers(view);
    return jetStreamProblem(options, withCause(problem, cause));
  }
  if (status !== null && options.isMetaOnly) {
    return well;
  }
  const absence = absenceOf(jetStream, options);
  if (absence !== null) {
    return unhealthy(options, notFound, unavailable, [absence]);
  }
  const { errors, warnings } = yield* problemsOf(jetStream, options, refusedServers(view));
  const { code, body } =
    errors.length === 0 ? well : unhealthy(options, serviceUnavailable, unavailable, errors);
  return { code, body: warnings.length === 0 ? body : { ...body, warnings } };
}

/**
 * A replica that is waiting for lost messages is unhealthy: taking another server down now could
 * take their last copy.
 */
function addLoss(account: string, { access }: ApiStream, { errors, warnings }: Problems): void {
  const { integrity } = access.store;
  if (integrity?.lost.size) {
    const { lost, awaited } = integrity;
    const isRepairable = awaited.size > 0;
    const what = isRepairable
      ? `is fetching ${awaited.size} damaged or missing messages from other replicas`
      : `has lost ${lost.size} messages to damaged files`;
    const error = `JetStream stream '${account} > ${access.name}' ${what}`;
    (isRepairable ? errors : warnings).push({
      type: "STREAM",
      account,
      stream: access.name,
      error,
    });
  }
}

/**
 * A server that cannot decrypt a stream's remote messages is unhealthy, which stops a key rotation
 * before it reaches the other servers. Trouble in the bucket is only a warning, because it would
 * take all servers out of service at once.
 */
function addUnreadable(account: string, { access }: ApiStream, problems: Problems): void {
  const { tier } = access.store;
  const count = remoteOnlyCount(access.store);
  if (tier === undefined || count === 0) {
    return;
  }
  const add = (list: Problem[], reason: string): void => {
    const error = `JetStream stream '${account} > ${access.name}' cannot read its messages in tiered storage: ${reason}`;
    list.push({ type: "STREAM", account, stream: access.name, error });
  };
  const { error, damaged } = tier.reads;
  if (tier.keyProblem !== null) {
    add(problems.errors, "they are encrypted with a key that this server lacks");
  } else if (damaged.length > 0) {
    add(problems.warnings, `${damaged.length} of its objects are missing or corrupt`);
  } else if (error !== null) {
    add(problems.warnings, "the latest download failed");
  }
}

/** A consumer whose files are damaged stays offline while its stream is served. */
function addOffline(account: string, one: ApiStream, { errors, warnings }: Problems): void {
  const stream = one.access.name;
  if (one.offlineReason !== "") {
    const error = `JetStream stream '${account} > ${stream}' could not be recovered: ${one.offlineReason}`;
    errors.push({ type: "STREAM", account, stream, error });
  }
  for (const { name: consumer, offlineReason } of one.consumers()) {
    if (offlineReason !== "") {
      const error = `JetStream consumer '${account} > ${stream} > ${consumer}' is offline: ${offlineReason}`;
      warnings.push({ type: "CONSUMER", account, stream, consumer, error });
    }
  }
}

/** Reports an account, stream or consumer that the request names but that does not exist. */
function absenceOf(jetStream: JetStreamView, options: HealthzOptions): Problem | null {
  const { account, stream, consumer } = options;
  if (account === "") {
    return null;
  }
  const found = jetStream.account(account);
  if (found === null || !found.isEnabled) {
    const error = `JetStream account ${JSON.stringify(account)} not found`;
    return { type: "ACCOUNT", account, error };
  }
  const asset = found.stream(stream);
  const where = `on account ${JSON.stringify(account)}`;
  if (stream !== "" && asset === null) {
    const error = `JetStream stream ${JSON.stringify(stream)} not found ${where}`;
    return { type: "STREAM", account, stream, error };
  }
  if (consumer !== "" && (asset?.consumer(consumer) ?? null) === null) {
    const what = `consumer ${JSON.stringify(consumer)} not found for stream`;
    const error = `JetStream ${what} ${JSON.stringify(stream)} ${where}`;
    return { type: "CONSUMER", account, stream, consumer, error };
  }
  return null;
}

function* problemsOf(
  jetStream: JetStreamView,
  options: HealthzOptions,
  refused: string | null,
): Gradual<Problems> {
  const isAsked = (account: string, stream: string): boolean =>
    (options.account === "" || options.account === account) &&
    (options.stream === "" || options.stream === stream);
  const found: Problems = { errors: [], warnings: [] };
  const losses: Problems = { errors: [], warnings: [] };
  let scanned = 0;
  for (const account of jetStream.accounts) {
    for (const stream of isAsked(account.name, options.stream) ? account.streams() : []) {
      if (options.stream === "" || options.stream === stream.access.name) {
        addOffline(account.name, stream, found);
        addLoss(account.name, stream, losses);
        addUnreadable(account.name, stream, losses);
      }
      if (++scanned % scanBatchSize === 0) {
        yield;
      }
    }
  }
  const { status = null } = jetStream.context.cluster ?? {};
  const lagging = status === null ? [] : yield* status.lagging();
  for (const { account, stream, reason, isForming } of lagging) {
    if (isAsked(account, stream) && !(isForming && options.stream === "")) {
      const error = `JetStream stream '${account} > ${stream}' is not current: ${withCause(reason, refused)}`;
      found.errors.push({ type: "STREAM", account, stream, error });
    }
  }
  const failures = jetStream.failures.filter(({ account, stream }) => isAsked(account, stream));
  return {
    errors: [...found.errors, ...failures.map(failedAsset), ...losses.errors],
    warnings: [...found.warnings, ...losses.warnings],
  };
}

function failedAsset({ account, stream, consumer, reason, isOfName }: AssetFailure): Problem {
  if (consumer !== "") {
    const error = `JetStream consumer '${account} > ${stream} > ${consumer}' write error: ${reason}`;
    return { type: "CONSUMER", account, stream, consumer, error };
  }
  const what = isOfName ? "is not served" : "write error";
  const error = `JetStream stream '${account} > ${stream}' ${what}: ${reason}`;
  return { type: "STREAM", account, stream, error };
}

/** Without `details`, only the first problem is reported. */
function unhealthy(
  options: HealthzOptions,
  code: number,
  status: string,
  problems: readonly Problem[],
): Health {
  if (options.hasDetails) {
    return { code, body: { status: "error", errors: problems } };
  }
  return { code, body: { status, error: problems[0]?.error ?? "" } };
}
