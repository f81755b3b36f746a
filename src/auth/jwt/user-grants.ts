// Parses the permissions and limits of a JWT user. They come from the user JWT or from the scoped
// signing key that signed it, in which case the user JWT must specify none.

import { nanosPerMilli } from "../../base/time-units.ts";
import type { PermissionOptions } from "../../config/options/user-options.ts";
import { Fields, type JsonObject } from "../../formats/json-fields.ts";
import { type ClaimDiagnostics, nameSet } from "./claim-reader.ts";
import { type SubjectGrants, usableLists } from "./usable-lists.ts";

export interface TimeRange {
  /** Seconds since midnight. If the range crosses midnight, `end` is less than `start`. */
  readonly start: number;
  readonly end: number;
}

/** A limit of -1 means unlimited. */
export interface UserGrants {
  readonly publish: SubjectGrants;
  readonly subscribe: SubjectGrants;
  readonly responses: PermissionOptions["responses"];
  readonly maxSubscriptions: number;
  readonly maxPayload: number;
  /** A limit on total bytes, which no server enforces. */
  readonly maxData: number;
  /** Allowed CIDR ranges such as `10.0.0.0/8`. Empty allows every address. */
  readonly sources: readonly string[];
  /** Empty allows any time of day. */
  readonly times: readonly TimeRange[];
  /** An IANA time zone. "" and "Local" are the server's own. */
  readonly timeZone: string;
  /** Possession of the JWT is sufficient; the client need not sign the nonce. */
  readonly isBearer: boolean;
  readonly needsProxy: boolean;
  /** As written; empty allows every type. */
  readonly connectionTypes: readonly string[];
}

const timeForm = /^([01]?\d|2[0-3]):([0-5]?\d):([0-5]?\d)(?:[.,]\d+)?$/;
const permissionFields = nameSet("pub sub resp");
const listFields = nameSet("allow deny");
const limitFields = nameSet(
  `src times times_location subs data payload bearer_token proxy_required allowed_connection_types`,
);
/** Fields of version 1 JWTs that no longer have a meaning. */
const deadFields = nameSet("max");

export const grantFields: ReadonlySet<string> = permissionFields
  .union(limitFields)
  .union(deadFields);

/**
 * Limits that `object` omits default to `otherwise`. `isTemplate` is set for the permissions of a
 * scoped signing key.
 */
export function readGrants(
  object: JsonObject,
  otherwise: number,
  diagnostics: ClaimDiagnostics,
  isTemplate = false,
): UserGrants {
  const fields = new Fields(object);
  const sources = object["src"];
  const timeZone = fields.string("times_location", "");
  const grants: UserGrants = {
    ...readPermissions(fields, diagnostics, isTemplate),
    maxSubscriptions: fields.limit("subs", otherwise),
    maxPayload: fields.limit("payload", otherwise),
    maxData: fields.limit("data", otherwise),
    // Older tools write one string with commas, in which empty parts are ignored.
    sources:
      typeof sources === "string"
        ? sources.split(",").flatMap((source) => source.trim() || [])
        : fields.strings("src"),
    times: diagnostics.objects(fields, "times").map((range) => readTimes(range, diagnostics)),
    timeZone,
    isBearer: fields.boolean("bearer_token", false),
    needsProxy: fields.boolean("proxy_required", false),
    connectionTypes: fields.strings("allowed_connection_types"),
  };
  diagnostics.error(fields.problem);
  return grants;
}

/** Whether no permission or limit is set, as is required for users of scoped signing keys. */
export function isUnspecified(grants: UserGrants): boolean {
  const { publish, subscribe } = grants;
  const lists = [publish, subscribe].flatMap(({ allow, deny }) => [allow, deny]);
  return (
    [...lists, grants.sources, grants.times, grants.connectionTypes].every(
      (list) => list.length === 0,
    ) &&
    [grants.maxSubscriptions, grants.maxPayload, grants.maxData].every((limit) => limit === 0) &&
    grants.responses === null &&
    grants.timeZone === "" &&
    !grants.isBearer &&
    !grants.needsProxy
  );
}

/** Returns null if no permissions are specified, in which case the account's defaults apply. */
export function permissionsOf(
  grants: Pick<UserGrants, "publish" | "subscribe" | "responses">,
): PermissionOptions | null {
  const { publish, subscribe, responses } = grants;
  const lists = [publish.allow, publish.deny, subscribe.allow, subscribe.deny];
  if (responses === null && lists.every((list) => list.length === 0)) {
    return null;
  }
  const allowOf = (list: readonly string[]): readonly string[] | null =>
    list.length === 0 ? null : list;
  return {
    // A user with response permissions and an empty allow list may publish only responses.
    publish: {
      allow: responses === null ? allowOf(publish.allow) : publish.allow,
      deny: publish.deny,
    },
    subscribe: { allow: allowOf(subscribe.allow), deny: subscribe.deny },
    responses,
  };
}

export function readPermissions(
  fields: Fields,
  diagnostics: ClaimDiagnostics,
  isTemplate = false,
): Pick<UserGrants, "publish" | "subscribe" | "responses"> {
  const read = (name: string, takesQueues: boolean): SubjectGrants => {
    const lists = readLists(fields.object(name), diagnostics);
    if (!isTemplate) {
      diagnostics.checkSubjects([...lists.allow, ...lists.deny], takesQueues);
    }
    return usableLists(lists, { takesQueues, isTemplate }, diagnostics);
  };
  return {
    publish: read("pub", false),
    subscribe: read("sub", true),
    responses: readResponses(fields.object("resp"), diagnostics),
  };
}

function readLists(object: JsonObject | null, diagnostics: ClaimDiagnostics): SubjectGrants {
  const fields = new Fields(object ?? {});
  const lists = { allow: fields.strings("allow"), deny: fields.strings("deny") };
  diagnostics.finish(object ?? {}, fields, listFields);
  return lists;
}

/** A value of 0 selects the server default, and a negative value means unlimited. */
function readResponses(
  object: JsonObject | null,
  diagnostics: ClaimDiagnostics,
): UserGrants["responses"] {
  if (object === null) {
    return null;
  }
  const fields = new Fields(object);
  const max = fields.integer("max", 0);
  const nanos = fields.number("ttl", 0);
  diagnostics.finish(object, fields, nameSet("max ttl"));
  const millis = Math.ceil(nanos / nanosPerMilli);
  return {
    max: max < 0 ? -1 : max || 1,
    millis: millis < 0 ? -1 : millis || 2 * 60 * 1000,
  };
}

function readTimes(object: JsonObject, diagnostics: ClaimDiagnostics): TimeRange {
  const fields = new Fields(object);
  const [start, end] = ["start", "end"].map((name) => {
    const [whole, hours, minutes, seconds] = timeForm.exec(fields.string(name, "")) ?? [];
    if (whole === undefined) {
      diagnostics.error(`${name} in time range is invalid`);
    }
    return Number(hours ?? 0) * 3600 + Number(minutes ?? 0) * 60 + Number(seconds ?? 0);
  });
  return { start: start ?? 0, end: end ?? 0 };
}
