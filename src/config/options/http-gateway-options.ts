// Declares the keys of the http_gateway block, apart from its address and TLS.

import { type AddressRange, parseAddressOrRange } from "../../formats/address-range.ts";
import { goQuote } from "../../formats/go-quote.ts";
import { isHeaderName, isPrivateHeader } from "../../formats/http-header.ts";
import { isSenderName } from "../../formats/http-origin.ts";
import { WrongType } from "../sections/diagnostics.ts";
import {
  booleanOf,
  integerBetween,
  stringOf,
  stringOrNull,
  stringsOf,
} from "../sections/expect.ts";
import type { ConfigNode } from "../syntax/tree.ts";
import { defaultsOf, formatPlain, type Key, type KeyTable, type ValuesOf } from "./key-table.ts";
import type { ListenOptions } from "./listen-options.ts";
import type { TlsOptions } from "./tls-options.ts";

class HttpGatewayKeys {
  /** The origins whose pages may call the gateway. Empty allows none. */
  readonly allowedOrigins: Key<readonly string[]> = {
    names: "allowed_origins",
    read: stringsOf,
    default: [],
    reload: "custom",
  };
  /** Every caller needs a verified secret, even a direct one. */
  readonly requiresCredentials: Key<boolean> = {
    names: "require_credentials",
    read: booleanOf,
    default: false,
    reload: "apply",
    effect: "authorization",
  };
  /** The peers whose `addressHeader` is believed. */
  readonly trustedProxies: Key<readonly AddressRange[]> = {
    names: "trusted_proxies",
    read: rangesOf,
    default: [],
    reload: "apply",
  };
  /** Request headers that enter a message, in addition to those of well-known webhook senders. */
  readonly webhookHeaders: Key<readonly string[]> = {
    names: "webhook_headers",
    read: webhookHeadersOf,
    default: [],
    reload: "apply",
  };
  /** The same, for headers that identify a delivery. */
  readonly webhookIdHeaders: Key<readonly string[]> = {
    names: "webhook_id_headers",
    read: webhookHeadersOf,
    default: [],
    reload: "apply",
  };
  /** The DNS names of CloudEvents webhook senders, in lower case, or "*" for all. */
  readonly webhookOrigins: Key<readonly string[]> = {
    names: "webhook_origins",
    read: senderNamesOf,
    default: [],
    reload: "apply",
  };
  /** In lower case. */
  readonly addressHeader: Key<string> = {
    names: "address_header",
    read: (node) => headerName(node, stringOf(node)).toLowerCase(),
    default: "x-forwarded-for",
    reload: "apply",
  };
  readonly maxSessions: Key<number> = {
    names: "max_sessions",
    read: (node) => integerBetween(node, 1, 1_000_000),
    default: 10_000,
    reload: "apply",
    format: formatPlain,
  };
  /** The user for callers without credentials, wherever they come from. */
  readonly noAuthUser: Key<string | null> = {
    names: "no_auth_user",
    read: stringOrNull,
    default: null,
    reload: "apply",
    format: formatPlain,
    effect: "no-auth-user",
  };
}

/** An empty host stands for the host of the client listener. */
export interface HttpGatewayOptions extends ListenOptions, ValuesOf<HttpGatewayKeys> {
  readonly tls: TlsOptions | null;
  /** Only `midge dev` sets it. It allows the origins of this machine, and rejects foreign hosts. */
  readonly isForLocalPages?: boolean;
}

export const httpGatewayKeys: KeyTable<ValuesOf<HttpGatewayKeys>> = new HttpGatewayKeys();

export const defaultHttpGatewayOptions: HttpGatewayOptions = {
  host: "",
  port: 8080,
  tls: null,
  ...defaultsOf(httpGatewayKeys),
};

function rangesOf(node: ConfigNode): readonly AddressRange[] {
  return stringsOf(node).map((text) => {
    const range = parseAddressOrRange(text);
    if (range === null) {
      throw new WrongType(node, `${goQuote(text)} is not an IP address or a CIDR range`);
    }
    return range;
  });
}

function webhookHeadersOf(node: ConfigNode): readonly string[] {
  return stringsOf(node).map((name) => {
    if (isPrivateHeader(name)) {
      throw new WrongType(
        node,
        `${goQuote(name)} cannot be stored: it is a credential, a cookie or a control header`,
      );
    }
    return headerName(node, name);
  });
}

function senderNamesOf(node: ConfigNode): readonly string[] {
  return stringsOf(node).map((name) => {
    if (name !== "*" && !isSenderName(name)) {
      throw new WrongType(
        node,
        `${goQuote(name)} is not "*" or a DNS name without scheme and port`,
      );
    }
    return name.toLowerCase();
  });
}

function headerName(node: ConfigNode, name: string): string {
  if (!isHeaderName(name) || name.includes("*")) {
    throw new WrongType(node, `${goQuote(name)} is not the name of an HTTP header`);
  }
  return name;
}
