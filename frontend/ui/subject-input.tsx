// Checks the subjects that the user types, by the server's own rules, and renders their input.

import type { JSX } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { hasWildcard, isValidSubject } from "../../src/subjects/subject.ts";
import { ErrorText } from "./format.tsx";
import { useTypingPause } from "./search-field.tsx";

/** A subject is invalid after each dot, so its error waits until the user has stopped typing. */
const errorMillis = 800;

/** A message is published to a literal subject. A pattern may contain wildcards. */
export type SubjectKind = "literal" | "pattern";

/** Returns why the subject is invalid, or "" if it is valid. */
export function subjectProblem(subject: string, kind: SubjectKind): string {
  if (kind === "literal" && hasWildcard(subject)) {
    return "A message cannot be sent to a wildcard. Replace each * and > with a value.";
  }
  if (isValidSubject(subject)) {
    return "";
  }
  if (/\s/.test(subject)) {
    return "A subject cannot contain spaces.";
  }
  return subject.split(".").includes("")
    ? "A subject cannot begin or end with a dot, or have two dots in a row."
    : "The wildcard > must be the last token of a subject.";
}

/** Like `subjectProblem`, for an input that may be empty. A list would silently match nothing. */
export function typedSubjectProblem(text: string, kind: SubjectKind): string {
  if (/[*>],/.test(text)) {
    return "Enter one subject, not a list.";
  }
  return text === "" ? "" : subjectProblem(text, kind);
}

interface SubjectInputProps {
  readonly label?: string;
  readonly name?: string;
  readonly kind: SubjectKind;
  readonly required?: boolean;
  readonly defaultValue?: string;
  readonly placeholder?: string;
}

/** The form cannot be submitted while the subject is invalid. */
export function SubjectInput(props: SubjectInputProps): JSX.Element {
  const { label = "Subject", name = "subject", kind, ...attributes } = props;
  const input = useRef<HTMLInputElement>(null);
  const [error, setError] = useState("");
  const check = (): string => {
    const text = input.current?.value ?? "";
    // Spaces alone would satisfy `required`.
    const problem = typedSubjectProblem(text.trim() || text, kind);
    input.current?.setCustomValidity(problem);
    return problem;
  };
  const showError = (): void => setError(check());
  const typing = useTypingPause(showError, errorMillis);
  useLayoutEffect(() => void check());
  return (
    <div class="field subject">
      <label>
        {label}
        <input
          {...attributes}
          ref={input}
          name={name}
          autocapitalize="off"
          spellcheck={false}
          aria-invalid={error !== ""}
          onInvalid={showError}
          onInput={() => {
            if (check() === "") {
              setError("");
            }
            typing.restart();
          }}
        />
      </label>
      <ErrorText text={error} />
    </div>
  );
}
