// Finds, for `config check`, the valid settings that behave differently on nats-server and can need
// action. docs/compatibility.md lists them.

import type { Account } from "../accounts/account.ts";
import type { LeafnodeRemote } from "../config/options/leafnode-options.ts";
import type { CompressionOptions } from "../config/options/link-options.ts";
import type { Options } from "../config/options/options.ts";
import { type ConfigDiagnostic, diagnosticAt } from "../config/report/diagnostic.ts";
import { itemsIn, nodeOf } from "../config/report/warnings.ts";
import type { ConfigEntries, ConfigNode } from "../config/syntax/tree.ts";
import { goQuote } from "../formats/go-quote.ts";
import { coveringIn, overlappingIn } from "../subjects/pattern-lists.ts";
import { subjectsOfEntries } from "../subjects/subscribe-rules.ts";
import { anyTail, anyToken, tokensOf } from "../subjects/tokens.ts";

type Note = readonly [node: ConfigNode | null, reason: string];

export function differenceNotes(
  options: Options,
  accounts: Iterable<Account>,
  entries: ConfigEntries,
): readonly ConfigDiagnostic[] {
  return [
    ...ofLinks(options, entries),
    ...ofAllowLists(options, entries),
    ...ofMappedImports(accounts, entries),
    ...ofLatency(options, entries),
    ...ofReplication(options, entries),
  ].map(([node, reason]) => diagnosticAt("note", node, reason));
}

function* ofLinks({ cluster, leafnodes }: Options, entries: ConfigEntries): Iterable<Note> {
  const block = nodeOf(entries, "leafnodes leaf");
  yield* ofCompression(cluster?.compression, nodeOf(entries, "cluster"));
  yield* ofCompression(leafnodes?.compression, block);
  const items = itemsIn(nodeOf(block, "remotes"));
  for (const [index, remote] of (leafnodes?.remotes ?? []).entries()) {
    yield* ofRemote(remote, items[index] ?? block);
  }
  const user = leafnodes?.authorization?.user;
  if (leafnodes?.tls?.mapsUsers && user && !user.password) {
    const reason =
      "unlike on nats-server, a leaf node's certificate must name this user: set user to a name in the certificate";
    yield [nodeOf(block, "authorization"), reason];
  }
}

function* ofRemote(remote: LeafnodeRemote, node: ConfigNode | null): Iterable<Note> {
  const { denyImports, denyExports, urls, compression } = remote;
  const exported = denyImports.filter((one) => coveringIn(denyExports, one).length === 0);
  const isSendingAll =
    denyExports.length === 0 && nodeOf(node, "deny_exports deny_export") !== null;
  if (exported.length > 0 && !isSendingAll) {
    const reason = `on nats-server, deny_imports also keeps local messages from the hub's wildcard subscribers: if they must stay local, add ${exported.map((one) => goQuote(one)).join(", ")} to deny_exports`;
    yield [nodeOf(node, "deny_imports deny_import"), reason];
  }
  if (remote.tls === null && urls.some(({ scheme }) => scheme === "tls")) {
    const reason =
      "a tls:// remote requires TLS, whereas nats-server falls back to plaintext: if the hub has no TLS, enable it there or write nats://";
    yield [nodeOf(node, "url urls"), reason];
  }
  const written = nodeOf(node, "compression");
  if (!urls.some(({ scheme }) => scheme.startsWith("ws"))) {
    yield* ofCompression(compression, node);
  } else if (written !== null && compression.mode.startsWith("s2") && !remote.compressesWebsocket) {
    yield [
      written,
      "unlike on nats-server, this does not apply over WebSocket: set ws_compression",
    ];
  }
}

function* ofCompression(
  options: CompressionOptions | undefined,
  block: ConfigNode | null,
): Iterable<Note> {
  if (options?.mode === "s2_better" || options?.mode === "s2_best") {
    const reason = `${options.mode} works like s2_fast: allow for more bandwidth than with nats-server`;
    yield [nodeOf(block, "compression"), reason];
  }
}

