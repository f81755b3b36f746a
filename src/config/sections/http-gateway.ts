// Decodes the http_gateway block.

import { type AddressRange, parseAddressOrRange } from "../../formats/address-range.ts";
import { goQuote } from "../../formats/go-quote.ts";
import { isHeaderName, isPrivateHeader } from "../../formats/http-header.ts";
import { isSenderName } from "../../formats/http-origin.ts";
import {
  defaultHttpGatewayOptions,
  type HttpGatewayOptions,
} from "../options/http-gateway-options.ts";
import type { ConfigNode } from "../syntax/tree.ts";
import { type BlockKeys, field, readBlock, section } from "./block-keys.ts";
import { type Diagnostics, WrongType } from "./diagnostics.ts";
import type { Draft } from "./draft.ts";
import { booleanOf, integerBetween, stringOf, stringOrNull, stringsOf } from "./expect.ts";
import { decodeListen } from "./listen.ts";
import { decodeHttpTls } from "./tls.ts";

const readers: BlockKeys<HttpGatewayOptions> = {
  listen: (reading, node, diagnostics) => {
    Object.assign(reading, decodeListen(node, diagnostics));
  },
  tls: section("tls", decodeHttpTls),
  allowed_origins: field("allowedOrigins", stringsOf),
  no_auth_user: field("noAuthUser", stringOrNull),
  require_credentials: field("requiresCredentials", booleanOf),
  trusted_proxies: field("trustedProxies", rangesOf),
  address_header: field("addressHeader", (node) => headerName(node, stringOf(node)).toLowerCase()),
  webhook_headers: field("webhookHeaders", webhookHeadersOf),
  webhook_id_headers: field("webhookIdHeaders", webhookHeadersOf),
  webhook_origins: field("webhookOrigins", senderNamesOf),
  max_sessions: field("maxSessions", (node) => integerBetween(node, 1, 1_000_000)),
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

/** As for the other listeners, the port 0 turns the gateway off, and -1 is any free port. */
export function readHttpGateway(draft: Draft, node: ConfigNode, diagnostics: Diagnostics): void {
  const options = readBlock(node, readers, { ...defaultHttpGatewayOptions }, diagnostics);
  draft.httpGateway = options.port === 0 ? null : { ...options, port: Math.max(options.port, 0) };
}
