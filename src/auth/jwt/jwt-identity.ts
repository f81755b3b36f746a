// Derives a connection's identity from a user JWT, after checking its restrictions on time, source
// address and connection type.

import { maxOf } from "../../base/lists.ts";
import { accepted, type Result, refused } from "../../base/result.ts";
import {
  type ConnectionType,
  connectionTypes,
  type PermissionOptions,
} from "../../config/options/user-options.ts";
import { isInRange, parseAddressRange } from "../../formats/address-range.ts";
import type { ConnectOptions } from "../../protocol/connect-options.ts";
import { type Claim, displayUser } from "../claim.ts";
import { type Identity, isConnectionTypeAllowed, type Proof } from "../identity.ts";
import type { TransportInfo } from "../transport-info.ts";
import { proxyRequired } from "../trusted-proxies.ts";
import type { UserClaims } from "./user-claims.ts";
import { permissionsOf, type TimeRange, type UserGrants } from "./user-grants.ts";

export interface GrantedUser {
  readonly user: UserClaims;
  readonly grants: UserGrants;
  readonly claim: Claim;
  readonly account: string;
  readonly accountName: string;
  readonly defaultPermissions: PermissionOptions | null;
  /** The JWT comes from an auth callout. In such a JWT, an omitted limit means unlimited. */
  readonly isByCallout: boolean;
  readonly proof: Proof;
}

/**
 * Stands for `confined: true`, because the tools that issue JWTs can set tags but no new fields.
 */
const confinedTag = "midge:confined";
const daySeconds = 24 * 60 * 60;
const formats: Map<string, Intl.DateTimeFormat> = new Map();

/** On failure, returns the reason for the debug log. */
export function identityOfJwt(
  granted: GrantedUser,
  client: TransportInfo,
  nowMillis: number,
): Result<Identity, string> {
  const { user, grants, claim, isByCallout } = granted;
  if (grants.needsProxy && !client.proxy) {
    return refused(proxyRequired);
  }
  const types = allowedTypes(grants.connectionTypes);
  if (types === null || !isConnectionTypeAllowed(types, client.connectionType)) {
    return refused("Connection type not allowed");
  }
  if (!isFromAllowed(grants.sources, client.host)) {
    return refused(`Bad src Ip ${client.host}`);
  }
  const left = allowedMillisLeft(grants.times, grants.timeZone, nowMillis);
  if (left === 0) {
    return refused("Outside connect times");
  }
  const expires = user.expires === 0 ? Number.POSITIVE_INFINITY : user.expires * 1000;
  const until = Math.min(expires, nowMillis + left);
  const limitOf = (limit: number): number => (isByCallout && limit === 0 ? -1 : limit);
  const permissions = permissionsOf(grants) ?? granted.defaultPermissions;
  return accepted({
    account: granted.account,
    proof: granted.proof,
    claim,
    user: displayUser(claim),
    nkey: isByCallout ? null : user.subject,
    permissions:
      permissions && user.tags.includes(confinedTag)
        ? { ...permissions, isConfined: true }
        : permissions,
    allowedConnectionTypes: types,
    limits: {
      maxSubscriptions: limitOf(grants.maxSubscriptions),
      maxPayload: limitOf(grants.maxPayload),
    },
    expiresAtMillis: Number.isFinite(until) ? until : 0,
    needsProxy: grants.needsProxy,
    token: { user, isByCallout, isBearer: grants.isBearer, accountName: granted.accountName },
  });
}

/**
 * Only the service knows what it checked. A login counts as anonymous if it contained nothing that
 * could be a secret.
 */
export function calloutProof({
  password,
  token: parsedJwt,
  signature,
  jwt,
}: ConnectOptions): Proof {
  return password || parsedJwt || signature || jwt ? "secret" : "default";
}

/**
 * Returns null if all listed types are unknown. That allows no connection, whereas an empty list
 * allows all.
 */
function allowedTypes(named: readonly string[]): readonly ConnectionType[] | null {
  const types = named.map((name) => name.toUpperCase()).filter(isConnectionType);
  return named.length > 0 && types.length === 0 ? null : types;
}

function isConnectionType(name: string): name is ConnectionType {
  return connectionTypes.some((type) => type === name);
}

/**
 * A malformed entry, which only the template of a scoped signing key can still contain, allows no
 * address.
 */
function isFromAllowed(sources: readonly string[], host: string): boolean {
  const ranges = sources.map(parseAddressRange).filter((range) => range !== null);
  return (
    ranges.length === sources.length &&
    (ranges.length === 0 || ranges.some((range) => isInRange(host, range)))
  );
}

/**
 * Returns how many more milliseconds the user may stay connected according to its allowed times of
 * day, in its time zone: Infinity if unrestricted, 0 if outside all ranges.
 */
export function allowedMillisLeft(
  times: readonly TimeRange[],
  timeZone: string,
  nowMillis: number,
): number {
  if (times.length === 0) {
    return Number.POSITIVE_INFINITY;
  }
  const format = formatOf(timeZone);
  if (format === null) {
    return 0;
  }
  const [hours = 0, minutes = 0, seconds = 0] = format.format(nowMillis).split(":").map(Number);
  const now = hours * 3600 + minutes * 60 + seconds;
  const lefts = times.map(({ start, end }) => {
    const length = (end - start + daySeconds) % daySeconds;
    const since = (now - start + daySeconds) % daySeconds;
    return since < length ? length - since : 0;
  });
  const left = maxOf(lefts);
  return left === 0 ? 0 : left * 1000 - (nowMillis % 1000);
}

/**
 * Returns null for an unknown time zone. Only valid zones are cached, and there are few of them.
 */
function formatOf(timeZone: string): Intl.DateTimeFormat | null {
  const known = formats.get(timeZone);
  if (known !== undefined) {
    return known;
  }
  try {
    // Linux has a copy of each zone below `posix/`, which nsc accepts.
    const name = timeZone.replace(/^posix\//, "");
    const format = new Intl.DateTimeFormat("en-GB", {
      hour: "2-digit",
      minute: "2-digit",
      second: "2-digit",
      hourCycle: "h23",
      ...(timeZone === "" || timeZone === "Local" ? {} : { timeZone: name }),
    });
    formats.set(timeZone, format);
    return format;
  } catch {
    return null;
  }
}
