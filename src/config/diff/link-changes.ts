// Compares the cluster, gateway and leaf node options for a reload, and lists the changes that can
// be applied and those that need a restart. Certificate files are re-read on every reload, whether
// or not the configuration has changed.

import { pushAll } from "../../base/lists.ts";
import type { ClusterOptions } from "../options/cluster-options.ts";
import type { GatewayOptions } from "../options/gateway-options.ts";
import {
  type LeafnodeOptions,
  type LeafnodeRemote,
  remoteIdentity,
  remoteName,
} from "../options/leafnode-options.ts";
import type { CompressionOptions, LinkUrl } from "../options/link-options.ts";
import type { ListenOptions } from "../options/listen-options.ts";
import type { Options } from "../options/options.ts";
import type { TlsOptions } from "../options/tls-options.ts";
import { formatDuration } from "../syntax/quantity.ts";
import { sameValue } from "./same-value.ts";

/** `text` is the log line, or null if nats-server logs nothing for this change. */
export type LinkChange = { readonly text: string | null } & (
  | {
      /** Any cluster setting, including the name, other than the listen address and the routes. */
      readonly kind: "cluster";
      readonly old: ClusterOptions;
    }
  | {
      readonly kind: "routes";
      readonly added: readonly LinkUrl[];
      readonly removed: readonly LinkUrl[];
    }
  /** The TLS or compression settings for incoming leaf node connections. */
  | { readonly kind: "leafnodes" }
  | {
      readonly kind: "leafnode-remote";
      readonly what: "added" | "removed" | "tls" | "compression" | "disabled";
      /** The new settings, or the old ones if the remote was removed. */
      readonly remote: LeafnodeRemote;
    }
  /** The TLS settings of the gateway listener or of a remote gateway. */
  | { readonly kind: "gateway-tls" }
);

export interface LinkChanges {
  readonly changes: readonly LinkChange[];
  readonly unsupported: readonly string[];
}

export function linkChanges(old: Options, next: Options): LinkChanges {
  const parts = [clusterChanges(old, next), leafnodeChanges(old, next), gatewayChanges(old, next)];
  return {
    changes: parts.flatMap(({ changes }) => changes),
    unsupported: parts
      .flatMap(({ unsupported }) => unsupported)
      .map((what) => `config reload not supported for ${what}`),
  };
}

function clusterChanges(old: Options, next: Options): LinkChanges {
  const before = old.cluster;
  const after = next.cluster;
  const address = addressChange(before?.listen ?? null, after?.listen ?? null);
  if (before === null || after === null || address !== null) {
    return { changes: [], unsupported: address === null ? [] : [`cluster ${address}`] };
  }
  const changes: LinkChange[] = [];
  const rest = (cluster: ClusterOptions, { clusterName }: Options): unknown => ({
    ...cluster,
    clusterName,
    listen: null,
    routes: null,
    tls: withoutLocation(cluster.tls),
  });
  if (!sameValue(rest(before, old), rest(after, next))) {
    changes.push({ kind: "cluster", old: before, text: "Reloaded: cluster" });
  }
  const added = missingIn(before.routes, after.routes);
  const removed = missingIn(after.routes, before.routes);
  if (added.length + removed.length > 0) {
    changes.push({ kind: "routes", added, removed, text: "Reloaded: cluster routes" });
  }
  return { changes, unsupported: [] };
}

/** Returns the URLs in `urls` that are not in `known`. */
function missingIn(known: readonly LinkUrl[], urls: readonly LinkUrl[]): readonly LinkUrl[] {
  return urls.filter((url) => !known.some((other) => sameValue(url, other)));
}

function leafnodeChanges(
  { leafnodes: before }: Options,
  { leafnodes: after }: Options,
): LinkChanges {
  const remotes = remoteChanges(before?.remotes ?? [], after?.remotes ?? []);
  const address = addressChange(before?.listen ?? null, after?.listen ?? null);
  if (address !== null) {
    return { changes: [], unsupported: [`LeafNode ${address}`] };
  }
  if (before === null || after === null) {
    return remotes;
  }
  const field = changedField(fixedLeafnodeOptions(before), fixedLeafnodeOptions(after));
  const changes: LinkChange[] = [];
  const of = (what: string): LinkChange => ({
    kind: "leafnodes",
    text: `Reloaded: LeafNode ${what}`,
  });
  if (!sameValue(withoutLocation(before.tls), withoutLocation(after.tls))) {
    changes.push(of(`TLS HandshakeFirst value is: ${after.tls?.handshakeFirst ?? false}`));
  }
  if (!sameValue(before.compression, after.compression)) {
    changes.push(of(`Compression value is: ${formatCompression(after.compression)}`));
  }
  return {
    changes: [...changes, ...remotes.changes],
    unsupported: [
      ...(field === null ? [] : [`LeafNode: field "${field}"`]),
      ...remotes.unsupported,
    ],
  };
}

