// Reads the claims of one kind out of a token: typed fields, and what is wrong with them, all of it. Fields that nobody here
// knows are kept by name, so that whoever grants something on the strength of the token can say that they have no effect.

import { type Fields, isJsonObject, type JsonObject } from "../../base/decode.ts";
import { subjectError } from "../../config/sections/permissions.ts";

/** Of one token, so many faults are worth telling. */
const maxErrors = 20;

export class ClaimDiagnostics {
  readonly errors: string[] = [];
  readonly unknown: Set<string> = new Set();

  error(text: string): void {
    if (this.errors.length < maxErrors) {
      this.errors.push(text);
    }
  }

  /** Objects in a list; anything else in it is a fault. */
  objects(fields: Fields, name: string): readonly JsonObject[] {
    const entries = fields.array(name);
    if (!entries.every(isJsonObject)) {
      this.error(`${name} must contain objects`);
    }
    return entries.filter(isJsonObject);
  }

  /** Takes what the fields found wrong, and the names that are not `known`. */
  finish(object: JsonObject, fields: Fields, known: ReadonlySet<string>): void {
    if (fields.problem !== null) {
      this.error(fields.problem);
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
      const error = subjectError(subject, takesQueues);
      if (error !== null) {
        this.error(error);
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
  diagnostics: ClaimDiagnostics,
): ReadonlyMap<string, number> {
  const revocations = new Map<string, number>();
  for (const [key, seconds] of Object.entries(object ?? {})) {
    if (typeof seconds === "number" && Number.isFinite(seconds)) {
      revocations.set(key, seconds);
    } else {
      diagnostics.error("revocations must be timestamps");
    }
  }
  return revocations;
}
