// Keeps auth callout traffic private: only the server may send requests, and only the service may receive them and reply.

import { withDenied } from "../../accounts/permissions.ts";
import { calloutSubject, calloutSubjects } from "../../subjects/reserved.ts";
import type { Identity } from "../identity.ts";

/** Adds the denials that apply to every user in the account of a callout service. */
export function withCalloutSubjectsDenied(identity: Identity, isService: boolean): Identity {
  const permissions = withDenied(identity.permissions, {
    publish: isService ? [calloutSubject] : calloutSubjects,
    subscribe: isService ? [] : calloutSubjects,
  });
  return permissions === identity.permissions ? identity : { ...identity, permissions };
}
