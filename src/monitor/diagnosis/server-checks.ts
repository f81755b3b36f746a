// Checks one server's health, limits and certificates. The inputs are the responses of /varz and
// /healthz, so the checks also work for nats-server.

import type { AccountLoadFailure } from "../../auth/jwt/account-resolver.ts";
import type { IssuerStatus } from "../../auth/oidc/issuer-keys.ts";
import { plural } from "../../base/plural.ts";
import type { PacingReceiver } from "../../broker/connection/pacing-report.ts";
import { friendlyBytes } from "../../config/syntax/quantity.ts";
import { goTime } from "../../formats/go-time.ts";
import type { Fields } from "../../formats/json-fields.ts";
import { upgradeAdvice } from "../../formats/protocol-level.ts";
import type { ServerOnlyCertificate } from "../../ports/tls.ts";
import { copiedStoreAdvice, foreignStoreAdvice } from "./cluster-checks.ts";
import { type Finding, nearLimit } from "./diagnostic.ts";
import { inside, objectsIn } from "./page-fields.ts";

const millisPerDay = 24 * 60 * 60 * 1000;
const warningDays = 14;
const missingLink = /^(?:No route to|Only \d+ of \d+ route|No outbound gateway)/;

type Kind = Pick<Finding, "check" | "severity" | "advice">;

/** Classifies the errors of /healthz by their text. The first match applies. */
const healthErrors: readonly (readonly [RegExp, Kind])[] = [
  [/refused for running/, { check: "mixed_versions", severity: "error", advice: upgradeAdvice }],
  [
    missingLink,
    {
      check: "missing_link",
      severity: "error",
      advice:
        "messages to that peer are lost: check the firewall, its advertised address, and the log for connection errors",
    },
  ],
  [
    /uses a copy of the store/,
    { check: "duplicate_peer", severity: "error", advice: copiedStoreAdvice },
  ],
  [
    /belong to another cluster/,
    { check: "wrong_store", severity: "error", advice: foreignStoreAdvice },
  ],
  [
    /started with an empty store/,
    {
      check: "wrong_store",
      severity: "error",
      advice:
        "if a volume was not mounted, restart its server with it; otherwise start the servers that are down, and run the doctor on a server that has kept its store",
    },
  ],
  [
    /is not served: the cluster has/,
    {
      check: "wrong_store",
      severity: "error",
      advice:
        "the disk is not at fault: if you need the local copy, back it up from a standalone server on that directory, and restore it in place of the cluster's stream; a restart of this server ends this finding",
    },
  ],
  [
    /data contradicts its group/,
    {
      check: "replica_diverged",
      severity: "error",
      advice:
        "the server sets that data aside and copies it from the leader; keep the other servers running until it is healthy",
    },
  ],
  [
    /halted by an internal error/,
    {
      check: "replica_damaged",
      severity: "error",
      advice:
        "the stream's data is kept: report the error in the server log, then restart the server; if the stream halts again, upgrade the server or delete the stream",
    },
  ],
  [
    /could not be recovered/,
    {
      check: "replica_damaged",
      severity: "error",
      advice:
        "the server log names the damaged file, which has not been modified: restore the stream from a backup or a replica",
    },
  ],
  [
    /damaged or missing messages/,
    {
      check: "replica_damaged",
      severity: "error",
      advice: "keep the other replicas running until the repair is complete, and check the disk",
    },
  ],
  [
    /write error/,
    {
      check: "replica_damaged",
      severity: "error",
      advice:
        "free disk space or replace the disk, then restart the server unless it has resumed within a minute",
    },
  ],
  [
    /stream catching up: the replica needs/,
    {
      check: "disk_space",
      severity: "error",
      advice:
        "delete set-aside data or other files, shrink the streams, or enlarge the volume; the replica then catches up by itself",
    },
  ],
  [
    /stream catching up$/,
    {
      check: "replica_lagging",
      severity: "error",
      advice: "the replica catches up automatically; do not stop another server until it has",
    },
  ],
  [
    /contact with a meta leader/,
    {
      check: "health",
      severity: "error",
      advice:
        "streams cannot be created or updated until more than half of the JetStream servers are running and can reach each other; if that many are permanently lost, run nats server cluster rescue first, and only then peer-remove",
    },
  ],
];

