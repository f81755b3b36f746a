// Dispatches each top-level configuration key to its decoder, and rejects unknown and unsupported keys.

import type { Gradual } from "../../base/gradual.ts";
import type { ConfigEntries, ConfigNode } from "../syntax/tree.ts";
import { readAccounts } from "./accounts.ts";
import { readAuthorization } from "./authorization.ts";
import { readCluster } from "./cluster.ts";
import type { Diagnostics } from "./diagnostics.ts";
import {
  type Draft,
  type KeyReader,
  type KeyTable,
  type LongKeyReader,
  named,
  newDraft,
} from "./draft.ts";
import { booleanOf, stringOrNull, textsOf } from "./expect.ts";
import { readGateway } from "./gateway.ts";
import { readJetStream, readStoreDir } from "./jetstream.ts";
import { readLeafnodes } from "./leafnodes.ts";
import { limitKeys } from "./limits.ts";
import { loggingKeys } from "./logging.ts";
import { decodeMappings } from "./mappings.ts";
import { readMqtt } from "./mqtt.ts";
import { networkKeys } from "./network.ts";
import { operatorModeKeys } from "./operator-mode.ts";
import { readProxies } from "./proxies.ts";
import { identityKeys } from "./server-identity.ts";
import { refuseUnlessOff, unimplementedTopKeys } from "./unsupported.ts";
import { readWebsocket } from "./websocket.ts";

const systemAccount: KeyReader = (node, draft) => {
  draft.systemAccount = stringOrNull(node);
};

const authorizationKeys: KeyTable = {
  ...named(["mappings", "maps"], (node, draft, diagnostics) => {
    draft.mappings = [...draft.mappings, ...decodeMappings(node, diagnostics)];
  }),
  proxies: readProxies,
  no_auth_user: (node, draft) => {
    draft.noAuthUser = stringOrNull(node);
  },
  ...named(["system_account", "system"], systemAccount),
  ...named(["no_system_account", "no_system", "no_sys_acc"], (node, draft) => {
    draft.noSystemAccount = booleanOf(node);
  }),
};

const websocketKeys: KeyTable = named(["websocket", "ws"], readWebsocket);

const linkKeys: KeyTable = {
  cluster: readCluster,
  gateway: readGateway,
  ...named(["leafnodes", "leaf"], readLeafnodes),
  default_js_domain: (node, draft, diagnostics) => {
    draft.defaultJetStreamDomains = textsOf(node, diagnostics);
  },
};

const jetStreamKeys: KeyTable = {
  jetstream: readJetStream,
  ...named(["store_dir", "storedir"], readStoreDir),
};

const tables: readonly KeyTable[] = [
  networkKeys,
  loggingKeys,
  limitKeys,
  identityKeys,
  authorizationKeys,
  operatorModeKeys,
  websocketKeys,
  { mqtt: readMqtt },
  linkKeys,
  jetStreamKeys,
];

const readers: ReadonlyMap<string, KeyReader> = new Map(
  tables.flatMap((table) => Object.entries(table)),
);

const longReaders: ReadonlyMap<string, LongKeyReader> = new Map([
  ["accounts", readAccounts],
  ["authorization", readAuthorization],
]);

export const topLevelKeys: readonly string[] = [
  ...readers.keys(),
  ...longReaders.keys(),
  ...unimplementedTopKeys,
];

/** Decodes every key that it can, and records the errors in `diagnostics`. */
export function* decodeTopLevel(entries: ConfigEntries, diagnostics: Diagnostics): Gradual<Draft> {
  const draft = newDraft();
  for (const node of entries) {
    const { key } = node;
    const readLong = longReaders.get(key.toLowerCase());
    if (readLong === undefined) {
      diagnostics.guard(() => readKey(key, node, draft, diagnostics));
    } else {
      yield* diagnostics.guardGradual(readLong(node, draft, diagnostics));
    }
  }
  return draft;
}

function readKey(key: string, node: ConfigNode, draft: Draft, diagnostics: Diagnostics): void {
  const name = key.toLowerCase();
  const reader = readers.get(name);
  if (reader !== undefined) {
    reader(node, draft, diagnostics, key);
  } else if (!unimplementedTopKeys.includes(name)) {
    diagnostics.unknownField(node, key, topLevelKeys);
  } else {
    refuseUnlessOff(node, key, diagnostics);
  }
}
