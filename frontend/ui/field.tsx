// Renders a labelled input of an action's form, which shows the errors that concern it.

import { type Context, createContext, type JSX } from "preact";
import { useContext, useEffect, useRef } from "preact/hooks";
import { ErrorText } from "./format.tsx";

/** An error that is shown at the form field with this name. */
export class FieldError extends Error {
  readonly field: string;

  constructor(field: string, message: string) {
    super(message);
    this.field = field;
  }
}

export const Failure: Context<unknown> = createContext<unknown>(null);

interface FieldProps {
  readonly name: string;
  readonly label: string;
  /** Renders the input element with these attributes. */
  children(attributes: { readonly name: string; readonly "aria-invalid": boolean }): JSX.Element;
}

/**
 * Renders a labelled input of an action's form. If the action fails because of this field, it shows
 * the error and takes the focus.
 */
export function Field({ name, label, children }: FieldProps): JSX.Element {
  const failure = useContext(Failure);
  const element = useRef<HTMLDivElement>(null);
  const error = failure instanceof FieldError && failure.field === name ? failure.message : "";
  useEffect(() => {
    if (error !== "") {
      element.current?.closest("details")?.setAttribute("open", "");
      element.current?.querySelector<HTMLElement>("[name]")?.focus();
    }
  }, [failure]);
  return (
    <div ref={element} class="field">
      {/* biome-ignore lint/a11y/noLabelWithoutControl: `children` renders the control. */}
      <label>
        {label}
        {children({ name, "aria-invalid": error !== "" })}
      </label>
      <ErrorText text={error} />
    </div>
  );
}
