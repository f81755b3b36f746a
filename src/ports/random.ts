// Defines the source of random bytes and integers. Simulations derive them from a seed.

export interface Random {
  bytes(length: number): Uint8Array;
  /** An integer with 0 <= n < bound, bound at most 2^32. */
  below(bound: number): number;
}
