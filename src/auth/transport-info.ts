// Describes a connection apart from its credentials. Every kind of session supplies the same fields
// for authentication.

import type { ConnectionType } from "../config/options/user-options.ts";
import type { NonceSigner } from "../formats/nonce-signature.ts";
import type { PeerCertificate, TlsSession } from "../ports/tls-session.ts";

export interface TransportInfo {
  readonly id: number;
  readonly host: string;
  readonly nonce: string;
  readonly connectionType: ConnectionType;
  readonly mqttClient?: string | undefined;
  readonly tls: Pick<TlsSession, "version" | "cipher" | "verifiedChain"> | null;
  /** The verified client certificate, if the listener asked for one. */
  readonly certificate: PeerCertificate | null;
  /**
   * The key of the trusted proxy that signed the nonce. Absent or "": no proxy. Null: a proxy that
   * is not trusted.
   */
  readonly proxy?: string | null;
  /**
   * The connection is accepted only with a secret, even where the configuration allows anonymous
   * clients.
   */
  readonly requiresSecret?: boolean;
  /** The connection acts for a caller of the HTTP gateway, which can have its own no_auth_user. */
  readonly isHttpGateway?: boolean;
  /**
   * No peer is connecting: the server tests its own rules. An auth callout service is not asked,
   * and counts as a refusal.
   */
  readonly isProbe?: boolean;
  /**
   * The credentials were accepted before a reload. An unknown user is refused at once, because the
   * peer cannot use the timing to guess names.
   */
  readonly isRecheck?: boolean;
}

export function isMqtt(type: ConnectionType): boolean {
  return type === "MQTT" || type === "MQTT_WS";
}

export function isLeafnode(type: ConnectionType): boolean {
  return type === "LEAFNODE" || type === "LEAFNODE_WS";
}

export function nonceSignerOf({ connectionType }: TransportInfo): NonceSigner {
  return isLeafnode(connectionType) ? "leaf" : "client";
}
