// Decodes the http_gateway block.

import {
  defaultHttpGatewayOptions,
  type HttpGatewayOptions,
  httpGatewayKeys,
} from "../options/http-gateway-options.ts";
import type { ConfigNode } from "../syntax/tree.ts";
import { type BlockKeys, decodersOf, readBlock, section } from "./block-keys.ts";
import type { Diagnostics } from "./diagnostics.ts";
import type { Draft } from "./draft.ts";
import { decodeListen } from "./listen.ts";
import { decodeHttpTls } from "./tls.ts";

const readers: BlockKeys<HttpGatewayOptions> = {
  listen: (reading, node, diagnostics) => {
    Object.assign(reading, decodeListen(node, diagnostics));
  },
  tls: section("tls", decodeHttpTls),
  ...decodersOf(httpGatewayKeys),
};

/** As for the other listeners, the port 0 turns the gateway off, and -1 is any free port. */
export function readHttpGateway(draft: Draft, node: ConfigNode, diagnostics: Diagnostics): void {
  const options = readBlock(node, readers, { ...defaultHttpGatewayOptions }, diagnostics);
  draft.httpGateway = options.port === 0 ? null : { ...options, port: Math.max(options.port, 0) };
}
