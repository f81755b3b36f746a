// Defines the default options of connections in the delivery fuzzer.

import { noPermissions, type PermissionsRef } from "../../src/wasm/fabric-handles.ts";

/** Clients, links and receivers are spread over these. */
export const accountCount = 3;

export const plainOptions = {
  permissions: noPermissions as PermissionsRef,
  connected: true,
  verbose: false,
  pedantic: false,
  echo: true,
  headers: true,
  noResponders: true,
  decidesSubscriptions: false,
  reportsFirstPing: false,
  isSystem: false,
  maxPayload: 1_048_576,
  maxSubscriptions: 0,
  maxControlLine: 4096,
};
