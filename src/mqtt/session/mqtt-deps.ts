// Declares what all MQTT sessions of a server share.

import type { Account } from "../../accounts/account.ts";
import type { Broker } from "../../broker/broker.ts";
import type { SessionDeps } from "../../broker/session/session-deps.ts";
import type { MqttOptions } from "../../config/options/mqtt-options.ts";
import type { Host } from "../../ports/host.ts";
import type { Log } from "../../ports/log.ts";
import type { SlotIndex } from "../../wasm/fabric-handles.ts";
import { defaultQueueLimits, type QueueLimits } from "../message/delivery-queue.ts";
import type { RowMessages } from "../message/row-messages.ts";
import type { FrameBuffer } from "../packet/frame-buffer.ts";
import type { CapturingStream } from "../store/capturing-streams.ts";
import type { OnStored } from "../store/log-writer.ts";
import { neverExpires } from "../store/operations.ts";
import type { RetainedMessages } from "../store/retained-messages.ts";

const defaultApiTimeoutMillis = 5000;

/** The parts of the server that the MQTT module is given. */
export interface MqttServerDeps
  extends Pick<Host, "clock" | "timers" | "random" | "memory" | "isAudited"> {
  readonly broker: Broker;
  readonly log: Log;
  readonly serverName: string;
  /** Whether the server is configured with routes, gateways or leaf nodes. */
  readonly isLinked: boolean;
  /** Whether the JetStream store was imported from nats-server, and may contain its sessions. */
  readonly hasImportedStore: boolean;
  options(): MqttOptions;
  /** The JetStream domain in which an account's streams are, or null for the default one. */
  domainOf(account: string): string | null;
  /** Returns the stream on this subject in the JetStream that this server is part of. */
  localStreamOn(account: Account, subject: string): CapturingStream | null;
  /** Whether the account's MQTT streams are in a JetStream that this server is not part of. */
  hasRemoteStreams(account: Account): boolean;
  /** Whether they are not in this server's cluster either. */
  hasStreamsOnHub(account: Account): boolean;
  /**
   * Whether the cluster is known to have no JetStream for the account. It then does not reply to
   * API requests.
   */
  lacksJetStream(account: Account): boolean;
  /** False if the account's links to its hub deny the subject. */
  mayReachHub(account: Account, subject: string): boolean;
  /**
   * Calls back when the other servers of the cluster have processed this server's subscription
   * interest, or have not replied.
   */
  flushRoutes(onDone: () => void): void;
  /** The numbers of replicas to try for a new stream, in order. */
  replicas(): readonly number[];
}

export interface MqttDeps extends MqttServerDeps {
  readonly sessions: SessionDeps;
  readonly rows: RowMessages;
  readonly frames: FrameBuffer;
  /** The monotonic time at which the server began to serve MQTT. */
  readonly startedMillis: number;
  /** Returns the retained messages of an account, if this server has opened them. */
  retainedOf(account: string): RetainedMessages | undefined;
  /**
   * Whether the account has MQTT streams that this server has yet to read. It begins to read them
   * if necessary.
   */
  isLoading(account: Account): boolean;
  /**
   * Makes the acknowledgement of the message that this connection is publishing wait for one more
   * write, if there is one.
   */
  awaitWrite(origin: SlotIndex): OnStored | undefined;
}

export function apiPrefixOf(deps: MqttServerDeps, account: Account): string {
  const domain = deps.domainOf(account.name);
  return domain === null ? "$JS.API" : `$JS.${domain}.API`;
}

export function apiTimeoutMillis(deps: MqttServerDeps): number {
  return deps.options().apiTimeoutMillis || defaultApiTimeoutMillis;
}

export function grantedExpiry(deps: MqttServerDeps, wantedSeconds: number): number {
  const { inactiveThresholdMillis } = deps.options();
  return inactiveThresholdMillis > 0
    ? Math.min(wantedSeconds, Math.ceil(inactiveThresholdMillis / 1000))
    : wantedSeconds;
}

export function queueLimitsOf(deps: MqttServerDeps): QueueLimits {
  const { maxSessionQueueBytes, maxAccountQueueBytes } = deps.options();
  return {
    sessionBytes: maxSessionQueueBytes || defaultQueueLimits.sessionBytes,
    accountBytes: maxAccountQueueBytes || defaultQueueLimits.accountBytes,
  };
}

/** Returns the form in which the expiry interval of a version 5 client is stored. */
export function storedExpiry(deps: MqttServerDeps, wantedSeconds: number): number {
  return Math.min(grantedExpiry(deps, wantedSeconds), neverExpires);
}

/** Version 3 has no expiry interval, so the configured one applies to its persistent sessions. */
export function configuredExpiry(deps: MqttServerDeps): number | undefined {
  const configured = Math.ceil(deps.options().sessionExpiryMillis / 1000);
  const seconds = grantedExpiry(deps, configured > 0 ? configured : neverExpires);
  return seconds < neverExpires ? seconds : undefined;
}

/** Returns 22 characters that are unique among all servers. */
export function uniqueId({ random }: MqttServerDeps): string {
  return random.bytes(11).toHex();
}
