// Renders the dialog that confirms and runs an action. It is independent of the page, so its input
// outlasts the row that opened it, a restart of the server and the end of the session.

import { type JSX, render } from "preact";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { errorMessage, isUnanswered } from "../api/http.ts";
import { announceChange } from "../api/use-fetched.ts";
import { LoginForm } from "../session/login.tsx";
import { useSession } from "../session/session.ts";
import type { Action, Effect, ReadShown, Run, Warning } from "./action.ts";
import { Consent, Question } from "./consent.ts";
import { Failure, FieldError } from "./field.tsx";
import { ErrorText, visible } from "./format.tsx";
import { showOutcome } from "./outcomes.tsx";
import { reactionMillis, useRepeatGuard } from "./repeated-input.ts";

const refreshMillis = 1000;
/** A refresh waits this many times as long as the last one took, to spare a busy server. */
const pauseFactor = 3;
/** The key of the consent to what the dialog says about the action itself. */
const ownKey = "";

/** A request without a reply may have been executed. */
export function failureText(failure: unknown): string {
  return isUnanswered(failure)
    ? `No reply (${errorMessage(failure)}). This may or may not have taken effect, so check before you repeat it.`
    : errorMessage(failure);
}

/** Rethrows the failure of a check that precedes an action. */
export function unchanged(cause: unknown): never {
  throw new Error(`Nothing was changed: ${errorMessage(cause)}.`, { cause });
}

interface DialogProps {
  readonly action: Action;
  readonly readShown: ReadShown;
  onClose(): void;
}

export function openDialog(action: Action, readShown: ReadShown): void {
  const container = document.body.appendChild(document.createElement("div"));
  const onClose = (): void => {
    render(null, container);
    container.remove();
  };
  render(<Dialog action={action} readShown={readShown} onClose={onClose} />, container);
}

/** Loads a value repeatedly, and at once when `key` changes. A failure keeps the last value. */
function useRefreshed<T>(key: unknown, load: (() => Promise<T>) | undefined) {
  const [state, setState] = useState<{ value?: T | undefined; error?: string }>({});
  useEffect(() => {
    let [isActive, timer] = [true, 0];
    const refresh = async (): Promise<void> => {
      const start = performance.now();
      const next = await load?.().then(
        (value) => ({ value, error: "" }),
        (failure: unknown) => ({ error: errorMessage(failure) }),
      );
      if (isActive && next !== undefined) {
        setState((before) => ({ ...before, ...next }));
        const pause = Math.max(refreshMillis, (performance.now() - start) * pauseFactor);
        timer = window.setTimeout(() => void refresh(), pause);
      }
    };
    void refresh();
    return () => {
      isActive = false;
      window.clearTimeout(timer);
    };
  }, [key]);
  return state;
}

async function readEffect({ action, readShown }: DialogProps, values: FormData) {
  const info = await readShown();
  const effect: Effect =
    (await (info ? action.follow?.(info, values) : action.reload?.())) ?? action;
  return { info, effect };
}

function questionsOf(consent: Consent): Pick<Run, "confirm" | "warn"> {
  const textOf = (warning: Warning | null): string =>
    warning === null
      ? "The warning no longer applies."
      : `${warning.description} ${warning.figures ?? ""}`.trim();
  return {
    confirm: (description, key = "") => {
      const gap = consent.gapOf(`question ${description} ${key}`, { description });
      if (gap !== null) {
        throw new Question(description, gap.accept);
      }
    },
    warn: async (key, load) => {
      const warning = await load();
      const gap = warning && consent.gapOf(`warning ${key}`, warning);
      if (gap !== null) {
        const details = { text: textOf(warning), load: () => load().then(textOf) };
        throw new Question(gap.reason, gap.accept, details);
      }
      return warning;
    },
  };
}

