// Defines which kinds of connection may receive a message from which. A message makes at most one
// hop between the servers of a cluster and never goes back. The numbers match `linkKind` in
// src/wasm/fabric-links.ts.

export const KIND_CLIENT: u32 = 0;
export const KIND_ROUTE: u32 = 1;
export const KIND_GATEWAY: u32 = 2;
/** A leaf node that uses this server as its hub. */
export const KIND_LEAF: u32 = 3;
/** The hub that this server is a leaf node of. */
export const KIND_HUB: u32 = 4;

// One row per source kind. Bit n is set if the message may be sent to kind n.
//             hub leaf gateway route client
//   client     1   1     1       1     1
//   route      0   1     0       0     1
//   gateway    1   1     0       1     1
//   leaf       1   1     1       1     1
//   hub        1   1     1       0     1
const hops: usize = memory.data<u8>([31, 9, 27, 31, 29]);

export function mayForward(from: u32, to: u32): bool {
  return ((load<u8>(hops + from) >> <u8>to) & 1) != 0;
}
