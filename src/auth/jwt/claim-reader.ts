// Reads the claims of one kind out of a token: typed fields, and what is wrong with them, all of it. Fields that nobody here
// knows are kept by name, so that whoever grants something on the strength of the token can say that they have no effect.

import { type Fields, isJsonObject, type JsonObject } from "../../base/decode.ts";
import { subjectFault } from "../../config/sections/permissions.ts";

/** Of one token, so many faults are worth telling. */
const faultsMax = 20;

export class ClaimFindings {
  readonly faults: string[] = [];
  readonly unknown: Set<string> = new Set();

  fault(text: string): void {
    if (this.faults.length < faultsMax) {
      this.faults.push(text);
    }
  }

  /** Objects in a list; anything else in it is a fault. */
  objects(fields: Fields, name: string): readonly JsonObject[] {
    const entries = fields.array(name);
    if (!entries.every(isJsonObject)) {
      this.fault(`${name} must contain objects`);
    }
    return entries.filter(isJsonObject);
  }

  /** Takes what the fields found wrong, and the names that are not `known`. */
  finish(object: JsonObject, fields: Fields, known: ReadonlySet<string>): void {
    if (fields.problem !== null) {
      this.fault(fields.problem);
    }
    for (const name of Object.keys(object)) {
      if (!known.has(name.toLowerCase())) {
        this.unknown.add(name.slice(0, 64));
      }
    }
  }

  /** A queue may stand behind a subject where `takesQueues`. */
  checkSubjects(subjects: readonly string[], takesQueues = false): void {
    for (const subject of subjects) {
      const fault = subjectFault(subject, takesQueues);
      if (fault !== null) {
        this.fault(fault);
      }
    }
  }
}

export function nameSet(names: string): ReadonlySet<string> {
  return new Set(names.split(/\s+/));
}

/** The time of each revocation in seconds, by public key or `*`. */
export function readRevocations(
  object: JsonObject | null,
  findings: ClaimFindings,
): ReadonlyMap<string, number> {
  const revocations = new Map<string, number>();
  for (const [key, seconds] of Object.entries(object ?? {})) {
    if (typeof seconds === "number" && Number.isFinite(seconds)) {
      revocations.set(key, seconds);
    } else {
      findings.fault("revocations must be timestamps");
    }
  }
  return revocations;
}
