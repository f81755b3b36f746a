// Renders a stream's messages: the latest, or those from a sequence or time on, optionally filtered by subject.

import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { bytes, count, Name, Panel, Problem } from "../parts/shown.tsx";
import { Act } from "../session/act.tsx";
import { api } from "../session/session.ts";
import { useAsked } from "./asked.ts";
import { Payload, preview } from "./payload.tsx";
import { messagesOf, type Stored, type Wanted } from "./stored.ts";

const atOnce = 20;

interface MessagesProps {
  readonly stream: string;
  readonly lastSequence: number;
  /** Messages may be deleted. */
  readonly isEditable: boolean;
}

type Start = "latest" | "sequence" | "time";

function wantedOf(form: FormData): Wanted {
  const text = (name: string): string => String(form.get(name) ?? "").trim();
  const subject = text("subject");
  const start = text("start") as Start;
  const at = text("at");
  if (start === "sequence") {
    return { subject, from: Math.max(1, Number(at) || 1) };
  }
  return start === "time" && at !== ""
    ? { subject, since: new Date(at).toISOString() }
    : { subject };
}

function Search({ onSearch }: { onSearch(wanted: Wanted): void }): JSX.Element {
  const [start, setStart] = useState<Start>("latest");
  return (
    <form
      class="filters"
      onSubmit={(event) => {
        event.preventDefault();
        onSearch(wantedOf(new FormData(event.currentTarget)));
      }}
    >
      <label>
        Show
        <select
          name="start"
          value={start}
          onChange={(event) => setStart(event.currentTarget.value as Start)}
        >
          <option value="latest">the latest</option>
          <option value="sequence">from a sequence</option>
          <option value="time">from a time</option>
        </select>
      </label>
      {start === "latest" ? null : (
        <label>
          {start === "sequence" ? "Sequence" : "Time"}
          <input
            key={start}
            name="at"
            required
            type={start === "sequence" ? "number" : "datetime-local"}
            min={1}
            step={1}
          />
        </label>
      )}
      <label>
        Subject
        <input name="subject" type="search" placeholder="all, or orders.*.new" />
      </label>
      <button type="submit">Show</button>
    </form>
  );
}

export function Messages({ stream, lastSequence, isEditable }: MessagesProps): JSX.Element {
  const [wanted, setWanted] = useState<Wanted>({});
  // Messages that arrive later are only announced, so that the list does not move while the user reads it.
  const [newest, setNewest] = useState(lastSequence);
  const isLatest = wanted.from === undefined && wanted.since === undefined;
  const start = isLatest ? { before: wanted.before ?? newest + 1 } : {};
  const full = { ...wanted, ...start, count: atOnce };
  const { value, problem, again } = useAsked(`${stream} ${JSON.stringify(full)}`, () =>
    messagesOf(stream, full),
  );
  const { subject = "" } = wanted;
  const last = value?.at(-1)?.seq ?? 0;
  const toNewest = (): void => {
    setNewest(lastSequence);
    setWanted({ subject });
    again();
  };
  const arrived = lastSequence - newest;
  return (
    <Panel title="Messages">
      <Search
        onSearch={(next) => {
          setNewest(lastSequence);
          setWanted(next);
        }}
      />
      <Problem text={problem} />
      {isLatest && (arrived > 0 || wanted.before !== undefined) ? (
        <button type="button" onClick={toNewest}>
          {arrived > 0 ? `${count(arrived)} new: show the latest` : "Back to the latest"}
        </button>
      ) : null}
      <ol class="messages">
        {(value ?? []).map((message) => (
          <Message
            key={message.seq}
            message={message}
            stream={stream}
            isEditable={isEditable}
            onGone={again}
          />
        ))}
      </ol>
      {value === null && problem === "" ? <p class="quiet">Loading…</p> : null}
      {value?.length === 0 ? <p class="quiet">No messages.</p> : null}
      {value === null || value.length < atOnce || (isLatest && last <= 1) ? null : (
        <p class="buttons">
          <button
            type="button"
            onClick={() =>
              setWanted({ subject, ...(isLatest ? { before: last } : { from: last + 1 }) })
            }
          >
            {isLatest ? "Older" : "Next"}
          </button>
        </p>
      )}
    </Panel>
  );
}

interface MessageProps {
  readonly message: Stored;
  readonly stream: string;
  readonly isEditable: boolean;
  onGone(): void;
}

function Message({ message, stream, isEditable, onGone }: MessageProps): JSX.Element {
  const [isOpen, setOpen] = useState(false);
  const { seq, subject, time, size } = message;
  return (
    <li>
      <details onToggle={(event) => setOpen(event.currentTarget.open)}>
        <summary>
          <b>{seq}</b> <Name text={subject} />
          <small>
            {new Date(time).toLocaleString("en-GB")}, {bytes(size)}
          </small>
          <span class="preview">{preview(message.bytes)}</span>
        </summary>
        {isOpen ? (
          <>
            <Whole message={message} stream={stream} />
            {isEditable ? (
              <Act
                title="Delete message"
                what={`Permanently deletes message ${seq} from ${stream}.`}
                isFinal
                act={() => api(`STREAM.MSG.DELETE.${stream}`, { seq })}
                onDone={onGone}
              />
            ) : null}
          </>
        ) : null}
      </details>
    </li>
  );
}

function Whole({ message, stream }: Pick<MessageProps, "message" | "stream">): JSX.Element {
  const [isWanted, setWanted] = useState(false);
  const { seq, isCut, size, headers } = message;
  const { value, problem } = useAsked(`${seq} ${isWanted}`, async () =>
    isWanted ? (await messagesOf(stream, { from: seq, count: 1, whole: true }))[0] : message,
  );
  const shown = value ?? message;
  return (
    <>
      {headers.length === 0 ? null : (
        <dl class="headers">
          {headers.map(([name, text], index) => (
            <div key={`${index} ${name}`}>
              <dt>
                <Name text={name} />
              </dt>
              <dd>
                <Name text={text} />
              </dd>
            </div>
          ))}
        </dl>
      )}
      <Payload bytes={shown.bytes} />
      <Problem text={problem} />
      {isCut && shown.isCut ? (
        <button type="button" onClick={() => setWanted(true)}>
          Payload truncated: load all {bytes(size)}
        </button>
      ) : null}
    </>
  );
}
