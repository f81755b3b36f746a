// Renders a stream's messages: the latest, or those from a sequence or time on, optionally filtered
// by subject, header and payload text. The search is kept in the URL, so that it can be shared.

import type { JSX } from "preact";
import { useContext, useLayoutEffect, useRef, useState } from "preact/hooks";
import type { MessageQuery, StoredMessage } from "../api/stored-messages.ts";
import type { Search } from "../api/use-search.ts";
import { api } from "../session/session.ts";
import { ActionButton } from "../ui/action-button.tsx";
import { bytes, count, dateTime, ErrorText, maxTime, Name, Panel, plural } from "../ui/format.tsx";
import { Expandable } from "../ui/message-view.tsx";
import { preview } from "../ui/payload.tsx";
import { type Route, setQuery } from "../ui/route.ts";
import { useTypingPause } from "../ui/search-field.tsx";
import { SubjectInput } from "../ui/subject-input.tsx";
import { deleteMessageEffect, StreamSettings } from "./effects.ts";
import { MessageBody } from "./message-body.tsx";
import { ExportButton } from "./message-export.tsx";
import { type StreamState, useMessageList } from "./use-message-list.ts";

const minuteMillis = 60_000;
const noFilter = { subject: "", header: "", text: "", from: 0, since: "", until: "" };
/** By retention. Such a list may be out of date a moment after it was loaded. */
const emptyTexts: Readonly<Record<string, string>> = {
  workqueue:
    "No jobs were found when this list was loaded. Jobs leave a work queue when they are acknowledged.",
  interest:
    "No messages were found when this list was loaded. They leave this stream when all its consumers have acknowledged them.",
};

interface MessagesProps {
  readonly route: Route;
  readonly stream: string;
  readonly state: StreamState;
  /** Messages may be deleted. */
  readonly isEditable: boolean;
}

type Start = "latest" | "sequence" | "time";

/** A query with neither `from` nor `since` lists the latest messages. */
function queryOf(form: FormData): MessageQuery {
  const field = (name: string): string => String(form.get(name) ?? "").trim();
  const time = (name: string): string => field(name) && new Date(field(name)).toISOString();
  const filters = { subject: field("subject"), header: field("header"), text: field("text") };
  switch (field("start") as Start) {
    case "sequence":
      return { ...filters, from: Math.max(1, Number(field("at")) || 1) };
    case "time":
      // The input has a resolution of one second, all of which belongs to the range.
      return {
        ...filters,
        since: time("at"),
        until: time("until").replace(".000Z", ".999999999Z"),
      };
    default:
      return filters;
  }
}

/** Ignores an invalid position. */
function filterIn({ query }: Route): MessageQuery {
  const field = (name: string): string => query.get(name) ?? "";
  const time = (name: string): string => (Number.isNaN(Date.parse(field(name))) ? "" : field(name));
  const filters = { subject: field("subject"), header: field("header"), text: field("text") };
  const from = Number(field("from"));
  if (Number.isSafeInteger(from) && from > 0) {
    return { ...filters, from };
  }
  return time("since") === ""
    ? filters
    : { ...filters, since: time("since"), until: time("until") };
}

export function hasSearch(route: Route): boolean {
  return Object.values(filterIn(route)).some(Boolean);
}

/** Converts a time to the value of a `datetime-local` input. */
function localTime(time = ""): string {
  const date = new Date(time);
  return (
    time &&
    new Date(date.getTime() - date.getTimezoneOffset() * minuteMillis)
      .toISOString()
      .replace(/\.\d+Z$/, "")
  );
}

function StartFields({ initial }: { readonly initial: MessageQuery }): JSX.Element {
  const [start, setStart] = useState<Start>(
    initial.from ? "sequence" : initial.since ? "time" : "latest",
  );
  return (
    <>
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
      {start === "sequence" ? (
        <label>
          Sequence
          <input
            name="at"
            required
            type="number"
            defaultValue={String(initial.from ?? "")}
            min={1}
            step={1}
          />
        </label>
      ) : null}
      {start === "time" ? (
        <>
          <label>
            From
            <input
              name="at"
              required
              type="datetime-local"
              max={maxTime}
              defaultValue={localTime(initial.since)}
              step={1}
            />
          </label>
          <label>
            Until
            <input
              name="until"
              defaultValue={localTime(initial.until)}
              type="datetime-local"
              max={maxTime}
              step={1}
            />
          </label>
        </>
      ) : null}
    </>
  );
}