const otherHealthError: Kind = {
  check: "health",
  severity: "error",
  advice: "check the server log for when and why this started",
};

export function* checkHealth(healthz: Fields): Iterable<Finding> {
  const single = healthz.string("error", "");
  if (single !== "") {
    yield healthFinding(single);
  }
  for (const error of objectsIn(healthz, "errors")) {
    const problem = error.string("error", "");
    // Other checks report a stream without a leader, an issuer without keys, and a stalled disk.
    if (
      !(
        problem.endsWith("group node unhealthy") ||
        /^(?:OIDC issuer |JetStream storage is stalled)/.test(problem)
      )
    ) {
      yield { ...healthFinding(problem), ...accountIn(error) };
    }
  }
  // The stream checks report the warnings about streams in more detail.
  for (const warning of objectsIn(healthz, "warnings")) {
    if (warning.string("type", "") === "CONSUMER") {
      yield {
        check: "consumer_offline",
        severity: "warning",
        subject: "health",
        ...accountIn(warning),
        problem: warning.string("error", ""),
        advice: "delete the consumer and create it again, or restore its files from a backup",
      };
    }
  }
}

function accountIn(problem: Fields): Pick<Finding, "account"> {
  return problem.has("account") ? { account: problem.string("account", "") } : {};
}

function healthFinding(problem: string): Finding {
  const kind = healthErrors.find(([pattern]) => pattern.test(problem))?.[1] ?? otherHealthError;
  return { ...kind, subject: kind.check === "missing_link" ? "cluster" : "health", problem };
}

export function* checkConnections(varz: Fields): Iterable<Finding> {
  const connections = varz.integer("connections", 0);
  const max = varz.integer("max_connections", 0);
  if (max > 0 && connections > max * nearLimit) {
    yield {
      check: "connection_limit",
      severity: "warning",
      subject: "connections",
      problem: `${plural(connections, "client is", "clients are")} connected, close to the limit of ${max}`,
      advice: "raise max_connections, or inspect the clients with /connz?sort=idle",
    };
  }
  const slow = varz.integer("slow_consumers", 0);
  if (slow > 0) {
    yield {
      check: "slow_consumers",
      severity: "warning",
      subject: "connections",
      problem: `${plural(slow, "client was disconnected as a slow consumer", "clients were disconnected as slow consumers")} since the server started`,
      advice:
        "/connz?state=closed&sort=reason lists them: give them more resources, use queue groups, or have them read from a stream",
    };
  }
}

/**
 * Findings can be read without a login, so this one does not name the user or the account that is
 * open.
 */
/**
 * The finding omits the reason, because that can quote the configuration file, and the monitoring
 * port may be open.
 */
export function failedReload(endNanos: bigint): Finding {
  return {
    check: "reload_failed",
    severity: "warning",
    subject: "configuration",
    problem: `the reload at ${goTime(endNanos)} was rejected, so the running configuration is not the one in the file`,
    advice:
      'the log line "Failed to reload server configuration" has the reason: correct the file and reload, or restart the server if the change needs that',
  };
}

export function openListener(peer: string, host: string): Finding {
  return {
    check: "no_authentication",
    severity: "note",
    subject: "connections",
    problem: `${peer}s can connect to ${host} without credentials`,
    advice:
      "require credentials on this listener, or listen on 127.0.0.1 only; midge config check shows what such a peer may use",
  };
}

/** `expiryMillis` is null if the listener has no certificate. */
export function* checkCertificate(
  subject: string,
  expiryMillis: number | null,
  wallMillis: number,
): Iterable<Finding> {
  const days = Math.floor(((expiryMillis ?? Number.POSITIVE_INFINITY) - wallMillis) / millisPerDay);
  if (days < warningDays) {
    yield {
      check: "certificate",
      severity: days < 0 ? "error" : "warning",
      subject,
      problem: days < 0 ? "it has expired" : `it expires in ${plural(days, "day")}`,
      advice: "replace the file with a renewed certificate; the server loads it within a minute",
    };
  }
}

/**
 * Adds a finding for each certificate, and names it as the likely cause in the findings about
 * missing links of its kind. It is never an error, because a route also forms if the peer dials.
 */
