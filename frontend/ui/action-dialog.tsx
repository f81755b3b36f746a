// Renders the dialog that confirms and runs an action. It is independent of the page, so its input
// outlasts the row that opened it, a restart of the server and the end of the session.

import { type ComponentChildren, type JSX, render } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { errorMessage, isUnanswered } from "../api/http.ts";
import { announceChange } from "../api/use-fetched.ts";
import { LoginForm } from "../session/login.tsx";
import { useSession } from "../session/session.ts";
import { Failure, FieldError } from "./field.tsx";
import { ErrorText, visible } from "./format.tsx";
import { showOutcome } from "./outcomes.tsx";

export interface Effect {
  /** What will happen, and whether it can be undone. */
  readonly description: string;
  /** The purpose of the action is to delete data. Both of its buttons are marked. */
  readonly isDestructive?: boolean;
  /** The action can delete data as a side effect. Only the button that confirms it is marked. */
  readonly canDestroy?: boolean;
}

export interface Run {
  /** Is aborted when the user closes the dialog. An action of several steps then stops. */
  readonly signal: AbortSignal;
  progress(text: string): void;
  /**
   * Returns if the user has agreed to this question. Otherwise it throws, the dialog asks, and the
   * action runs again. `key` identifies a question whose wording may change meanwhile.
   */
  confirm(question: string, key?: string): void;
}

export interface Action extends Effect {
  readonly title: string;
  /** Additional form fields. Their values are passed to `run` by name. */
  readonly children?: ComponentChildren;
  /** Resolves with a sentence that says what has happened. */
  run(values: FormData, run: Run): Promise<string>;
  /** Is not called after the user has closed the dialog. */
  onDone?(): void;
}

class Question extends Error {
  readonly key: string;

  constructor(text: string, key: string) {
    super(text);
    this.key = key;
  }
}

/** A request without a reply may have been executed. */
export function failureText(failure: unknown): string {
  return isUnanswered(failure)
    ? `No reply (${errorMessage(failure)}). This may or may not have taken effect, so check before you repeat it.`
    : errorMessage(failure);
}

interface DialogProps {
  readonly action: Action;
  precondition(): Promise<void>;
  onClose(): void;
}

export function openDialog(action: Action, precondition: () => Promise<void>): void {
  const container = document.body.appendChild(document.createElement("div"));
  const onClose = (): void => {
    render(null, container);
    container.remove();
  };
  render(<Dialog action={action} precondition={precondition} onClose={onClose} />, container);
}

/** `progress` is null unless the action is running. */
function useRun({ action, precondition }: DialogProps, close: () => void) {
  const [failure, setFailure] = useState<unknown>(null);
  const [progress, setProgress] = useState<string | null>(null);
  const [{ closing, agreed }] = useState(() => ({
    closing: new AbortController(),
    agreed: new Set<string>(),
  }));
  const { signal } = closing;
  const confirm = (question: string, key = question): void => {
    if (!agreed.has(key)) {
      throw new Question(question, key);
    }
  };
  const submit = async (values: FormData): Promise<void> => {
    agreed.add(failure instanceof Question ? failure.key : "");
    setFailure(null);
    setProgress("Waiting for the server…");
    const text = `${action.title}: waiting for the server…`;
    const onClosed = (): void => showOutcome(closing, { state: "waiting", text });
    signal.addEventListener("abort", onClosed);
    try {
      await precondition();
      if (signal.aborted) {
        throw new Error("Cancelled. Nothing was changed.");
      }
      const result = await action.run(values, { signal, progress: setProgress, confirm });
      showOutcome(closing, { state: "done", text: result });
      if (!signal.aborted) {
        close();
        action.onDone?.();
      }
    } catch (error) {
      setFailure(error);
      if (signal.aborted) {
        const reason = error instanceof Question ? "Nothing was changed." : failureText(error);
        showOutcome(closing, { state: "failed", text: `${action.title}: ${reason}` });
      }
    }
    signal.removeEventListener("abort", onClosed);
    setProgress(null);
    announceChange();
  };
  return { failure, progress, submit, abort: () => closing.abort() };
}

function Dialog(props: DialogProps): JSX.Element {
  const { title, description, isDestructive, canDestroy, children } = props.action;
  const dialog = useRef<HTMLDialogElement>(null);
  useEffect(() => dialog.current?.showModal(), []);
  // Closing the dialog returns the focus to the button and then fires `onClose`.
  const close = (): void => dialog.current?.close();
  const { failure, progress, submit, abort } = useRun(props, close);
  const session = useSession();
  const [account] = useState(session?.account);
  const needsLogin = session?.account !== account;
  const isAsking = failure instanceof Question;
  return (
    <dialog
      ref={dialog}
      aria-label={title}
      onClose={() => {
        abort();
        props.onClose();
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
          text={failure === null || failure instanceof FieldError ? "" : failureText(failure)}
        />
        {progress === null ? null : <p role="status">{progress}</p>}
        <p class="buttons">
          <button type="button" onClick={close}>
            {progress === null ? "Cancel" : "Close"}
          </button>
          <button
            type="submit"
            class={isDestructive || canDestroy || isAsking ? "destructive main" : "main"}
            disabled={progress !== null || needsLogin}
          >
            {isAsking ? `${title} anyway` : title}
          </button>
        </p>
      </form>
      {needsLogin ? (
        <>
          <p class="warning">
            Your session has ended. Log in to the account {visible(account ?? "")} to continue.
          </p>
          <LoginForm isOpen={false} />
        </>
      ) : null}
    </dialog>
  );
}
