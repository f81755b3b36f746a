// Defines the options of the http_gateway block.

import type { AddressRange } from "../../formats/address-range.ts";
import type { ListenOptions } from "./listen-options.ts";
import type { TlsOptions } from "./tls-options.ts";

/** An empty host stands for the host of the client listener. */
export interface HttpGatewayOptions extends ListenOptions {
  readonly tls: TlsOptions | null;
  /** The origins whose pages may call the gateway. Empty allows none. */
  readonly allowedOrigins: readonly string[];
  /** Only `midge dev` sets it. It allows the origins of this machine, and rejects foreign hosts. */
  readonly isForLocalPages?: boolean;
  /** The user for callers without credentials, wherever they come from. */
  readonly noAuthUser: string | null;
  /** Every caller needs a verified secret, even a direct one. */
  readonly requiresCredentials: boolean;
  /** The peers whose `addressHeader` is believed. */
  readonly trustedProxies: readonly AddressRange[];
  /** In lower case. */
  readonly addressHeader: string;
  /** Request headers that enter a message, in addition to those of well-known webhook senders. */
  readonly webhookHeaders: readonly string[];
  /** The same, for headers that identify a delivery. */
  readonly webhookIdHeaders: readonly string[];
  /** The DNS names of CloudEvents webhook senders, in lower case, or "*" for all. */
  readonly webhookOrigins: readonly string[];
  readonly maxSessions: number;
}

export const defaultHttpGatewayOptions: HttpGatewayOptions = {
  host: "",
  port: 8080,
  tls: null,
  allowedOrigins: [],
  noAuthUser: null,
  requiresCredentials: false,
  trustedProxies: [],
  addressHeader: "x-forwarded-for",
  webhookHeaders: [],
  webhookIdHeaders: [],
  webhookOrigins: [],
  maxSessions: 10_000,
};