function SearchForm({
  initial,
  onSearch,
}: {
  readonly initial: MessageQuery;
  onSearch(filter: MessageQuery): void;
}): JSX.Element {
  const form = useRef<HTMLFormElement>(null);
  useLayoutEffect(() => {
    if (Object.values(initial).some(Boolean)) {
      form.current?.scrollIntoView({ block: "center" });
    }
  }, []);
  const typing = useTypingPause(() => {
    if (form.current?.matches(":valid")) {
      onSearch(queryOf(new FormData(form.current)));
    }
  });
  return (
    <form
      ref={form}
      class="filters"
      onInput={typing.restart}
      onSubmit={(event) => {
        event.preventDefault();
        typing.cancel();
        onSearch(queryOf(new FormData(event.currentTarget)));
      }}
    >
      <StartFields initial={initial} />
      <SubjectInput
        kind="pattern"
        defaultValue={initial.subject ?? ""}
        placeholder="all, or orders.*.new"
      />
      <label>
        Header
        <input
          name="header"
          defaultValue={initial.header ?? ""}
          type="search"
          placeholder="Name, or Name: text"
        />
      </label>
      <label>
        Payload contains
        <input name="text" defaultValue={initial.text ?? ""} type="search" />
      </label>
      <button type="submit">Search</button>
      <a href={location.hash}>Link to this search</a>
    </form>
  );
}

function SearchStatus({
  search,
  isScan,
}: {
  readonly search: Search;
  readonly isScan: boolean;
}): JSX.Element | null {
  const { messages, rest, isRunning } = search;
  const retention = useContext(StreamSettings)?.retention;
  const searched = `${plural(search.searched, "message")} searched, ${count(messages.length)} found`;
  if (!isRunning && (rest === null || rest.count <= 0)) {
    const none = messages.length === 0 ? (emptyTexts[String(retention)] ?? "No messages.") : "";
    return isScan || none !== "" ? (
      <p class="quiet" role="status">
        {isScan ? `${searched}.` : none}
      </p>
    ) : null;
  }
  if (isRunning && !isScan) {
    return <p class="quiet">Loading…</p>;
  }
  return (
    <p class="pager">
      <button type="button" onClick={isRunning ? search.cancel : search.resume}>
        {isRunning ? "Cancel search" : "Continue search"}
      </button>
      <span role="status">
        {isRunning ? "Searching" : "Stopped"}: {searched}.
      </span>
    </p>
  );
}

/**
 * Starts again when a link or the browser's history changes the search. A search from the form
 * keeps the form and its focus.
 */
export function Messages(props: MessagesProps): JSX.Element {
  const filter = filterIn(props.route);
  const shown = useRef({ filter, round: 0 });
  if (JSON.stringify(filter) !== JSON.stringify(shown.current.filter)) {
    shown.current = { filter, round: shown.current.round + 1 };
  }
  const onSearch = (next: MessageQuery): void => {
    shown.current.filter = next;
    const { subject, header, text, from, since, until } = { ...noFilter, ...next };
    setQuery(props.route, { tab: "messages", subject, header, text, from, since, until });
  };
  return <MessageList key={shown.current.round} {...props} onSearch={onSearch} />;
}

function MessageList(props: MessagesProps & { onSearch(filter: MessageQuery): void }): JSX.Element {
  const { route, stream, state, isEditable, onSearch } = props;
  const [initial] = useState(() => filterIn(route));
  // With any other retention, messages leave the stream as fast as they are processed.
  const isKept = useContext(StreamSettings)?.retention === "limits";
  const list = useMessageList({ account: route.names[0] ?? "", stream, state, isKept }, initial);
  const { search, query, removed, update, next } = list;
  const { before, header = "", text = "" } = query;
  return (
    <Panel title="Messages">
      <SearchForm
        initial={initial}
        onSearch={(filter) => {
          onSearch(filter);
          list.start(filter);
        }}
      />
      <ExportButton
        stream={stream}
        filter={filterIn(route)}
        lastSequence={Math.max(state.last_seq, ...search.messages.map(({ seq }) => seq))}
      />
      <ErrorText text={search.error} />
      {update === null ? null : (
        <button type="button" onClick={update.run}>
          {update.title}
        </button>
      )}
      <SearchStatus search={search} isScan={header !== "" || text !== ""} />
      <ol class="messages">
        {search.messages.map((message) => (
          <Message
            key={message.seq}
            message={message}
            stream={stream}
            isEditable={isEditable}
            isRemoved={removed.has(message.seq)}
          />
        ))}
      </ol>
      {next === null ? null : (
        <p class="buttons">
          <button type="button" onClick={next}>
            {before === undefined ? "Next" : "Older"}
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
  /** The message has left the stream since it was listed. */
  readonly isRemoved?: boolean;
}

export function Message({ message, stream, isEditable, isRemoved }: MessageProps): JSX.Element {
  const { seq, subject, time, size } = message;
  const settings = useContext(StreamSettings);
  const summary = (
    <>
      <b>{seq}</b> <Name text={subject} />
      <small>
        {dateTime(time)}, {bytes(size)}
        {isRemoved ? ", no longer stored" : ""}
      </small>
      <span class="preview">{preview(message.bytes)}</span>
    </>
  );
  return (
    <li>
      <Expandable summary={summary}>
        <MessageBody message={message} stream={stream}>
          {isEditable && !isRemoved ? (
            <ActionButton
              title="Delete message"
              {...deleteMessageEffect(settings, seq)}
              run={() =>
                api(`STREAM.MSG.DELETE.${stream}`, { seq }).then(() => `Deleted message ${seq}.`)
              }
            />
          ) : null}
        </MessageBody>
      </Expandable>
    </li>
  );
}
