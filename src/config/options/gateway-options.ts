// Defines the options of the gateway block, which connects this cluster to the others in a
// supercluster.

import {
  type DialTlsOptions,
  defaultMeshOptions,
  type LinkUrl,
  type MeshOptions,
} from "./link-options.ts";

export const defaultGatewayPort = 7222;

export interface RemoteGatewayOptions {
  readonly name: string;
  readonly urls: readonly LinkUrl[];
  /** If null, the TLS settings of the enclosing gateway block apply. */
  readonly tls: DialTlsOptions | null;
}

export interface GatewayOptions extends MeshOptions {
  /** The gateway name, which equals the cluster name. */
  readonly name: string;
  readonly gateways: readonly RemoteGatewayOptions[];
  readonly rejectsUnknown: boolean;
}

export const defaultGatewayOptions: GatewayOptions = {
  ...defaultMeshOptions,
  name: "",
  gateways: [],
  rejectsUnknown: false,
};
