// Decodes the settings common to the cluster, gateway and leafnodes blocks, such as the listen
// address and server URLs.

import type { LinkOptions, LinkUrl } from "../options/link-options.ts";
import { parseLinkUrl, withoutLogin } from "../options/link-url.ts";
import type { ListenOptions } from "../options/listen-options.ts";
import { defaultOptions } from "../options/options.ts";
import type { ConfigNode } from "../syntax/tree.ts";
import { type BlockKey, type BlockKeys, duration, field, section } from "./block-keys.ts";
import type { Diagnostics } from "./diagnostics.ts";
import { choiceOf, portOf, stringOf, stringOrNull } from "./expect.ts";
import { decodeListen } from "./listen.ts";

/**
 * While a block is decoded, its address is kept as written: port 0 means none and -1 any.
 * `listenOf` converts it.
 */
const nowhere: ListenOptions = { host: "", port: 0 };

const host: BlockKey<LinkOptions> = (reading, node) => {
  reading.listen = { ...(reading.listen ?? nowhere), host: stringOf(node) };
};

export const linkKeys: BlockKeys<LinkOptions> = {
  listen: section("listen", decodeListen),
  host,
  net: host,
  port: (reading, node) => {
    reading.listen = { ...(reading.listen ?? nowhere), port: portOf(node) };
  },
  advertise: field("advertise", stringOrNull),
  write_deadline: duration("writeDeadlineMillis", "write_deadline"),
  write_timeout: field("writeTimeout", (node) => choiceOf(node, ["default", "close", "retry"])),
};

/** Converts an address as written to a listen address. Returns null if it has no port. */
export function listenOf(written: ListenOptions | null): ListenOptions | null {
  if (written === null || written.port === 0) {
    return null;
  }
  const { host: name, port } = written;
  return { host: name || defaultOptions.client.host, port: port === -1 ? 0 : port };
}

/** Decodes the URLs of other servers, and drops duplicates with a warning. */
export function decodeUrls(
  items: readonly ConfigNode[],
  kind: "route" | "gateway" | "leafnode",
  defaultPort: number,
  diagnostics: Diagnostics,
): readonly LinkUrl[] {
  const seen = new Set<string>();
  const urls: LinkUrl[] = [];
  for (const item of items) {
    const text = stringOf(item);
    const url = parseLinkUrl(text, defaultPort);
    if (seen.has(text)) {
      diagnostics.warnAboutUse(item, withoutLogin(text), `Duplicate ${kind} entry detected`);
    } else if (url === null || url.host === "") {
      diagnostics.error(item, `${kind} url takes the form nats://user:password@host:port`);
    } else {
      urls.push(url);
    }
    seen.add(text);
  }
  return urls;
}
