// Keeps auth callout traffic private: only the server may send requests, and only the service may receive them and reply.

import type { PermissionOptions, SubjectLists } from "../../config/options/user-options.ts";
import { calloutSubject, calloutSubjects } from "../../subjects/reserved.ts";
import type { Identity } from "../identity.ts";

const everything: PermissionOptions = {
  publish: { allow: null, deny: [] },
  subscribe: { allow: null, deny: [] },
  responses: null,
};

/** Adds the denials that apply to every user in the account of a callout service. */
export function withCalloutSubjectsDenied(identity: Identity, isService: boolean): Identity {
  const permissions = identity.permissions ?? everything;
  const publish = denying(permissions.publish, isService ? [calloutSubject] : calloutSubjects);
  const subscribe = isService
    ? permissions.subscribe
    : denying(permissions.subscribe, calloutSubjects);
  return publish === permissions.publish && subscribe === permissions.subscribe
    ? identity
    : { ...identity, permissions: { ...permissions, publish, subscribe } };
}

function denying(lists: SubjectLists, subjects: readonly string[]): SubjectLists {
  const more = subjects.filter((subject) => !lists.deny.includes(subject));
  return more.length === 0 ? lists : { ...lists, deny: [...lists.deny, ...more] };
}
