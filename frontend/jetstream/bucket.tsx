// Renders a key-value bucket: each key with its value and its history.

import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { headerOf, messagesOf, type StoredMessage } from "../api/stored-messages.ts";
import { subjectCounts } from "../api/stream-subjects.ts";
import { useFetched } from "../api/use-fetched.ts";
import { request } from "../session/session.ts";
import { ActionButton } from "../ui/action-button.tsx";
import { bytes, count, ErrorText, Name, Panel } from "../ui/format.tsx";
import { Payload, preview } from "../ui/payload.tsx";
import { Pager } from "../ui/table.tsx";

const limit = 50;
const maxHistory = 64;
/**
 * A search for a part of a key covers this many keys. A whole key is found in a bucket of any size.
 */
const maxSearchedKeys = 2_000_000;
const keyPattern = /^[-/_=a-zA-Z0-9]+(?:\.[-/_=a-zA-Z0-9]+)*$/;

interface Subjects {
  readonly total: number;
  readonly subjects: readonly string[];
  /** A search has not covered all keys. */
  readonly isPartial?: boolean;
}

interface Keys extends Subjects {
  readonly shown: readonly StoredMessage[];
}

/** The subjects of a mirror contain the name of its origin, so any bucket name is accepted. */
function keyOf(subject: string): string {
  return subject.split(".").slice(2).join(".");
}

/**
 * Returns the subjects of the matching keys from `offset` on, as many as the server sends in one
 * reply.
 */
async function subjectsOf(stream: string, keys: string, offset: number): Promise<Subjects> {
  const { total, counts } = await subjectCounts(stream, `$KV.*.${keys}`, offset);
  return { total, subjects: counts.map(([subject]) => subject) };
}

/**
 * Returns the subjects of all keys that contain the text. A key that equals the text comes first.
 */
async function searchKeys(stream: string, text: string, signal: AbortSignal): Promise<Subjects> {
  const found = new Set(keyPattern.test(text) ? (await subjectsOf(stream, text, 0)).subjects : []);
  let isPartial = true;
  for (let offset = 0; isPartial && offset < maxSearchedKeys; ) {
    signal.throwIfAborted();
    const { total, subjects } = await subjectsOf(stream, ">", offset);
    for (const subject of subjects.filter((one) => keyOf(one).includes(text))) {
      found.add(subject);
    }
    offset += subjects.length;
    isPartial = subjects.length > 0 && offset < total;
  }
  return { total: found.size, subjects: [...found], isPartial };
}

async function keysOf(
  stream: string,
  search: string,
  offset: number,
  signal: AbortSignal,
): Promise<Keys> {
  const found = await (search === ""
    ? subjectsOf(stream, ">", offset)
    : searchKeys(stream, search, signal));
  const start = search === "" ? 0 : offset;
  const subjects = found.subjects.slice(start, start + limit);
  const shown = subjects.length === 0 ? [] : await messagesOf(stream, { last: subjects });
  return { ...found, subjects, shown };
}

/** Returns "deleted" or "purged" for a marker, and "" for an ordinary value. */
function operationOf(message: StoredMessage): string {
  const word = headerOf(message, "KV-Operation") || headerOf(message, "Nats-Marker-Reason");
  return word === "" ? "" : word === "PURGE" ? "purged" : "deleted";
}

function PutButton({ prefix, onDone }: { readonly prefix: string; onDone(): void }): JSX.Element {
  return (
    <ActionButton
      title="Put a key"
      description="Sets the key to this value. Previous values remain in its history."
      run={(values) =>
        request(prefix + String(values.get("key")).trim(), String(values.get("value")))
      }
      onDone={onDone}
    >
      <label>
        Key
        <input
          name="key"
          required
          pattern="[\-\/_=\.a-zA-Z0-9]+"
          title="Letters, digits and - / _ = ."
        />
      </label>
      <label>
        Value
        <textarea name="value" rows={5} />
      </label>
    </ActionButton>
  );
}

export function Bucket({
  stream,
  isMirror,
}: {
  readonly stream: string;
  readonly isMirror: boolean;
}): JSX.Element {
  const [search, setSearch] = useState("");
  const [offset, setOffset] = useState(0);
  const { value, error, isLoading, reload } = useFetched(
    `${stream} ${search} ${offset}`,
    (signal) => keysOf(stream, search, offset, signal),
  );
  const prefix = `$KV.${stream.slice("KV_".length)}.`;
  const total = value === null ? "" : count(value.total);
  return (
    <Panel title="Keys" note={isLoading ? "loading…" : total}>
      <div class="filters">
        <label>
          Key contains
          <input
            type="search"
            onChange={(event) => {
              setSearch(event.currentTarget.value.trim());
              setOffset(0);
            }}
          />
        </label>
        {isMirror ? <em>A mirror is read-only.</em> : <PutButton prefix={prefix} onDone={reload} />}
      </div>
      <ErrorText text={error} />
      {value?.isPartial === true ? (
        <p class="warning">
          Only the first {count(maxSearchedKeys)} keys were searched. Enter a whole key to find any
          other.
        </p>
      ) : null}
      <ol class="messages">
        {(value?.shown ?? []).map((message) => (
          <Key
            key={message.subject}
            stream={stream}
            message={message}
            isEditable={!isMirror && message.subject.startsWith(prefix)}
            onChanged={reload}
          />
        ))}
      </ol>
      {value?.total === 0 && !isLoading ? (
        <p class="quiet">{search === "" ? "No keys." : "No matching keys."}</p>
      ) : null}
      <Pager offset={offset} limit={limit} total={value?.total ?? 0} onMove={setOffset} />
    </Panel>
  );
}

interface KeyProps {
  readonly stream: string;
  readonly isEditable: boolean;
  readonly message: StoredMessage;
  onChanged(): void;
}

function Key({ stream, isEditable, message, onChanged }: KeyProps): JSX.Element {
  const [isOpen, setOpen] = useState(false);
  const operation = operationOf(message);
  const { subject } = message;
  const name = keyOf(subject);
  return (
    <li>
      <details onToggle={(event) => setOpen(event.currentTarget.open)}>
        <summary>
          <b>
            <Name text={name} />
          </b>
          <small>
            revision {message.seq}, {new Date(message.time).toLocaleString("en-GB")},{" "}
            {bytes(message.size)}
          </small>
          <span class="preview">{operation || preview(message.bytes)}</span>
        </summary>
        {isOpen ? (
          <>
            <KeyHistory stream={stream} message={message} />
            {isEditable ? (
              <ActionButton
                title="Delete key"
                description={`Marks ${name} as deleted. Previous values remain in its history.`}
                run={() => request(subject, "", { headers: { "KV-Operation": "DEL" } })}
                onDone={onChanged}
              />
            ) : null}
          </>
        ) : null}
      </details>
    </li>
  );
}

function KeyHistory({
  stream,
  message,
}: {
  readonly stream: string;
  readonly message: StoredMessage;
}): JSX.Element {
  const { seq, subject } = message;
  const { value, error } = useFetched(`${subject} ${seq}`, () =>
    messagesOf(stream, { subject, before: seq + 1, count: maxHistory }),
  );
  return (
    <>
      <ErrorText text={error} />
      {(value ?? [message]).map((one) => (
        <div key={one.seq} class="revision">
          <small>
            revision {one.seq}, {new Date(one.time).toLocaleString("en-GB")}
          </small>
          {operationOf(one) === "" ? <Payload bytes={one.bytes} /> : <p>{operationOf(one)}</p>}
        </div>
      ))}
    </>
  );
}
