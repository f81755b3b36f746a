// Decodes the operator mode keys: the trusted operators and the account resolver. The JWTs
// themselves are decoded elsewhere.

import { decoratedValues } from "../../base/decorated-text.ts";
import { DiskError } from "../../base/server-error.ts";
import { trimEnd } from "../../base/trim.ts";
import {
  defaultOperatorMode,
  type OperatorModeOptions,
  type ResolverOptions,
} from "../options/operator-mode-options.ts";
import type { ConfigDisk } from "../syntax/include.ts";
import type { ConfigNode } from "../syntax/tree.ts";
import { aliases, type BlockKey, type BlockKeys, field, readBlock } from "./block-keys.ts";
import type { Diagnostics } from "./diagnostics.ts";
import type { Draft } from "./draft.ts";
import {
  booleanOf,
  choiceOf,
  entriesOf,
  exactDurationOf,
  integerOf,
  stringOf,
  stringsOf,
} from "./expect.ts";
import { decodeLinkTls, ocspPeerScope } from "./tls.ts";

/** Every JWT starts with this text. */
const jwtPrefix = "eyJ";
const memoryForm = /^mem(?:ory)?$/i;
const urlForm = /^url\(\s*"?([^\s"]+)"?\s*\)$/i;
const defaultIntervalMillis = 60_000;
const defaultTimeoutMillis = 2000;

/**
 * Returns a decoder that merges one key's result into the operator mode options, which several keys
 * contribute to.
 */
function part(
  read: (node: ConfigNode, diagnostics: Diagnostics) => Partial<OperatorModeOptions>,
): BlockKey<Draft> {
  return (draft, node, diagnostics) => {
    draft.operatorMode = {
      ...(draft.operatorMode ?? defaultOperatorMode),
      ...read(node, diagnostics),
    };
  };
}

export const operatorModeKeys: BlockKeys<Draft> = {
  ...aliases(
    "operator operators roots root root_operators root_operator",
    (draft, node, diagnostics) => {
      draft.operatorsNode = node;
      part(() => ({ operators: stringsOf(node) }))(draft, node, diagnostics);
    },
  ),
  ...aliases(
    "trusted trusted_keys",
    part((node) => ({ trustedKeys: stringsOf(node) })),
  ),
  ...aliases(
    "resolver account_resolver accounts_resolver",
    part((node, diagnostics) => ({ resolver: decodeResolver(node, diagnostics) })),
  ),
  resolver_tls: part((node, diagnostics) => {
    const resolverTls = decodeLinkTls(node, "dialled", diagnostics)?.tls ?? null;
    const ocspPeer = entriesOf(node).find(({ key }) => key.toLowerCase() === "ocsp_peer");
    if (ocspPeer !== undefined && resolverTls?.ocspPeer) {
      diagnostics.noEffect(ocspPeer, ocspPeerScope);
    }
    return { resolverTls };
  }),
  resolver_preload: part((node) => ({
    preload: Object.fromEntries(
      entriesOf(node, "a block that maps account public keys to JWTs").map((value) => [
        value.key,
        stringOf(value).trim(),
      ]),
    ),
  })),
  resolver_pinned_accounts: part((node) => ({ pinnedAccounts: stringsOf(node) })),
  default_sentinel: part((node) => ({ defaultSentinel: stringOf(node) || null })),
};

/** Loads the operator JWTs. Each entry is either a JWT or the path of a file that contains one. */
export function readOperators(draft: Draft, disk: ConfigDisk, diagnostics: Diagnostics): void {
  const { operatorMode, operatorsNode: node } = draft;
  if (operatorMode === null) {
    return;
  }
  if (operatorMode.operators.length === 0 && operatorMode.trustedKeys.length === 0) {
    if (operatorMode.defaultSentinel === null) {
      diagnostics.notice("An account resolver has no effect without operators or trusted keys");
      draft.operatorMode = null;
    }
    return;
  }
  if (node === null) {
    return;
  }
  const operators = operatorMode.operators.map((text) => {
    try {
      const token = text.startsWith(jwtPrefix) ? text : disk.readText(text);
      return decoratedValues(token)[0] ?? token.trim();
    } catch (failure) {
      if (failure instanceof DiskError) {
        diagnostics.error(node, `error parsing operator JWT: ${failure.message}`);
        return "";
      }
      throw failure;
    }
  });
  draft.operatorMode = { ...operatorMode, operators };
}

