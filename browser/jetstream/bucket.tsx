// Renders a key-value bucket: each key with its value and its history.

import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { headerOf, messagesOf, type StoredMessage } from "../api/stored-messages.ts";
import { useFetched } from "../api/use-fetched.ts";
import { api, request } from "../session/session.ts";
import { ActionButton } from "../ui/action-button.tsx";
import { bytes, count, ErrorText, Name, Panel } from "../ui/format.tsx";
import { Payload, preview } from "../ui/payload.tsx";
import { Pager } from "../ui/table.tsx";

const limit = 50;
const maxHistory = 64;

interface SubjectsInfo {
  readonly state: { readonly subjects?: Readonly<Record<string, number>> };
}

interface Keys {
  readonly total: number;
  readonly shown: readonly StoredMessage[];
}

async function keysOf(stream: string, search: string, offset: number): Promise<Keys> {
  const info = await api<SubjectsInfo>(`STREAM.INFO.${stream}`, { subjects_filter: ">" });
  const prefix = prefixOf(stream);
  const subjects = Object.keys(info.state.subjects ?? {})
    .filter((subject) => subject.slice(prefix.length).includes(search))
    .sort();
  const last = subjects.slice(offset, offset + limit);
  const shown = last.length === 0 ? [] : await messagesOf(stream, { last });
  return { total: subjects.length, shown };
}

function prefixOf(stream: string): string {
  return `$KV.${stream.slice("KV_".length)}.`;
}

/** Returns "deleted" or "purged" for a marker, and "" for an ordinary value. */
function operationOf(message: StoredMessage): string {
  const word = headerOf(message, "KV-Operation") || headerOf(message, "Nats-Marker-Reason");
  return word === "" ? "" : word === "PURGE" ? "purged" : "deleted";
}

export function Bucket({ stream }: { readonly stream: string }): JSX.Element {
  const [search, setSearch] = useState("");
  const [offset, setOffset] = useState(0);
  const { value, error, reload } = useFetched(`${stream} ${search} ${offset}`, () =>
    keysOf(stream, search, offset),
  );
  const prefix = prefixOf(stream);
  const put = (values: FormData): Promise<unknown> =>
    request(prefix + String(values.get("key")).trim(), String(values.get("value")));
  return (
    <Panel title="Keys" note={value === null ? "" : count(value.total)}>
      <div class="filters">
        <label>
          Key contains
          <input
            type="search"
            value={search}
            onChange={(event) => {
              setSearch(event.currentTarget.value.trim());
              setOffset(0);
            }}
          />
        </label>
        <ActionButton
          title="Put a key"
          description="Sets the key to this value. Previous values remain in its history."
          run={put}
          onDone={reload}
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
      </div>
      <ErrorText text={error} />
      <ol class="messages">
        {(value?.shown ?? []).map((message) => (
          <Key
            key={message.subject}
            stream={stream}
            message={message}
            name={message.subject.slice(prefix.length)}
            onChanged={reload}
          />
        ))}
      </ol>
      {value?.total === 0 ? <p class="quiet">No keys.</p> : null}
      <Pager offset={offset} limit={limit} total={value?.total ?? 0} onMove={setOffset} />
    </Panel>
  );
}

interface KeyProps {
  readonly stream: string;
  readonly name: string;
  readonly message: StoredMessage;
  onChanged(): void;
}

function Key({ stream, name, message, onChanged }: KeyProps): JSX.Element {
  const [isOpen, setOpen] = useState(false);
  const operation = operationOf(message);
  const { subject } = message;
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
            <ActionButton
              title="Delete key"
              description={`Marks ${name} as deleted. Previous values remain in its history.`}
              run={() => request(subject, "", { headers: { "KV-Operation": "DEL" } })}
              onDone={onChanged}
            />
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
