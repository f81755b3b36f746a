// Computes the limit on the length of a client's first CONNECT.

import { isPostQuantumNkey } from "../../formats/nkey.ts";
import { defaultOptions, type Options } from "./options.ts";

/**
 * The default limit for CONNECT where it may carry a JWT, an ML-DSA key or a token for an auth
 * callout.
 */
const maxConnectLineWithJwt = 64 * 1024;

function hasPostQuantumKeys({ authorization, accounts, trustedProxies }: Options): boolean {
  return (
    trustedProxies.some(isPostQuantumNkey) ||
    [authorization, ...accounts].some(({ users }) =>
      users.some(({ nkey }) => isPostQuantumNkey(nkey ?? "")),
    )
  );
}

export function maxConnectLineOf(options: Options): number {
  const { maxConnectLine, maxControlLine, operatorMode, authorization, oidc } = options;
  const takesJwts = operatorMode !== null || authorization.callout !== null || oidc.length > 0;
  const isRaised =
    (takesJwts || hasPostQuantumKeys(options)) && maxControlLine >= defaultOptions.maxControlLine;
  return maxConnectLine || Math.max(maxControlLine, isRaised ? maxConnectLineWithJwt : 0);
}
