// Renders the form that edits a key's value in place. It saves with compare-and-set, and keeps the
// user's text if another client has changed the key meanwhile.

import type { JSX } from "preact";
import { useContext, useEffect, useRef, useState } from "preact/hooks";
import type { StreamConfig } from "../api/responses.ts";
import { headerOf, messageAt, type StoredMessage } from "../api/stored-messages.ts";
import { useFetched } from "../api/use-fetched.ts";
import { fromBase64 } from "../session/session.ts";
import { ShownReader } from "../ui/action-button.tsx";
import { failureText, unchanged } from "../ui/action-dialog.tsx";
import { ErrorText } from "../ui/format.tsx";
import { showOutcome } from "../ui/outcomes.tsx";
import { textIn } from "../ui/payload.tsx";
import { useRepeatGuard } from "../ui/repeated-input.ts";
import { ConflictError, compareAndSet } from "./bucket-keys.ts";
import { putEffect } from "./effects.ts";

interface Draft {
  readonly label: string;
  readonly text: string;
  /** Converts the edited text back to a value. */
  encode(text: string): Uint8Array | string;
}

/**
 * A text area changes every line ending to a line feed, and cannot hold arbitrary bytes. A value
 * that would not survive this is edited in base64.
 */
function draftOf({ bytes, data }: StoredMessage): Draft {
  const text = textIn(bytes);
  const lineEnd = text?.includes("\r\n") ? "\r\n" : "\n";
  const encode = (edited: string): string => edited.replaceAll("\n", lineEnd);
  const shown = text?.replaceAll("\r\n", "\n") ?? "";
  if (encode(shown) === text && !/(?![\t\n])\p{Cc}/u.test(shown)) {
    return { label: "Value", text: shown, encode };
  }
  const decode = (edited: string): Uint8Array => {
    try {
      return fromBase64(edited);
    } catch (cause) {
      throw new Error("The value is not valid base64.", { cause });
    }
  };
  return { label: "Binary value, in base64", text: data, encode: decode };
}

export interface Edited {
  /** The revision that the user began to edit. */
  readonly original: StoredMessage;
  /** Is missing until the user has typed. */
  readonly text?: string;
}

interface EditorProps {
  readonly config: StreamConfig;
  readonly edited: Edited;
  onInput(text: string): void;
  /** The key's latest revision, or 0 if it has none. */
  readonly latest: number;
  onChanged(): void;
  onClose(): void;
}

export function ValueEditor(props: EditorProps): JSX.Element {
  const { config, edited, latest, onChanged, onClose } = props;
  const { original } = edited;
  const { value: draft, error } = useFetched("", async () =>
    draftOf(original.isTruncated ? await messageAt(config.name, original.seq, true) : original),
  );
  const input = useRef<HTMLTextAreaElement>(null);
  useEffect(() => input.current?.focus(), [draft]);
  const [failure, setFailure] = useState<unknown>(null);
  const [isBusy, setBusy] = useState(false);
  const readShown = useContext(ShownReader);
  const save = async (revision: number): Promise<void> => {
    setBusy(true);
    try {
      if (draft !== null && input.current !== null) {
        const value = draft.encode(input.current.value);
        await readShown().catch(unchanged);
        const stored = await compareAndSet(original.subject, revision, value);
        showOutcome(edited, { state: "done", text: `Stored as revision ${stored}.` });
        onClose();
      }
    } catch (reason) {
      setFailure(reason);
      if (input.current === null) {
        showOutcome(edited, { state: "failed", text: `Save: ${failureText(reason)}` });
      }
      setBusy(false);
    }
    onChanged();
  };
  const { description, canDestroy } = putEffect(config, "Saving stores a new revision.");
  const hasTtl = headerOf(original, "Nats-TTL") !== "";
  return (
    <div class="stacked editor">
      {draft === null ? null : (
        <label>
          {draft.label}
          <textarea
            ref={input}
            rows={6}
            spellcheck={false}
            value={edited.text ?? draft.text}
            onInput={(event) => props.onInput(event.currentTarget.value)}
          />
        </label>
      )}
      <p class="quiet">
        {description} {hasTtl ? "The new revision has no TTL." : ""}
      </p>
      <ErrorText text={failure === null ? error : failureText(failure)} />
      <div class="buttons" {...useRepeatGuard()}>
        <button
          type="button"
          class={canDestroy ? "destructive main" : "main"}
          disabled={isBusy || draft === null}
          onClick={() => void save(original.seq)}
        >
          Save
        </button>
        {failure instanceof ConflictError && latest !== original.seq ? (
          <button
            type="button"
            class="destructive"
            disabled={isBusy}
            onClick={() => void save(latest)}
          >
            {latest === 0 ? "Create the key again" : `Overwrite revision ${latest}`}
          </button>
        ) : null}
        <button type="button" onClick={onClose}>
          Cancel
        </button>
      </div>
    </div>
  );
}