/** `progress` is null unless the action is running. */
function useRun(props: DialogProps, consent: Consent, close: () => void) {
  const { action } = props;
  const [failure, setFailure] = useState<unknown>(null);
  const [progress, setProgress] = useState<string | null>(null);
  const [closing] = useState(() => new AbortController());
  const { signal } = closing;
  const perform = async (values: FormData): Promise<string> => {
    const { info, effect } = await readEffect(props, values).catch(unchanged);
    if (signal.aborted || effect.refusal) {
      throw new Error(`${signal.aborted ? "Cancelled. " : ""}Nothing was changed.`);
    }
    const gap = consent.gapOf(ownKey, effect);
    if (gap !== null) {
      throw new Question(gap.reason, gap.accept);
    }
    return action.run(values, { signal, info, progress: setProgress, ...questionsOf(consent) });
  };
  const submit = async (values: FormData): Promise<void> => {
    consent.assume(ownKey, action);
    if (failure instanceof Question) {
      failure.accept();
    }
    setFailure(null);
    setProgress("Waiting for the server…");
    const text = `${action.title}: waiting for the server…`;
    const onClosed = (): void => showOutcome(closing, { state: "waiting", text });
    signal.addEventListener("abort", onClosed);
    try {
      showOutcome(closing, { state: "done", text: await perform(values) });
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
  const withdraw = (): void => setFailure(failure instanceof Question ? null : failure);
  return { failure, progress, submit, withdraw, abort: () => closing.abort() };
}

/** Takes the focus, so that a further Enter key submits nothing. */
function QuestionText({ question }: { readonly question: Question }): JSX.Element {
  const element = useRef<HTMLParagraphElement>(null);
  useLayoutEffect(() => element.current?.focus(), []);
  const { value = question.details?.text } = useRefreshed(question, question.details?.load);
  return (
    <p ref={element} class="error" role="alert" tabIndex={-1}>
      {visible(`${question.message} ${value ?? ""}`.trim())}
    </p>
  );
}

/** Whether the user has had the time to notice this question. */
function useNoticed(question: Question | null): boolean {
  const [noticed, setNoticed] = useState<Question | null>(null);
  useEffect(() => {
    const timer = window.setTimeout(() => setNoticed(question), reactionMillis);
    return () => window.clearTimeout(timer);
  }, [question]);
  return question === null || question === noticed;
}

function EffectText({ effect }: { readonly effect: Effect }): JSX.Element {
  const { description, figures, notes = [], refusal } = effect;
  return (
    <>
      <p>{visible(description)}</p>
      {figures ? <p class="figures">{visible(figures)}</p> : null}
      {notes.length === 0 ? null : (
        <ul class="warning">
          {notes.map((note) => (
            <li key={note}>{visible(note)}</li>
          ))}
        </ul>
      )}
      {refusal ? <p class="warning">{visible(refusal)}</p> : null}
    </>
  );
}

/** The user has agreed to the effect that was loaded first. Later changes may go unnoticed. */
function useEffectNow(props: DialogProps, consent: Consent, form: () => FormData, round: string) {
  const { action } = props;
  const load = async (): Promise<Effect> => (await readEffect(props, form())).effect;
  const isLive = action.follow !== undefined || action.reload !== undefined;
  const { value, error } = useRefreshed(round, isLive ? load : undefined);
  if (value !== undefined) {
    consent.assume(ownKey, value);
  }
  const isLoading = isLive && error === undefined;
  return { effect: value ?? action, error, isLoading };
}

function Dialog(props: DialogProps): JSX.Element {
  const { title, children } = props.action;
  const dialog = useRef<HTMLDialogElement>(null);
  // An ordinary effect would leave time for a second click to open a second dialog.
  useLayoutEffect(() => dialog.current?.showModal(), []);
  // Closing the dialog returns the focus to the button and then fires `onClose`.
  const close = (): void => dialog.current?.close();
  const values = (): FormData => new FormData(dialog.current?.querySelector("form") ?? undefined);
  const [consent] = useState(() => new Consent());
  const [inputs, setInputs] = useState(0);
  const { failure, progress, submit, withdraw, abort } = useRun(props, consent, close);
  const question = failure instanceof Question ? failure : null;
  const now = useEffectNow(props, consent, values, `${inputs} ${failure === null}`);
  const { isDestructive, canDestroy, refusal } = now.effect;
  const session = useSession();
  const [account] = useState(session?.account);
  const needsLogin = session?.account !== account;
  const isReady = useNoticed(question) && !refusal && !(isDestructive && now.isLoading);
  const outdated = now.error ? `This dialog may be out of date: ${now.error}.` : "";
  const isFailed = failure !== null && question === null && !(failure instanceof FieldError);
  const onClose = (): void => {
    abort();
    props.onClose();
  };
  return (
    <dialog ref={dialog} aria-label={title} onClose={onClose} {...useRepeatGuard()}>
      <form
        onInput={() => {
          withdraw();
          setInputs(inputs + 1);
        }}
        onSubmit={(event) => {
          event.preventDefault();
          void submit(values());
        }}
      >
        <h2>{title}</h2>
        <EffectText effect={now.effect} />
        <Failure.Provider value={failure}>{children}</Failure.Provider>
        {question === null ? null : <QuestionText question={question} />}
        <ErrorText text={isFailed ? failureText(failure) : outdated} />
        {progress === null ? null : <p role="status">{progress}</p>}
        <p class="buttons">
          <button type="button" onClick={close}>
            {progress === null ? "Cancel" : "Close"}
          </button>
          <button
            type="submit"
            class={isDestructive || canDestroy || question ? "destructive main" : "main"}
            disabled={progress !== null || needsLogin || !isReady}
          >
            {question ? `${title} anyway` : title}
          </button>
        </p>
      </form>
      {needsLogin ? <NewLogin account={account ?? ""} /> : null}
    </dialog>
  );
}

function NewLogin({ account }: { readonly account: string }): JSX.Element {
  return (
    <>
      <p class="warning">
        Your session has ended. Log in to the account {visible(account)} to continue.
      </p>
      <LoginForm isOpen={false} />
    </>
  );
}
