// Where services are asked who clients are. Nobody but the server may ask there, and nobody but they may listen
// or answer.

import type { PermissionOptions, SubjectLists } from "../../config/options.ts";
import type { Identity } from "../identity.ts";

export const calloutSubject = "$SYS.REQ.USER.AUTH";
/** Answers come below it. It is below `_INBOX`, where services may publish that are allowed to answer by a list. */
export const calloutAnswerPrefix = "_INBOX.$AUTH.";

/** The last is where the reference awaits answers, whose servers may be in the same cluster. */
const ofServices: readonly string[] = [calloutSubject, `${calloutAnswerPrefix}>`, "$SYS._INBOX.>"];

const everything: PermissionOptions = {
  publish: { allow: null, deny: [] },
  subscribe: { allow: null, deny: [] },
  responses: null,
};

/** Of somebody in the account of the service, which alone has to do with questions and answers: there are passwords and JWTs in them. */
export function withoutAsking(identity: Identity, isService: boolean): Identity {
  const permissions = identity.permissions ?? everything;
  const publish = denying(permissions.publish, isService ? [calloutSubject] : ofServices);
  const subscribe = isService ? permissions.subscribe : denying(permissions.subscribe, ofServices);
  return publish === permissions.publish && subscribe === permissions.subscribe
    ? identity
    : { ...identity, permissions: { ...permissions, publish, subscribe } };
}

function denying(lists: SubjectLists, subjects: readonly string[]): SubjectLists {
  const more = subjects.filter((subject) => !lists.deny.includes(subject));
  return more.length === 0 ? lists : { ...lists, deny: [...lists.deny, ...more] };
}