function decodeResolver(node: ConfigNode, diagnostics: Diagnostics): ResolverOptions | null {
  if (node.content.kind === "map") {
    return decodeBlock(node, diagnostics);
  }
  const text = stringOf(node).trim();
  if (memoryForm.test(text)) {
    return { kind: "memory" };
  }
  const url = urlForm.exec(text)?.[1] ?? "";
  if (url !== "") {
    if (!URL.canParse(url) || !/^https?:/i.test(url)) {
      diagnostics.error(
        node,
        "error parsing account resolver url: it must begin with http:// or https://",
      );
      return null;
    }
    return { kind: "url", url };
  }
  diagnostics.wrongValue(node, "MEMORY, URL(...) or a block with type and dir");
  return null;
}

interface Block {
  type: "full" | "cache" | "memory";
  directory: string;
  mayDelete: boolean;
  removesFiles: boolean | null;
  limit: number;
  ttlMillis: number;
  intervalMillis: number;
  timeoutMillis: number;
}

function decodeBlock(node: ConfigNode, diagnostics: Diagnostics): ResolverOptions | null {
  const block: Block = {
    type: "memory",
    directory: "",
    mayDelete: false,
    removesFiles: null,
    limit: 0,
    ttlMillis: 0,
    intervalMillis: 0,
    timeoutMillis: 0,
  };
  readBlock(node, blockKeys, block, diagnostics);
  if (block.type === "memory") {
    return { kind: "memory" };
  }
  const error = blockError(block);
  if (error !== null) {
    diagnostics.error(node, error);
    return null;
  }
  const { directory, limit, mayDelete, removesFiles } = block;
  const timeoutMillis = block.timeoutMillis || defaultTimeoutMillis;
  if (block.type === "cache") {
    return { kind: "cache", directory, limit, ttlMillis: block.ttlMillis, timeoutMillis };
  }
  const deletion = removesFiles === true ? "removes" : "renames";
  return {
    kind: "full",
    directory,
    deletion: mayDelete ? deletion : "refused",
    limit,
    intervalMillis: block.intervalMillis > 0 ? block.intervalMillis : defaultIntervalMillis,
    timeoutMillis,
  };
}

const blockKeys: BlockKeys<Block> = {
  type: (block, node) => {
    const word = choiceOf(node, ["full", "cache", "memory", "mem"]);
    block.type = word === "mem" ? "memory" : word;
  },
  dir: (block, node) => {
    const path = stringOf(node);
    block.directory = trimEnd(path, "/") || path.slice(0, 1);
  },
  allow_delete: field("mayDelete", booleanOf),
  hard_delete: field("removesFiles", booleanOf),
  limit: field("limit", integerOf),
  ttl: field("ttlMillis", exactDurationOf),
  interval: field("intervalMillis", exactDurationOf),
  timeout: field("timeoutMillis", exactDurationOf),
};

function blockError(block: Block): string | null {
  if (block.directory === "") {
    return "dir has no value and needs to point to a directory";
  }
  if (block.type === "full") {
    const isVain = block.removesFiles !== null && !block.mayDelete;
    return block.ttlMillis === 0
      ? (isVain && "hard_delete has no effect without delete") || null
      : "FULL does not accept ttl";
  }
  if (block.intervalMillis !== 0) {
    return "CACHE does not accept sync";
  }
  return block.mayDelete || block.removesFiles !== null
    ? "CACHE does not accept allow_delete or hard_delete"
    : null;
}
