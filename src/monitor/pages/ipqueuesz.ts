// Provides empty responses for endpoints of features that Midge does not have, because tools poll
// them anyway.

/** Midge has no internal queues between modules. */
export function ipqueuesz(): object {
  return {};
}