/** Reports only the first entry of each account, because many users have similar permissions. */
function* ofAllowLists(options: Options, entries: ConfigEntries): Iterable<Note> {
  for (const owner of [options.authorization, ...options.accounts]) {
    const [entry] = [
      owner.defaultPermissions,
      ...owner.users.map((user) => user.permissions),
    ].flatMap((permissions) => narrowerEntry(permissions?.subscribe.allow ?? []) ?? []);
    if (entry !== undefined) {
      const path = "name" in owner ? ["accounts", owner.name] : ["authorization"];
      const reason = `before nats-server 2.15.4, a subscribe permission such as ${goQuote(entry)} also allows ${goQuote(widened(entry))}: if clients subscribe to that, allow it`;
      yield [nodeOf(entries, ...path), reason];
    }
  }
}

/** Finds an entry that allows less than it does before nats-server 2.15.4. */
function narrowerEntry(allow: readonly string[]): string | undefined {
  const subjects = subjectsOfEntries(allow);
  return subjects.find(
    (one) => tokensOf(one).at(-1) === anyToken && coveringIn(subjects, widened(one)).length === 0,
  );
}

function widened(subject: string): string {
  return subject.slice(0, -1) + anyTail;
}

function* ofMappedImports(accounts: Iterable<Account>, entries: ConfigEntries): Iterable<Note> {
  for (const { name, mappings, streamImports, importsAndExports } of accounts) {
    // A mapping that applies replaces the import.
    const unmapped = streamImports.filter((one, at) => one === importsAndExports.streamImports[at]);
    const { sources } = mappings;
    for (const { to } of unmapped) {
      const [source] = overlappingIn(sources, to);
      if (source !== undefined) {
        const reason = `unlike on nats-server, the mapping of ${goQuote(source)} does not apply to the stream import ${goQuote(to)}: map the subject in the exporting account, or with the import's "to"`;
        yield [nodeOf(entries, "accounts", name, "mappings maps"), reason];
      }
    }
  }
}

function* ofLatency(options: Options, entries: ConfigEntries): Iterable<Note> {
  const { accounts, cluster, gateway } = options;
  const tracked = accounts.find(({ exports }) => exports.some(({ latency }) => latency !== null));
  if (tracked !== undefined && (cluster ?? gateway) !== null) {
    const reason =
      'unlike on nats-server, the latency of a responder on another server has no "responder", and its "service" includes network time: adjust alerts that use them';
    yield [nodeOf(entries, "accounts", tracked.name, "exports"), reason];
  }
}

function* ofReplication({ jetStream, cluster }: Options, entries: ConfigEntries): Iterable<Note> {
  if (cluster === null || !jetStream.isEnabled) {
    return;
  }
  if (jetStream.syncIntervalMillis > 0) {
    const reason =
      "unlike on nats-server, replicated streams ignore sync_interval and sync before they acknowledge: use write caching where latency matters more";
    yield [nodeOf(entries, "jetstream", "sync_interval sync"), reason];
  }
  if (jetStream.storeDir === null) {
    const reason =
      "if a quorum of servers restarts with empty stores, replicated streams wait for a rescue, whereas nats-server resumes without their messages: set store_dir to a persistent volume";
    yield [nodeOf(entries, "jetstream"), reason];
  }
  if (jetStream.maxStore === 0) {
    const reason =
      "unlike on nats-server, replicated memory streams write their messages to disk: allow space for several times their size, or use write caching";
    yield [nodeOf(entries, "jetstream", "max_file_store max_file"), reason];
  }
  if (jetStream.limits.maxHaAssets > 0) {
    const reason =
      "unlike on nats-server, consumers do not count towards max_ha_assets: size it for streams only";
    yield [nodeOf(entries, "jetstream", "limits", "max_ha_assets"), reason];
  }
}
