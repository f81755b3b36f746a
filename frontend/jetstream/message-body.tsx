// Renders the content of a stored message, with the actions that export or republish it.

import type { ComponentChildren, JSX } from "preact";
import { useContext, useState } from "preact/hooks";
import { errorMessage } from "../api/http.ts";
import { messageAt, type StoredMessage } from "../api/stored-messages.ts";
import { useFetched } from "../api/use-fetched.ts";
import { asUser, type PublishAck } from "../session/session.ts";
import { ActionButton } from "../ui/action-button.tsx";
import { bytes, ErrorText, Name } from "../ui/format.tsx";
import { MessageView } from "../ui/message-view.tsx";
import { saveFile } from "../ui/save-file.ts";
import { SubjectInput } from "../ui/subject-input.tsx";
import { republishEffect, StreamSettings, storedText } from "./effects.ts";
import { exported } from "./message-export.tsx";

interface MessageBodyProps {
  readonly stream: string;
  readonly message: StoredMessage;
  /** Further buttons. */
  readonly children?: ComponentChildren;
}

function RepublishButton({ stream, message: { seq, subject } }: MessageBodyProps): JSX.Element {
  const settings = useContext(StreamSettings);
  return (
    <ActionButton
      title="Republish"
      {...republishEffect(settings, seq)}
      run={async (form) => {
        const target = String(form.get("subject")).trim();
        const { ack } = await asUser<{ ack: PublishAck | null }>(
          "republish",
          { stream, seq, subject: target, ack: form.get("target") === "stream" },
          { kind: "stream", subject: target },
        );
        return ack === null ? "Published." : storedText(ack);
      }}
    >
      <SubjectInput kind="literal" required defaultValue={subject} />
      <label>
        Wait for
        <select name="target">
          <option value="stream">a stream to store it</option>
          <option value="core" selected={settings?.["no_ack"] === true}>
            nothing (core NATS)
          </option>
        </select>
      </label>
    </ActionButton>
  );
}

export function MessageBody({ stream, message, children }: MessageBodyProps): JSX.Element {
  const [loaded, setLoaded] = useState<StoredMessage | null>(null);
  const [error, setError] = useState("");
  const shown = loaded ?? message;
  const withWhole = (use: (whole: StoredMessage) => void) => async (): Promise<void> => {
    try {
      use(shown.isTruncated ? await messageAt(stream, message.seq, true) : shown);
      setError("");
    } catch (failure) {
      setError(errorMessage(failure));
    }
  };
  const name = `${stream}-${message.seq}`;
  return (
    <>
      <MessageView {...shown} />
      <ErrorText text={error} />
      <div class="buttons">
        {shown.isTruncated ? (
          <button type="button" onClick={withWhole(setLoaded)}>
            Payload truncated: load all {bytes(shown.size)}
          </button>
        ) : null}
        <button
          type="button"
          onClick={withWhole((whole) =>
            saveFile(`${name}.json`, [`${JSON.stringify(exported(whole), null, 2)}\n`]),
          )}
        >
          Export message
        </button>
        <button
          type="button"
          onClick={withWhole((whole) => saveFile(`${name}.bin`, [whole.bytes.slice()]))}
        >
          Export payload
        </button>
        <RepublishButton stream={stream} message={message} />
        {children}
      </div>
    </>
  );
}

export function StoredBody({
  stream,
  seq,
}: {
  readonly stream: string;
  readonly seq: number;
}): JSX.Element {
  const { value, error } = useFetched(`${stream} ${seq}`, () => messageAt(stream, seq, false));
  return value?.seq === seq ? (
    <>
      <Name text={value.subject} />
      <MessageBody key={seq} stream={stream} message={value} />
    </>
  ) : (
    <ErrorText text={error} />
  );
}
