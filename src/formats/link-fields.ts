// Lists the fields that Midge adds to the INFO and CONNECT of links. docs/internals/links.md says
// how a peer without them is treated.

/** Each field has the value that applies to a peer that omits it. */
export const linkFields = {
  replicas: ["midge_replicas", false],
  peer: ["midge_peer", ""],
  group: ["midge_group", ""],
  emptyGroup: ["midge_group_empty", false],
  dissolved: ["midge_dissolved", []],
  peerDomains: ["midge_peer_domains", []],
  refused: ["midge_refused", false],
  holds: ["midge_holds", false],
  responses: ["midge_responses", null],
  mesh: ["midge_mesh", 0],
  peerList: ["midge_peer_list", false],
  peers: ["midge_peers", []],
  systemGateway: ["midge_system_gateway", false],
  moves: ["midge_moves", false],
  imports: ["midge_imports", false],
  bucketAliases: ["midge_bucket_aliases", null],
  importToken: ["midge_import_token", ""],
} as const;

/** Whether the INFO of a route announces Midge's extensions of the route protocol. */
export function hasMeshExtensions(info: { readonly meshVersion: number }): boolean {
  return info.meshVersion > 0;
}
