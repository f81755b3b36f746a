// Decodes the proxies block, which lists the public keys whose signature proves that a client came through a trusted proxy.

import { decodePublicNkey } from "../../formats/nkey.ts";
import type { ConfigNode } from "../syntax/tree.ts";
import { aliases, type BlockKey, type BlockKeys, readBlock, readEntries } from "./block-keys.ts";
import { type Diagnostics, WrongType } from "./diagnostics.ts";
import type { Draft } from "./draft.ts";
import { entriesOf, itemsOf, stringOf } from "./expect.ts";
import { wrongKind } from "./wrong-value.ts";

interface Reading {
  readonly trusted: readonly string[];
}

interface Proxy {
  readonly key: string;
}

const proxyKeys: BlockKeys<Proxy> = aliases<BlockKey<Proxy>>("key public_key", (reading, node) => {
  const key = stringOf(node);
  const role = decodePublicNkey(key)?.role;
  if (role === undefined || role === "curve") {
    throw new WrongType(node, wrongKind(node, "a public nkey (U...)"));
  }
  reading.key = key;
});

const keys: BlockKeys<Reading> = {
  trusted: (reading, node, diagnostics) => {
    const items = itemsOf(node, "a list of blocks with key");
    const found = items.map((item) => diagnostics.guard(() => proxyOf(item, diagnostics)));
    reading.trusted = found.filter((key) => key !== null);
  },
};

export function readProxies(node: ConfigNode, draft: Draft, diagnostics: Diagnostics): void {
  const reading: Reading = { trusted: [] };
  readBlock(node, keys, reading, diagnostics);
  draft.trustedProxies = reading.trusted;
}

function proxyOf(node: ConfigNode, diagnostics: Diagnostics): string | null {
  const reading = { key: "" };
  readEntries(entriesOf(node, "a block with key"), proxyKeys, reading, diagnostics);
  return reading.key === "" ? null : reading.key;
}