/**
 * Returns the leaf node options that cannot be reloaded. Users are keyed by name, so their order is
 * ignored.
 */
function fixedLeafnodeOptions(leafnodes: LeafnodeOptions): Readonly<Record<string, unknown>> {
  const { authorization, tls, compression: _, ...rest } = leafnodes;
  const users = authorization?.users ?? [];
  return {
    ...rest,
    listen: null,
    remotes: null,
    tls: tls !== null,
    user: authorization?.user ?? null,
    users: Object.fromEntries(users.map((user) => [user.name, user])),
  };
}

function remoteChanges(
  before: readonly LeafnodeRemote[],
  after: readonly LeafnodeRemote[],
): LinkChanges {
  const known = new Map(before.map((remote) => [remoteIdentity(remote), remote]));
  const changes: LinkChange[] = [];
  const unsupported: string[] = [];
  for (const remote of after) {
    const identity = remoteIdentity(remote);
    const old = known.get(identity);
    known.delete(identity);
    if (old === undefined) {
      changes.push({ kind: "leafnode-remote", what: "added", remote, text: null });
      continue;
    }
    const field = changedField(fixedRemoteOptions(old), fixedRemoteOptions(remote));
    if (field !== null) {
      unsupported.push(`LeafNode: remote ${remoteName(remote)}: field "${field}"`);
    }
    pushAll(changes, changesOfRemote(old, remote));
  }
  for (const remote of known.values()) {
    const text = `Reloaded: LeafNode Remote ${remoteName(remote)} removed`;
    changes.push({ kind: "leafnode-remote", what: "removed", remote, text });
  }
  return { changes, unsupported };
}

function changesOfRemote(old: LeafnodeRemote, remote: LeafnodeRemote): readonly LinkChange[] {
  const rows: readonly (readonly [boolean, "tls" | "compression" | "disabled", string])[] = [
    [
      !sameValue(withoutLocation(old.tls), withoutLocation(remote.tls)),
      "tls",
      `TLS HandshakeFirst value is: ${remote.tls?.handshakeFirst ?? false}`,
    ],
    [
      !sameValue(old.compression, remote.compression),
      "compression",
      `Compression value is: ${formatCompression(remote.compression)}`,
    ],
    [old.isDisabled !== remote.isDisabled, "disabled", `Disabled value is: ${remote.isDisabled}`],
  ];
  return rows
    .filter(([isChanged]) => isChanged)
    .map(([, what, verb]) => {
      const text = `Reloaded: LeafNode Remote ${remoteName(remote)} ${verb}`;
      return { kind: "leafnode-remote", what, remote, text };
    });
}

function fixedRemoteOptions(remote: LeafnodeRemote): Readonly<Record<string, unknown>> {
  const { tls: _, compression: _compression, isDisabled: _disabled, ...rest } = remote;
  return rest;
}

function gatewayChanges({ gateway: before }: Options, { gateway: after }: Options): LinkChanges {
  const fixed = (gateway: GatewayOptions | null): unknown =>
    gateway && {
      ...gateway,
      listen: null,
      tls: gateway.tls !== null,
      gateways: gateway.gateways.map(({ name, urls }) => ({ name, urls })),
    };
  const secured = (gateway: GatewayOptions | null): unknown =>
    gateway && [gateway, ...gateway.gateways].map(({ tls }) => withoutLocation(tls));
  const address = addressChange(before?.listen ?? null, after?.listen ?? null);
  if (address !== null || !sameValue(fixed(before), fixed(after))) {
    return { changes: [], unsupported: ["Gateway"] };
  }
  return {
    changes: sameValue(secured(before), secured(after))
      ? []
      : [{ kind: "gateway-tls", text: "Reloaded: gateway tls" }],
    unsupported: [],
  };
}

/**
 * Describes a change of the listen address, or returns null. If any free port is requested, the
 * current one satisfies it.
 */
function addressChange(before: ListenOptions | null, after: ListenOptions | null): string | null {
  const [old, next] = [before, after].map((listen) => listen?.port ?? "none");
  if (before !== null && after !== null && before.host !== after.host) {
    return `host: old=${before.host}, new=${after.host}`;
  }
  return old === next || (before !== null && next === 0)
    ? null
    : `port: old=${old}, new=${next || "any"}`;
}

function changedField(
  before: Readonly<Record<string, unknown>>,
  after: Readonly<Record<string, unknown>>,
): string | null {
  return Object.keys(after).find((name) => !sameValue(before[name], after[name])) ?? null;
}

/** Drops the block's location in the file, which must not count as a change. */
function withoutLocation(tls: TlsOptions | null): TlsOptions | null {
  return tls && { ...tls, location: null };
}

function formatCompression({ mode, thresholdsMillis }: CompressionOptions): string {
  return `{${mode} [${thresholdsMillis.map(formatDuration).join(" ")}]}`;
}
