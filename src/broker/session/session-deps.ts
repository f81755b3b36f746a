// Declares the dependencies that client sessions share. Sessions read them at every use, because a
// reload replaces most of them.

import type { Account } from "../../accounts/account.ts";
import type { Permissions } from "../../accounts/permissions.ts";
import type { AuthRefusal } from "../../auth/auth-result.ts";
import type { LoginRequirements } from "../../auth/authenticator.ts";
import { authTimeoutMillis } from "../../config/options/auth-timeout.ts";
import { maxConnectLineOf } from "../../config/options/connect-line.ts";
import type { Options } from "../../config/options/options.ts";
import type { Crypto } from "../../ports/crypto.ts";
import type { Log } from "../../ports/log.ts";
import type { Fabric } from "../../wasm/fabric.ts";
import type { SlotIndex } from "../../wasm/fabric-handles.ts";
import type { PendingOp } from "../../wasm/fabric-ops.ts";
import type { Admissions } from "../admission/admissions.ts";
import type { Keepalive } from "../connection/keepalive.ts";
import type { ImportRouting } from "../imports/import-routing.ts";
import type { MessageTraces } from "../trace/message-trace.ts";
import type { Client } from "./client.ts";
import type { InfoLines } from "./info-lines.ts";
import type { MessageIdScopes } from "./message-id-scopes.ts";
import type { PermissionSets } from "./permission-sets.ts";
import type { InspectedPublish, Inspection } from "./publish-inspection.ts";

/** The options that the broker enforces as they are. */
const limitOptions = [
  "maxControlLine",
  "maxPayload",
  "maxPending",
  "maxConnections",
  "maxSubscriptions",
  "maxSubscriptionTokens",
  "pingIntervalMillis",
  "pingMax",
  "writeDeadlineMillis",
  "writeTimeout",
  "noHeaderSupport",
  "noFastProducerStall",
  "maxClosedClients",
  "proxyProtocol",
  "rateLimits",
] as const;

type LimitOptions = Pick<Options, (typeof limitOptions)[number]>;

/** The configuration values that the broker enforces. */
export interface BrokerLimits extends LimitOptions {
  readonly maxConnectLine: number;
  readonly authTimeoutMillis: number;
  /** The overrides for WebSocket clients. With 0, the general value applies. */
  readonly websocketAuthTimeoutMillis: number;
  readonly websocketPingIntervalMillis: number;
  readonly traceHeaders: boolean;
  readonly maxTracedMessageLength: number;
}

export function brokerLimitsOf(options: Options): BrokerLimits {
  return {
    ...(Object.fromEntries(limitOptions.map((name) => [name, options[name]])) as LimitOptions),
    maxConnectLine: maxConnectLineOf(options),
    authTimeoutMillis: authTimeoutMillis(options),
    websocketAuthTimeoutMillis: options.websocket?.authTimeoutMillis ?? 0,
    websocketPingIntervalMillis: options.websocket?.pingIntervalMillis ?? 0,
    traceHeaders: options.log.traceHeaders,
    maxTracedMessageLength: options.log.maxTracedMessageLength,
  };
}

export interface SessionDeps {
  readonly fabric: Fabric;
  readonly log: Log;
  readonly limits: BrokerLimits;
  /** This and the next two fields are specific to the kind of client (WebSocket or not). */
  readonly login: LoginRequirements;
  readonly authTimeoutMillis: number;
  readonly infoLines: InfoLines;
  readonly keepalive: Keepalive;
  readonly permissionSets: PermissionSets;
  readonly imports: ImportRouting;
  readonly traces: MessageTraces;
  readonly admissions: Admissions;
  makeNonce(): string;
  isSystemAccount(account: Account): boolean;
  readonly crypto: Pick<Crypto, "sha256">;
  readonly messageIds: MessageIdScopes;
  /** Returns the headers of a full rollup as `withSender` describes. */
  nameSender(slot: SlotIndex, account: Account, subject: string, headers: Uint8Array): Uint8Array;
  inspect(account: Account, permissions: Permissions, publish: InspectedPublish): Inspection;
  /**
   * A NATS client's opKind.traced publish was delivered under this subject. It may have a header
   * that asks for more.
   */
  onHeaderPublish(account: Account, subject: string, op: PendingOp): void;
  onAccountChanged(cid: number, former: Account): void;
  onConnected(session: Client): void;
  onAuthenticationFailed(session: Client, reason: string, refusal?: AuthRefusal): void;
}
