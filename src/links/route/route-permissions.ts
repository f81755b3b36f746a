// Turns the `permissions` of a cluster into those that its routes enforce. An allow list that was
// written for nats-server also covers the subjects that Midge uses for the same purposes.

import type { PermissionOptions, SubjectLists } from "../../config/options/user-options.ts";
import { collide, isSubset } from "../../subjects/overlap.ts";
import {
  calloutReplyPrefix,
  clusterSubjects,
  natsCalloutReplies,
  raftPrefix,
} from "../../subjects/reserved.ts";

/** The internal subjects of nats-server, each with those that Midge uses instead. */
const counterparts: readonly (readonly [string, string])[] = [
  [`${raftPrefix}>`, clusterSubjects],
  [natsCalloutReplies, `${calloutReplyPrefix}>`],
];

export function routePermissions(lists: {
  readonly import: SubjectLists;
  readonly export: SubjectLists;
}): PermissionOptions {
  return {
    publish: withCounterparts(lists.import),
    subscribe: withCounterparts(lists.export),
    responses: null,
  };
}

/**
 * A list that keeps the internal traffic of nats-server off a route keeps that of Midge off too.
 */
function withCounterparts({ allow, deny }: SubjectLists): SubjectLists {
  const added = counterparts.flatMap(([theirs, own]) =>
    allow?.some((one) => collide(one, theirs)) && !deny.some((one) => isSubset(theirs, one))
      ? [own]
      : [],
  );
  return { allow: allow && [...allow, ...added], deny };
}
