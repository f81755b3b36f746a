// Renders a stream's messages: the latest, or those from a sequence or time on, optionally filtered by subject.

import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { type MessageQuery, messagesOf, type StoredMessage } from "../api/stored-messages.ts";
import { useFetched } from "../api/use-fetched.ts";
import { api } from "../session/session.ts";
import { ActionButton } from "../ui/action-button.tsx";
import { bytes, count, dateTime, ErrorText, Name, Panel } from "../ui/format.tsx";
import { Expandable, MessageView } from "../ui/message-view.tsx";
import { preview } from "../ui/payload.tsx";

const pageSize = 20;

interface MessagesProps {
  readonly stream: string;
  readonly lastSequence: number;
  /** Messages may be deleted. */
  readonly isEditable: boolean;
}

type Start = "latest" | "sequence" | "time";

function queryOf(form: FormData): MessageQuery {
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

function Search({ onSearch }: { onSearch(filter: MessageQuery): void }): JSX.Element {
  const [start, setStart] = useState<Start>("latest");
  return (
    <form
      class="filters"
      onSubmit={(event) => {
        event.preventDefault();
        onSearch(queryOf(new FormData(event.currentTarget)));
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
  const [filter, setFilter] = useState<MessageQuery>({});
  // Messages that arrive later are only announced, so that the list does not move while the user reads it.
  const [newest, setNewest] = useState(lastSequence);
  const isLatest = filter.from === undefined && filter.since === undefined;
  const start = isLatest ? { before: filter.before ?? newest + 1 } : {};
  const full = { ...filter, ...start, count: pageSize };
  const { value, error, reload } = useFetched(`${stream} ${JSON.stringify(full)}`, () =>
    messagesOf(stream, full),
  );
  const { subject = "" } = filter;
  const last = value?.at(-1)?.seq ?? 0;
  const toNewest = (): void => {
    setNewest(lastSequence);
    setFilter({ subject });
    reload();
  };
  const arrived = lastSequence - newest;
  return (
    <Panel title="Messages">
      <Search
        onSearch={(next) => {
          setNewest(lastSequence);
          setFilter(next);
        }}
      />
      <ErrorText text={error} />
      {isLatest && (arrived > 0 || filter.before !== undefined) ? (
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
            onDeleted={reload}
          />
        ))}
      </ol>
      {value === null && error === "" ? <p class="quiet">Loading…</p> : null}
      {value?.length === 0 ? <p class="quiet">No messages.</p> : null}
      {value === null || value.length < pageSize || (isLatest && last <= 1) ? null : (
        <p class="buttons">
          <button
            type="button"
            onClick={() =>
              setFilter({ subject, ...(isLatest ? { before: last } : { from: last + 1 }) })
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
  readonly message: StoredMessage;
  readonly stream: string;
  readonly isEditable: boolean;
  onDeleted(): void;
}

export function Message({ message, stream, isEditable, onDeleted }: MessageProps): JSX.Element {
  const { seq, subject, time, size } = message;
  const summary = (
    <>
      <b>{seq}</b> <Name text={subject} />
      <small>
        {dateTime(time)}, {bytes(size)}
      </small>
      <span class="preview">{preview(message.bytes)}</span>
    </>
  );
  return (
    <li>
      <Expandable summary={summary}>
        <MessageBody message={message} stream={stream} />
        {isEditable ? (
          <ActionButton
            title="Delete message"
            description={`Permanently deletes message ${seq} from ${stream}.`}
            isDestructive
            run={() => api(`STREAM.MSG.DELETE.${stream}`, { seq })}
            onDone={onDeleted}
          />
        ) : null}
      </Expandable>
    </li>
  );
}

function MessageBody({ message, stream }: Pick<MessageProps, "message" | "stream">): JSX.Element {
  const [loadsAll, setLoadsAll] = useState(false);
  const { value, error } = useFetched(`${message.seq} ${loadsAll}`, async () =>
    loadsAll
      ? (await messagesOf(stream, { from: message.seq, count: 1, whole: true }))[0]
      : message,
  );
  const loaded = value?.seq === message.seq ? value : message;
  return (
    <>
      <MessageView {...loaded} />
      <ErrorText text={error} />
      {loaded.isTruncated ? (
        <button type="button" onClick={() => setLoadsAll(true)}>
          Payload truncated: load all {bytes(loaded.size)}
        </button>
      ) : null}
    </>
  );
}
