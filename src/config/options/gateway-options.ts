// The gateway block: this cluster's place among others.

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
  /** Null is that of the block around it. */
  readonly tls: DialTlsOptions | null;
}

export interface GatewayOptions extends MeshOptions {
  /** That of the cluster, which has the same. */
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
