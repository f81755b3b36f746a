// Renders the form that publishes a message or sends a request, and the reply with its latency.

import type { JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { exchange, fromBase64, headersOf, type Reply } from "../session/session.ts";
import { failureText } from "./action-dialog.tsx";
import { useDraft } from "./drafts.ts";
import { ErrorText, latency, Panel } from "./format.tsx";
import { MessageView } from "./message-view.tsx";
import { SubjectInput } from "./subject-input.tsx";

interface Outcome {
  readonly status?: string;
  readonly error?: string;
  readonly reply?: Reply | undefined;
}

/** Services report an error in the headers of an ordinary reply. */
function serviceError(reply: Reply | undefined): string {
  const header = (name: string): string | undefined =>
    reply?.headers.find(([key]) => key === name)?.[1];
  const [code, text] = [header("Nats-Service-Error-Code"), header("Nats-Service-Error")];
  return code === undefined ? "" : `The service replied with error ${code}: ${text ?? ""}`;
}

async function submitted(form: FormData, wantsReply: boolean): Promise<Outcome> {
  const subject = String(form.get("subject")).trim();
  try {
    const headers = headersOf(String(form.get("headers")));
    const text = String(form.get("text"));
    const { answers, millis = 0 } = await exchange(subject, text, { headers, reply: wantsReply });
    const [reply] = answers;
    const status = wantsReply ? `Reply after ${latency(millis)}` : "Published.";
    return { reply, status, error: serviceError(reply) };
  } catch (failure) {
    return { error: failureText(failure) };
  }
}

/** With `subject`, the form starts with that subject and takes the focus. */
export function SendForm({ subject = "" }: { readonly subject?: string }): JSX.Element {
  const [{ status = "", error = "", reply }, setOutcome] = useState<Outcome>({});
  const [draft, setDraft] = useDraft<Readonly<Record<string, FormDataEntryValue>>>("send");
  const [initial] = useState(draft);
  const payload = useRef<HTMLTextAreaElement>(null);
  const latest = useRef<FormData | null>(null);
  useEffect(() => {
    if (subject !== "") {
      payload.current?.focus();
    }
  }, []);
  return (
    <Panel title="Send">
      <form
        class="stacked"
        onInput={(event) => setDraft(Object.fromEntries(new FormData(event.currentTarget)))}
        onSubmit={(event) => {
          event.preventDefault();
          setOutcome({ status: "Sending…" });
          const wantsReply = event.submitter?.id !== "publish";
          const form = new FormData(event.currentTarget);
          latest.current = form;
          void submitted(form, wantsReply).then(
            (outcome) => latest.current === form && setOutcome(outcome),
          );
        }}
      >
        <SubjectInput
          kind="literal"
          required
          defaultValue={subject || String(initial?.["subject"] ?? "")}
        />
        {subject.split(".").some((token) => token === "*" || token === ">") ? (
          <em>Replace each wildcard with a value.</em>
        ) : null}
        <label>
          Payload
          <textarea
            ref={payload}
            name="text"
            rows={4}
            defaultValue={String(initial?.["text"] ?? "")}
          />
        </label>
        <label>
          Headers, one per line
          <textarea
            name="headers"
            rows={2}
            placeholder="Name: value"
            defaultValue={String(initial?.["headers"] ?? "")}
          />
        </label>
        <div class="buttons">
          <button type="submit" class="main">
            Request
          </button>
          <button type="submit" id="publish">
            Publish
          </button>
        </div>
      </form>
      <p role="status">{reply?.status ? `${status}, status ${reply.status}` : status}</p>
      <ErrorText text={error} />
      {reply === undefined ? null : (
        <MessageView headers={reply.headers} bytes={fromBase64(reply.data)} isTruncated={false} />
      )}
    </Panel>
  );
}
