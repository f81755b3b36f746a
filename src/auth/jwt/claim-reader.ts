// Collects validation errors while the claims of a JWT are read. It also records unknown fields
// and unusable entries, so that the caller can warn that they have no effect.

import { loggable } from "../../base/loggable.ts";
import { subjectError } from "../../config/sections/permissions.ts";
import { type Fields, isJsonObject, type JsonObject } from "../../formats/json-fields.ts";
import { isValidSubject } from "../../subjects/subject.ts";

/** The maximum number of errors, and of warnings, reported for one JWT. */
const maxErrors = 20;

export class ClaimDiagnostics {
  readonly errors: string[] = [];
  readonly warnings: string[] = [];
  readonly unknown: Set<string> = new Set();

  /** Null stands for a check that passed. */
  error(text: string | null): void {
    if (text !== null && this.errors.length < maxErrors) {
      this.errors.push(text);
    }
  }

  warn(text: string): void {
    if (this.warnings.length < maxErrors) {
      this.warnings.push(loggable(text));
    }
  }

  /** Returns the objects in an array field. Any other element is an error. */
  objects(fields: Fields, name: string): readonly JsonObject[] {
    const entries = fields.array(name);
    if (!entries.every(isJsonObject)) {
      this.error(`${name} must contain objects`);
    }
    return entries.filter(isJsonObject);
  }

  /**
   * Records the type error found by `fields`, if any, and the field names that are not in `known`.
   */
  finish(object: JsonObject, fields: Fields, known: ReadonlySet<string>): void {
    this.error(fields.problem);
    for (const name of Object.keys(object)) {
      if (!known.has(name.toLowerCase())) {
        this.unknown.add(name.slice(0, 64));
      }
    }
  }

  /**
   * Records an error for each subject that the JWT format forbids. The format permits some subjects
   * that match nothing, such as `orders.>.new`, so the caller must still handle invalid ones. With
   * `takesQueues`, a subject may be followed by a queue group.
   */
  checkSubjects(subjects: readonly string[], takesQueues = false): void {
    for (const subject of subjects) {
      const words = subject.split(" ");
      const isWellFormed =
        words.length <= (takesQueues ? 2 : 1) &&
        words.every((word) => !word.split(".").includes(""));
      this.error(isWellFormed ? null : subjectError(subject, takesQueues));
    }
  }

  /** Returns whether the subject is valid. If it is not, warns that `what` is ignored. */
  isUsable(what: string, subject: string): boolean {
    const isValid = isValidSubject(subject);
    if (!isValid) {
      this.warn(`the ${what} ${JSON.stringify(subject)} is not a valid subject and is ignored`);
    }
    return isValid;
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
