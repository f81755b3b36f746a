// Renders a button for an action that changes something. It asks for confirmation, describes the effect, and shows any error.

import type { ComponentChildren, JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { Problem } from "../parts/shown.tsx";
import { wordsOf } from "./session.ts";

interface ActProps {
  readonly title: string;
  /** What will happen, and whether it can be undone. */
  readonly what: string;
  /** The action cannot be undone. */
  readonly isFinal?: boolean;
  /** Additional form fields. Their values are passed to `act` by name. */
  readonly children?: ComponentChildren;
  act(values: FormData): Promise<unknown>;
  onDone?(): void;
}

export function Act(props: ActProps): JSX.Element {
  const { title, isFinal = false } = props;
  const [isOpen, setOpen] = useState(false);
  return (
    <>
      <button type="button" class={isFinal ? "final" : ""} onClick={() => setOpen(true)}>
        {title}…
      </button>
      {isOpen ? <Question {...props} onClose={() => setOpen(false)} /> : null}
    </>
  );
}

function Question(props: ActProps & { onClose(): void }): JSX.Element {
  const { title, what, isFinal = false, children, act, onDone, onClose } = props;
  const dialog = useRef<HTMLDialogElement>(null);
  const [problem, setProblem] = useState("");
  const [isBusy, setBusy] = useState(false);
  useEffect(() => dialog.current?.showModal(), []);
  // Closing the dialog returns the focus to the button and then fires `onClose`.
  const close = (): void => dialog.current?.close();
  const submit = async (values: FormData): Promise<void> => {
    setBusy(true);
    try {
      await act(values);
      close();
      onDone?.();
    } catch (failure) {
      setProblem(wordsOf(failure));
      setBusy(false);
    }
  };
  return (
    <dialog ref={dialog} aria-label={title} onClose={onClose}>
      <form
        onSubmit={(event) => {
          event.preventDefault();
          void submit(new FormData(event.currentTarget));
        }}
      >
        <h2>{title}</h2>
        <p>{what}</p>
        {children}
        <Problem text={problem} />
        <p class="buttons">
          <button type="button" onClick={close}>
            Cancel
          </button>
          <button type="submit" class={isFinal ? "final main" : "main"} disabled={isBusy}>
            {title}
          </button>
        </p>
      </form>
    </dialog>
  );
}
