// Computes the 32-bit FNV-1a hash, as src/base/fnv.ts does. All servers must get the same results.

export function fnvOfBytes(start: usize, length: u32): u32 {
  let hash: u32 = 0x811c9dc5;
  for (let offset: u32 = 0; offset < length; offset++) {
    hash = (hash ^ load<u8>(start + offset)) * 0x01000193;
  }
  return hash;
}
