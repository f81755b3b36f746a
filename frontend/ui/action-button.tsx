// Renders a button for an action that changes something. It asks for confirmation, describes the
// effect, and shows any error.

import { type ComponentChildren, type Context, createContext, type JSX } from "preact";
import { useContext, useEffect, useRef, useState } from "preact/hooks";
import { errorMessage } from "../api/http.ts";
import { ErrorText, visible } from "./format.tsx";

/** An error that is shown at the form field with this name. */
export class FieldError extends Error {
  readonly field: string;

  constructor(field: string, message: string) {
    super(message);
    this.field = field;
  }
}

const Failure: Context<unknown> = createContext<unknown>(null);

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

export interface Effect {
  /** What will happen, and whether it can be undone. */
  readonly description: string;
  /** The purpose of the action is to delete data. Both of its buttons are marked. */
  readonly isDestructive?: boolean;
  /** The action can delete data as a side effect. Only the button that confirms it is marked. */
  readonly canDestroy?: boolean;
}

interface ActionProps extends Effect {
  readonly title: string;
  /** Additional form fields. Their values are passed to `run` by name. */
  readonly children?: ComponentChildren;
  /** The signal is aborted when the user closes the dialog. */
  run(values: FormData, signal: AbortSignal): Promise<unknown>;
  onDone?(): void;
}

export function ActionButton(props: ActionProps): JSX.Element {
  const { title, isDestructive = false } = props;
  const [isOpen, setOpen] = useState(false);
  return (
    <>
      <button
        type="button"
        class={isDestructive ? "destructive" : ""}
        onClick={() => setOpen(true)}
      >
        {title}…
      </button>
      {isOpen ? <ConfirmDialog {...props} onClose={() => setOpen(false)} /> : null}
    </>
  );
}

function ConfirmDialog(props: ActionProps & { onClose(): void }): JSX.Element {
  const { title, description, isDestructive, canDestroy, children, run, onDone, onClose } = props;
  const dialog = useRef<HTMLDialogElement>(null);
  const [failure, setFailure] = useState<unknown>(null);
  const [closing] = useState(() => new AbortController());
  const [isBusy, setBusy] = useState(false);
  useEffect(() => dialog.current?.showModal(), []);
  // Closing the dialog returns the focus to the button and then fires `onClose`.
  const close = (): void => dialog.current?.close();
  const submit = async (values: FormData): Promise<void> => {
    setBusy(true);
    try {
      await run(values, closing.signal);
      close();
      onDone?.();
    } catch (error) {
      setFailure(error);
      setBusy(false);
    }
  };
  return (
    <dialog
      ref={dialog}
      aria-label={title}
      onClose={() => {
        closing.abort();
        onClose();
      }}
    >
      <form
        onSubmit={(event) => {
          event.preventDefault();
          void submit(new FormData(event.currentTarget));
        }}
      >
        <h2>{title}</h2>
        <p>{visible(description)}</p>
        <Failure.Provider value={failure}>{children}</Failure.Provider>
        <ErrorText
          text={failure === null || failure instanceof FieldError ? "" : errorMessage(failure)}
        />
        <p class="buttons">
          <button type="button" onClick={close}>
            Cancel
          </button>
          <button
            type="submit"
            class={isDestructive || canDestroy ? "destructive main" : "main"}
            disabled={isBusy}
          >
            {title}
          </button>
        </p>
      </form>
    </dialog>
  );
}
