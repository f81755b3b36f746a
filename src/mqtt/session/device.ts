// Declares what the parts of an accepted MQTT connection know about it: the terms of its CONNECT,
// and its session.

import type { Admission } from "../../broker/admission/admission.ts";
import type { Connection } from "../../broker/connection/connection.ts";
import type { Client } from "../../broker/session/client.ts";
import type { Protocol } from "../packet/client-packets.ts";
import type { ReasonCode, Version } from "../packet/codes.ts";
import type { StoredSession } from "../store/stored-session.ts";
import type { OrderedLogin } from "./login-order.ts";
import type { MqttAccount } from "./mqtt-account.ts";
import type { MqttDeps } from "./mqtt-deps.ts";

/** The limits that a client sets for the packets that it receives. */
export interface ClientLimits {
  readonly receiveMaximum: number;
  readonly maxPacketBytes: number;
  readonly topicAliases: number;
}

/** The connection as the broker sees it. */
export interface AdmittedClient extends Client, OrderedLogin {
  readonly deps: MqttDeps;
  readonly connection: Connection;
  readonly admission: Admission;
  readonly version: Version;
  readonly protocol: Protocol;
  /**
   * Stops reading packets until `resume` has been called as often as this. The connection is closed
   * if that takes too long.
   */
  wait(): void;
  /**
   * `first` runs directly before the next packet is read. It requires that nothing else is waited
   * for.
   */
  resume(first?: () => void): void;
  /**
   * Reads the socket of a client that still waits for CONNACK. Most clients send nothing after
   * CONNECT, so an attempt that they have given up then has no input that must be waited for.
   */
  readAhead(): void;
  /** Closes the connection. A version 5 client is sent the code. `text` is logged. */
  end(code: ReasonCode, text?: string): void;
}

export type FastPath = "on" | "paused" | "never";

export interface Device {
  readonly session: AdmittedClient;
  readonly clientId: string;
  readonly limits: ClientLimits;
  readonly mqttAccount: MqttAccount;
  /** Null for a clean session. */
  readonly stored: StoredSession | null;
  /** The connection is closed, or has lost its session to another one. */
  readonly hasEnded: boolean;
  /**
   * Sets whether the fabric may write this client's common QoS 0 messages itself. After "never",
   * other calls have no effect.
   */
  setFastPath(state: FastPath): void;
}
