// Renders a stream's messages: the latest, or those from a sequence or time on, optionally filtered
// by subject, header and payload text. The search is kept in the URL, so that it can be shared.

import type { JSX } from "preact";
import { useContext, useLayoutEffect, useRef, useState } from "preact/hooks";
import type { MessageQuery, StoredMessage } from "../api/stored-messages.ts";
import { useChanges } from "../api/use-fetched.ts";
import { type Search, useSearch } from "../api/use-search.ts";
import { api } from "../session/session.ts";
import { ActionButton } from "../ui/action-button.tsx";
import {
  bytes,
  count,
  dateTime,
  ErrorText,
  Name,
  oneSubject,
  Panel,
  plural,
} from "../ui/format.tsx";
import { Expandable } from "../ui/message-view.tsx";
import { preview } from "../ui/payload.tsx";
import { type Route, setQuery } from "../ui/route.ts";
import { deleteMessageEffect, StreamSettings } from "./effects.ts";
import { MessageBody } from "./message-body.tsx";
import { ExportButton } from "./message-export.tsx";

const pageSize = 20;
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
  readonly lastSequence: number;
  readonly firstSequence: number;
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
  return (
    <form
      ref={form}
      class="filters"
      onSubmit={(event) => {
        event.preventDefault();
        onSearch(queryOf(new FormData(event.currentTarget)));
      }}
    >
      <StartFields initial={initial} />
      <label>
        Subject
        <input
          name="subject"
          defaultValue={initial.subject ?? ""}
          type="search"
          placeholder="all, or orders.*.new"
          {...oneSubject}
        />
      </label>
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
  const { route, stream, firstSequence, lastSequence, isEditable, onSearch } = props;
  const [initial] = useState(() => filterIn(route));
  // Messages that arrive later are only announced, so that the list does not move while the user
  // reads it.
  const firstPage = (filter: MessageQuery): { query: MessageQuery; newest: number } => {
    const start =
      filter.from === undefined && filter.since === undefined ? { before: lastSequence + 1 } : {};
    return { query: { ...filter, ...start, count: pageSize }, newest: lastSequence };
  };
  const [{ query, newest }, setPage] = useState(() => firstPage(initial));
  const search = useSearch(stream, query);
  useChanges(() => setPage({ query: { ...query }, newest }));
  const { rest } = search;
  const { before, header = "", text = "" } = query;
  const arrived = lastSequence - newest;
  // With any other retention, the new messages may have left the stream again.
  const isKept = useContext(StreamSettings)?.retention === "limits";
  const listed = search.messages.filter(({ seq }) => !isKept || seq >= firstSequence);
  const latest = isKept ? `${count(arrived)} new: show the latest` : "Show the latest";
  return (
    <Panel title="Messages">
      <SearchForm
        initial={initial}
        onSearch={(filter) => {
          onSearch(filter);
          setPage(firstPage(filter));
        }}
      />
      <ExportButton
        stream={stream}
        filter={filterIn(route)}
        lastSequence={Math.max(lastSequence, search.messages.at(-1)?.seq ?? 0)}
      />
      <ErrorText text={search.error} />
      {before !== undefined && (arrived > 0 || before <= newest) ? (
        <button type="button" onClick={() => setPage(firstPage(query))}>
          {arrived > 0 ? latest : "Back to the latest"}
        </button>
      ) : null}
      <SearchStatus
        search={{ ...search, messages: listed }}
        isScan={header !== "" || text !== ""}
      />
      <ol class="messages">
        {listed.map((message) => (
          <Message key={message.seq} message={message} stream={stream} isEditable={isEditable} />
        ))}
      </ol>
      {rest === null || rest.count > 0 ? null : (
        <p class="buttons">
          <button
            type="button"
            onClick={() => setPage({ query: { ...rest, count: pageSize }, newest })}
          >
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
}

export function Message({ message, stream, isEditable }: MessageProps): JSX.Element {
  const { seq, subject, time, size } = message;
  const settings = useContext(StreamSettings);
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
        <MessageBody message={message} stream={stream}>
          {isEditable ? (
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
