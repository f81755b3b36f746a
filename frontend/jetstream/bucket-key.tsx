// Renders one key of a bucket: its value, its history, and the actions that edit, restore and
// delete it.

import type { JSX } from "preact";
import { useEffect } from "preact/hooks";
import type { StreamConfig } from "../api/responses.ts";
import { messageAt, messagesOf, type StoredMessage } from "../api/stored-messages.ts";
import { useFollowed } from "../api/use-fetched.ts";
import { ActionButton } from "../ui/action-button.tsx";
import { useDraft } from "../ui/drafts.ts";
import { bytes, dateTime, ErrorText, Name } from "../ui/format.tsx";
import { Expandable } from "../ui/message-view.tsx";
import { Payload, preview } from "../ui/payload.tsx";
import { compareAndSet, keyOf, operationOf } from "./bucket-keys.ts";
import { deleteKeyEffect, historyOf, putEffect } from "./effects.ts";
import { type Edited, ValueEditor } from "./value-editor.tsx";

const maxHistory = 64;

interface KeyProps {
  readonly config: StreamConfig;
  readonly subject: string;
  /**
   * The latest revision. It is undefined if all revisions were removed after the key was listed.
   */
  readonly message: StoredMessage | undefined;
  readonly isEditable: boolean;
  onChanged(): void;
  /**
   * Called with 1 when the key is expanded, and with -1 when it is collapsed or leaves the page.
   */
  onOpened(change: number): void;
}

function Revision(props: KeyProps & { readonly revision: StoredMessage }): JSX.Element {
  const { config, subject, message, revision } = props;
  const { seq, time, size, isTruncated } = revision;
  const operation = operationOf(revision);
  const latest = message?.seq ?? 0;
  const restore = async (): Promise<string> => {
    const whole = isTruncated ? await messageAt(config.name, seq, true) : revision;
    return `Stored as revision ${await compareAndSet(subject, latest, whole.bytes)}.`;
  };
  return (
    <div class="revision">
      <small>
        revision {seq}, {dateTime(time)}
      </small>
      {operation === "" ? (
        <Payload bytes={revision.bytes} isTruncated={isTruncated} />
      ) : (
        <p>{operation}</p>
      )}
      {isTruncated ? (
        <p class="quiet">
          Only the first {bytes(revision.bytes.length)} of {bytes(size)} are shown.
        </p>
      ) : null}
      {props.isEditable && operation === "" && seq < latest ? (
        <div class="buttons">
          <ActionButton
            title="Restore"
            {...putEffect(config, `Stores the value of revision ${seq} as a new revision.`)}
            run={restore}
          />
        </div>
      ) : null}
    </div>
  );
}

function KeyDetails(props: KeyProps): JSX.Element {
  const { config, subject, message, isEditable, onChanged, onOpened } = props;
  const [edited, setEdited] = useDraft<Edited>(`key ${config.name} ${subject}`);
  useEffect(() => {
    onOpened(1);
    return () => onOpened(-1);
  }, []);
  const seq = message?.seq ?? 0;
  const count = Math.min(historyOf(config), maxHistory);
  const history = useFollowed(subject, String(seq), async () =>
    count === 1 || seq === 0 ? [] : messagesOf(config.name, { subject, before: seq + 1, count }),
  );
  const earlier = (history.value ?? []).filter((one) => one.seq < seq);
  const hasValue = message !== undefined && operationOf(message) === "";
  return (
    <>
      {edited === null ? null : (
        <ValueEditor
          config={config}
          edited={edited}
          onInput={(text) => setEdited({ ...edited, text })}
          latest={seq}
          onChanged={onChanged}
          onClose={() => setEdited(null)}
        />
      )}
      {isEditable && hasValue && edited === null ? (
        <div class="buttons">
          <button type="button" onClick={() => setEdited({ original: message })}>
            Edit value
          </button>
          <ActionButton
            title="Delete key"
            {...deleteKeyEffect(config, keyOf(subject))}
            run={() =>
              compareAndSet(subject, seq, "", "KV-Operation: DEL").then(
                () => `Deleted the key ${keyOf(subject)}.`,
              )
            }
          />
        </div>
      ) : null}
      <ErrorText text={history.error} />
      {(message === undefined ? [] : [message, ...earlier]).map((revision) => (
        <Revision key={revision === message ? 0 : revision.seq} {...props} revision={revision} />
      ))}
    </>
  );
}

export function Key(props: KeyProps): JSX.Element {
  const { subject, message } = props;
  const summary = (
    <>
      <b>
        <Name text={keyOf(subject)} />
      </b>
      <small>
        {message === undefined
          ? "expired or removed"
          : `revision ${message.seq}, ${dateTime(message.time)}, ${bytes(message.size)}`}
      </small>
      {message && <span class="preview">{operationOf(message) || preview(message.bytes)}</span>}
    </>
  );
  return (
    <li>
      <Expandable summary={summary}>
        <KeyDetails {...props} />
      </Expandable>
    </li>
  );
}
