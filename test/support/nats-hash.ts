// Provides the keyed hash of nats-server's files to tests that have no host.

import { BunHost } from "../../src/host/bun-host.ts";
import type { NatsHashOf } from "../../src/jetstream/backup/message-block.ts";
import { natsHashes } from "../../src/server/jetstream-stores.ts";

export const natsHashOf: NatsHashOf = natsHashes(new BunHost("midge"));
