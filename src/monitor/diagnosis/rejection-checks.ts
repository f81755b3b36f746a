// Reports the limits and permissions that have rejected clients within the last minute, and
// accounts that are about to run out of storage.

import { plural } from "../../base/plural.ts";
import type { RejectionCause, RejectionSeries } from "../../base/recent-rejections.ts";
import { friendlyBytes } from "../../config/syntax/quantity.ts";
import {
  type ApiAccount,
  type StreamCatalog,
  tierConfigOf,
} from "../../jetstream/public/status.ts";
import type { CheckName } from "./checks.ts";
import { type Finding, nearLimit } from "./diagnostic.ts";

/**
 * A mistyped password is not a problem of the server. A misconfigured client retries, and soon
 * reaches this count.
 */
const minDenials = 5;

/**
 * An exhausted resource is an error, because it affects correct clients. A client that exceeds its
 * own limits is a warning.
 */
type Rule = readonly [
  check: CheckName,
  severity: Finding["severity"],
  noun: string,
  why: string,
  advice: string,
];

const rules: Readonly<Record<RejectionCause, Rule>> = {
  descriptors: [
    "file_descriptors",
    "error",
    "connection",
    "the process is out of file descriptors",
    "raise the hard limit on open files (ulimit -Hn, LimitNOFILE= in systemd)",
  ],
  serverConnections: [
    "connections_rejected",
    "error",
    "connection",
    "the server is at its connection limit",
    "raise max_connections, or connection_rate_limit in tls, or inspect the clients with /connz?sort=idle",
  ],
  accountConnections: [
    "connections_rejected",
    "error",
    "connection",
    "the account is at its connection limit",
    "raise the account's max_connections or max_leafnodes, or inspect its clients with /connz?acc=",
  ],
  credentials: [
    "access_denied",
    "warning",
    "login",
    "the credentials are wrong, expired or revoked",
    "/connz?state=closed&auth=1 and the server log list the clients",
  ],
  tlsHandshake: [
    "access_denied",
    "warning",
    "connection",
    "the TLS handshake failed",
    "search the server log for 'handshake error': the peer's certificate is missing or not trusted, or the peer does not trust the server's",
  ],
  loginTimeout: [
    "connections_rejected",
    "error",
    "login",
    "the credentials could not be checked before a timeout",
    "check the auth callout service, the account resolver or the OIDC provider, or lower the bcrypt cost",
  ],
  permissions: [
    "access_denied",
    "warning",
    "operation",
    "the user lacks the permission",
    "the server log names the users and subjects: search it for Violation",
  ],
  subscriptions: [
    "subscriptions_rejected",
    "warning",
    "subscription",
    "a connection is at its subscription limit",
    "raise max_subscriptions of the server, account or user, or find the leak with /connz?sort=subs",
  ],
  payload: [
    "publishes_rejected",
    "warning",
    "message",
    "the payload is too large",
    "raise max_payload of the server, account or user, or use an object store",
  ],
  controlLine: [
    "publishes_rejected",
    "warning",
    "operation",
    "the protocol line is too long",
    "use shorter subjects, or raise max_control_line, or max_connect_line if a CONNECT is too long",
  ],
  rateLimit: [
    "clients_throttled",
    "warning",
    "message",
    "clients are throttled by a rate limit",
    "find them by throttled_by and throttled_time in /connz, then slow them down or raise rate_limit",
  ],
  serverStorage: [
    "publishes_rejected",
    "error",
    "message",
    "the server is at its storage limit, or its disk or those of a quorum are full",
    "tighten the limits of the largest streams (max_age, max_bytes), or raise the server's max_file or max_mem",
  ],
  accountStorage: [
    "publishes_rejected",
    "error",
    "message",
    "the account is at its storage limit",
    "tighten the limits of its largest streams (max_age, max_bytes), or raise the account's max_file or max_mem",
  ],
  streamFull: [
    "publishes_rejected",
    "error",
    "message",
    "the stream is full and discards new messages",
    "make sure that its consumers keep up, or raise max_msgs or max_bytes",
  ],
  messageSize: [
    "publishes_rejected",
    "warning",
    "message",
    "the stream's size limit for messages is lower",
    "raise the stream's max_msg_size, or use an object store",
  ],
  serverMemory: [
    "publishes_rejected",
    "error",
    "message",
    "the server has too little of its memory budget left",
    "raise the memory limit or store less; midge_memory_used_bytes in /metrics shows what uses the memory",
  ],
  publishBacklog: [
    "publishes_rejected",
    "warning",
    "message",
    "too many are waiting for the disk or the replicas",
    "reduce the number of publishes in flight, and check the latency of the disk",
  ],
  waitingPulls: [
    "requests_rejected",
    "warning",
    "pull request",
    "max_waiting requests are already waiting",
    "run fewer workers, or create the consumer again with a higher max_waiting",
  ],
  pullSize: [
    "requests_rejected",
    "warning",
    "pull request",
    "the consumer allows fewer messages or bytes, or a shorter expiry",
    "make the workers ask for less, or raise the consumer's max_batch, max_bytes or max_expires",
  ],
  streamCount: [
    "requests_rejected",
    "error",
    "API request",
    "the account is at its limit on streams",
    "delete unused streams, buckets and object stores, or raise the account's max_streams",
  ],
  consumerCount: [
    "requests_rejected",
    "error",
    "API request",
    "the account or a stream is at its limit on consumers",
    "delete unused consumers, or raise max_consumers of the account or the stream",
  ],
  reservation: [
    "requests_rejected",
    "error",
    "API request",
    "the account or the servers lack the resources",
    "lower the max_bytes of streams, or raise max_file or max_mem of the account or the servers",
  ],
};

