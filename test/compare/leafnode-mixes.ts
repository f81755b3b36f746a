// Lists the combinations of Midge and nats-server as hub and leaf node.

import type { PairOptions } from "../support/leafnode-pair.ts";
import { serverCommand } from "../support/server-process.ts";
import { referenceCommand } from "./both-servers.ts";

const midge = serverCommand();
export const mixes: readonly (readonly [string, PairOptions])[] = [
  ["midge below midge", { hubCommand: midge, leafCommand: midge }],
  ["midge below nats-server", { hubCommand: referenceCommand, leafCommand: midge }],
  ["nats-server below midge", { hubCommand: midge, leafCommand: referenceCommand }],
];
