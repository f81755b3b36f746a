// Defines the retry policy for an address that was learned from another server instead of
// configured. Routes and gateways share it.

import { fastRounds, slowRetryMillis, steadyRetryMillis } from "./dialler.ts";

/**
 * A peer that was connected is dialled every second for this long after it was last known to be up.
 */
const steadyRetriesMillis = 3_600_000;
/** The address is forgotten after this long without a sign of the peer. */
export const forgetAfterMillis: number = 24 * 3_600_000;

export interface LearnedAddress {
  /** A connection to this address has worked before. */
  readonly wasConnected: boolean;
  /** Time since the peer was last known to be up. 0 while another connection proves that it is. */
  readonly silentMillis: number;
}

/** The ceiling of the back-off after `rounds` failed rounds. */
export function maxLearnedWaitMillis(
  { wasConnected, silentMillis }: LearnedAddress,
  rounds: number,
  options: { readonly connectRetries: number; readonly connectBackoff: boolean },
): number {
  const isExpected = wasConnected
    ? silentMillis < steadyRetriesMillis
    : rounds < fastRounds + options.connectRetries;
  const isSteady = silentMillis === 0 || (isExpected && !options.connectBackoff);
  return isSteady ? steadyRetryMillis : slowRetryMillis;
}
