// Gives the message ids of a confined user a prefix, so that a stream never takes another user's
// message for a duplicate of them.

import { type Identity, isUnnamed, userKeyOf } from "../../auth/identity.ts";
import { digestToken } from "../../base/ids.ts";
import { utf8Bytes } from "../../base/text.ts";
import type { Crypto } from "../../ports/crypto.ts";
import type { Client } from "./client.ts";

/** 95 bits, because users may be able to choose their names. */
const hashLength = 16;
const idHeaders = ["Nats-Msg-Id:", "Nats-Expected-Last-Msg-Id:"];

export class MessageIdScopes {
  readonly #crypto: Pick<Crypto, "sha256">;
  readonly #prefixes: WeakMap<Identity, string> = new WeakMap();

  constructor(crypto: Pick<Crypto, "sha256">) {
    this.#crypto = crypto;
  }

  /** Returns the header lines as this client's message must have them. */
  apply({ identity, permissionSet }: Client, lines: string): string {
    const permissions = permissionSet?.permissions;
    if (
      identity === null ||
      !permissions?.isConfined ||
      !lines.includes("-Msg-Id:") ||
      permissions.mayPublishAll(">")
    ) {
      return lines;
    }
    const prefix = this.#prefixOf(identity);
    return lines
      .split("\r\n")
      .map((line) => withPrefix(line, prefix))
      .join("\r\n");
  }

  /** Must be the same on every server and in every release, because a client may retry anywhere. */
  #prefixOf(identity: Identity): string {
    let prefix = this.#prefixes.get(identity);
    if (prefix === undefined) {
      const user = utf8Bytes(JSON.stringify(scopeOf(identity)));
      prefix = `${digestToken(this.#crypto.sha256(user), hashLength)}.`;
      this.#prefixes.set(identity, prefix);
    }
    return prefix;
  }
}

/**
 * An auth callout need not give its users distinct names, but users with separate data have
 * different permissions. The subscriptions of a named user are left out, because its inbox may
 * change with each login.
 */
function scopeOf(identity: Identity): readonly unknown[] {
  const { account, permissions, token } = identity;
  const user = [account, userKeyOf(identity)];
  if (!token?.isByCallout || permissions === null) {
    return user;
  }
  const { publish, subscribe } = permissions;
  const lists = [publish.allow, publish.deny, isUnnamed(identity) ? subscribe.allow : null];
  return [...user, lists.map((list) => list?.toSorted())];
}

/** An id that the user has read back from the stream already has the prefix. */
function withPrefix(line: string, prefix: string): string {
  let start = idHeaders.find((name) => line.startsWith(name))?.length ?? line.length;
  while (line[start] === " ") {
    start++;
  }
  return start === line.length || line.startsWith(prefix, start)
    ? line
    : line.slice(0, start) + prefix + line.slice(start);
}
