// Finds the passwords, tokens and lists of users that are written, but empty or without a user.
// Compose and Helm leave a missing secret that way. server/open-listeners.ts refuses those that
// admit a stranger.

import type { Gradual } from "../base/gradual.ts";
import { goQuote } from "../formats/go-quote.ts";
import type { EmptySecret } from "./options/user-options.ts";
import { type ConfigEntries, type ConfigNode, locationOf } from "./syntax/tree.ts";

const blocks: readonly (readonly [key: RegExp, block: EmptySecret["block"]])[] = [
  [/^(?:websocket|ws)$/i, "websocket"],
  [/^mqtt$/i, "mqtt"],
  [/^(?:leafnodes|leaf)$/i, "leafnodes"],
  [/^cluster$/i, "cluster"],
  [/^gateway$/i, "gateway"],
];

const loginKey = /^(?:authorization|authentication)$/i;

export function* emptySecretsIn(entries: ConfigEntries): Gradual<readonly EmptySecret[]> {
  const found: EmptySecret[] = [];
  for (const [login, block] of loginBlocks(entries)) {
    found.push(...emptySecretsOf(login, block, false));
    const list = child(login, /^users$/i);
    const users = list?.content.kind === "array" ? list.content.items : [];
    // An account without users admits no client, but an authorization block admits all.
    if (list !== undefined && users.length === 0 && loginKey.test(login.key)) {
      found.push({ kind: "users", block, user: null, setting: settingOf(list) });
    }
    for (const user of users) {
      found.push(...emptySecretsOf(user, block, true));
      yield;
    }
    yield;
  }
  return found;
}

/** Yields the blocks that can contain a single login or a list of users. */
function* loginBlocks(
  entries: ConfigEntries,
): Iterable<readonly [ConfigNode, EmptySecret["block"]]> {
  for (const node of entries) {
    const block = blocks.find(([key]) => key.test(node.key))?.[1];
    const login = child(node, loginKey);
    if (block !== undefined && login !== undefined) {
      yield [login, block];
    } else if (/^authorization$/i.test(node.key)) {
      yield [node, "clients"];
    } else if (/^accounts$/i.test(node.key) && node.content.kind === "map") {
      yield* node.content.entries.values().map((account) => [account, "clients"] as const);
    }
  }
}

function* emptySecretsOf(
  login: ConfigNode,
  block: EmptySecret["block"],
  isListed: boolean,
): Iterable<EmptySecret> {
  const token = child(login, /^token$/i);
  const password = child(login, /^pass(?:word)?$/i);
  const name = textOf(child(login, /^user(?:name)?$/i));
  const user = isListed ? name : null;
  if (token !== undefined && textOf(token) === "") {
    yield { kind: "token", block, user, setting: settingOf(token) };
  }
  if (password !== undefined && textOf(password) === "") {
    yield { kind: "password", block, user, setting: settingOf(password) };
  } else if (password !== undefined && name === "") {
    yield { kind: "user", block, user, setting: settingOf(password) };
  }
}

function settingOf(node: ConfigNode): string {
  return `${locationOf(node)}: ${goQuote(node.key)}`;
}

function child({ content }: ConfigNode, key: RegExp): ConfigNode | undefined {
  return content.kind === "map" ? content.entries.findLast((one) => key.test(one.key)) : undefined;
}

/** Returns "" for a missing value, and null for one that is neither text nor like it. */
function textOf(node: ConfigNode | undefined): string | null {
  if (node === undefined) {
    return "";
  }
  const { content } = node;
  if (content.kind === "string") {
    return content.text;
  }
  return "written" in content ? content.written : null;
}