export function* withServerOnlyCertificates(
  findings: Iterable<Finding>,
  certificates: readonly ServerOnlyCertificate[],
): Iterable<Finding> {
  for (const { link, file, severity, problem, advice } of certificates) {
    const subject = `${link} certificate ${file}`;
    yield { check: "certificate_usage", severity, subject, problem, advice };
  }
  for (const finding of findings) {
    const missing = missingLinkOf(finding);
    const cause = certificates.find(({ link }) => link === missing);
    yield cause === undefined
      ? finding
      : {
          ...finding,
          advice: `the likely cause is that the certificate ${cause.file} lacks clientAuth: ${cause.advice}`,
        };
  }
}

function missingLinkOf({ check, problem }: Finding): ServerOnlyCertificate["link"] | null {
  if (check === "missing_link") {
    return problem.startsWith("No outbound gateway") ? "gateway" : "route";
  }
  return check === "hub_disconnected" ? "leaf node" : null;
}

export function checkOidcIssuer({
  issuer,
  keys,
  error,
  isLoading,
}: IssuerStatus): readonly Finding[] {
  if (isLoading || (error === null && keys > 0)) {
    return [];
  }
  const effect =
    keys === 0 ? "its tokens are rejected" : "tokens that are signed with a new key are rejected";
  return [
    {
      check: "oidc_keys",
      severity: keys === 0 ? "error" : "warning",
      subject: `OIDC issuer '${issuer}'`,
      problem:
        error === null
          ? `its key set is empty, so ${effect}`
          : `its keys cannot be loaded, so ${effect}: ${error}`,
      advice:
        "check that the provider is reachable from this server, and the issuer's entry in the oidc block; the server retries automatically",
    },
  ];
}

export function* checkRoutes(varz: Fields): Iterable<Finding> {
  const others = inside(varz, "cluster").array("urls").length;
  if (others > 0 && varz.integer("routes", 0) === 0) {
    yield {
      check: "missing_link",
      severity: "error",
      subject: "cluster",
      problem: "routes are configured, but none is connected",
      advice:
        "check that the other servers are running and that their cluster ports are reachable from this server",
    };
  }
}

export function* checkStorage(varz: Fields): Iterable<Finding> {
  const jetStream = inside(varz, "jetstream");
  const [config, stats] = [inside(jetStream, "config"), inside(jetStream, "stats")];
  for (const [kind, used, max] of [
    ["memory", stats.number("memory", 0), config.number("max_memory", 0)],
    ["disk", stats.number("storage", 0), config.number("max_storage", 0)],
  ] as const) {
    if (max > 0 && used > max * nearLimit) {
      yield {
        check: "storage_limit",
        severity: "warning",
        subject: "JetStream",
        problem: `${friendlyBytes(used)} of ${friendlyBytes(max)} ${kind} are used: new messages are rejected at the limit`,
        advice:
          "tighten the limits of the largest streams (max_age, max_bytes), or raise this server's limit",
      };
    }
  }
}

/** The receiver's account sees the finding, so only the log names another account's publisher. */
export function pacedPublisher(paced: PacingReceiver): Finding {
  const { cid, receiver, account, publisherAccount } = paced;
  const isForeign = account !== "" && publisherAccount !== "" && publisherAccount !== account;
  const publisher = isForeign
    ? "a publisher of another account"
    : `the publisher ${paced.publisher}`;
  return {
    check: "publishers_paced",
    severity: "warning",
    subject: `connection ${cid}`,
    ...(account !== "" && { account }),
    problem: `${receiver} reads slowly, and has stalled ${publisher} for most of ten seconds`,
    advice:
      "give the receiver more bandwidth or CPU, or have it read from a stream; with no_fast_producer_stall, it is disconnected instead",
  };
}

export function unloadableAccount({ account, reason, isOutOfDate }: AccountLoadFailure): Finding {
  return {
    check: "account_jwt",
    severity: isOutOfDate ? "warning" : "error",
    subject: `account '${account}'`,
    account,
    problem: `its JWT cannot be loaded, so its users are rejected: ${reason}`,
    advice:
      "correct the account, for example with nsc edit account, then push it or reload the configuration that preloads it",
  };
}