/** The targets of the broker's rejections are accounts. */
export function* checkClientRejections(all: readonly RejectionSeries[]): Iterable<Finding> {
  for (const series of all) {
    const { target } = series;
    yield* findingOf(series, target === "" ? { subject: "connections" } : aboutAccount(target));
  }
}

/** The targets of an account's JetStream rejections are its streams and consumers. */
export function* checkJetStreamRejections({ name, rejections }: ApiAccount): Iterable<Finding> {
  for (const series of rejections.current()) {
    const asset = [name, ...series.target.split(" ")];
    const kind = asset.length > 2 ? "consumer" : "stream";
    yield* findingOf(
      series,
      series.target === ""
        ? aboutAccount(name)
        : { subject: `${kind} '${asset.join(" > ")}'`, asset },
    );
  }
}

function aboutAccount(account: string): Pick<Finding, "subject" | "account"> {
  return { subject: `account '${account}'`, account };
}

function* findingOf(
  { cause, count }: RejectionSeries,
  about: Pick<Finding, "subject" | "account" | "asset">,
): Iterable<Finding> {
  const [check, severity, noun, why, advice] = rules[cause];
  if (check !== "access_denied" || count >= minDenials) {
    const problem =
      cause === "rateLimit"
        ? `publishing was paused ${plural(count, "time")} recently: ${why}`
        : `${plural(count, `${noun} was`, `${noun}s were`)} rejected recently: ${why}`;
    yield { ...about, check, severity, problem, advice };
  }
}

/**
 * If every stream has `max_bytes` and none is tiered, the streams are known to fit, and the account
 * may be full without rejecting anything.
 */
export function* checkAccountStorage(
  account: ApiAccount,
  catalog: StreamCatalog,
): Iterable<Finding> {
  const { memory, storage, limits } = account.bytesUsed();
  for (const [kind, word, used, max] of [
    ["memory", "memory", memory, limits.maxMemory],
    ["file", "disk", storage, limits.maxStorage],
  ] as const) {
    if (
      max > 0 &&
      used > max * nearLimit &&
      catalog
        .configs(account.name)
        .some((one) => one.storage === kind && (one.maxBytes <= 0 || tierConfigOf(one) !== null))
    ) {
      yield {
        check: "storage_limit",
        severity: "warning",
        ...aboutAccount(account.name),
        problem: `${friendlyBytes(used)} of ${friendlyBytes(max)} ${word} are used: new messages are rejected at the limit`,
        advice: rules.accountStorage[4],
      };
    }
  }
}
