// Renders one page of the keys of a key-value bucket, and follows their changes. It polls instead
// of subscribing, so its cost does not depend on how fast the bucket changes.

import type { JSX } from "preact";
import { useRef, useState } from "preact/hooks";
import type { StreamInfo } from "../api/responses.ts";
import { messagesOf, type StoredMessage } from "../api/stored-messages.ts";
import { useChanges, useFollowed } from "../api/use-fetched.ts";
import { store } from "../session/session.ts";
import { ActionButton } from "../ui/action-button.tsx";
import { count, ErrorText, Panel } from "../ui/format.tsx";
import { SearchField } from "../ui/search-field.tsx";
import { emptyText, Pager } from "../ui/table.tsx";
import { Key } from "./bucket-key.tsx";
import { keysPerPage, maxSearchedKeys, operationOf, pageOfKeys } from "./bucket-keys.ts";
import { putEffect } from "./effects.ts";
import { ValueFields, valueIn } from "./value-fields.tsx";

/**
 * The server lists all keys to return one page of them. In a larger bucket, only the values follow
 * changes, and the user reloads the list.
 */
const maxFollowedKeys = 5000;

interface PutProps {
  readonly info: StreamInfo;
  readonly prefix: string;
}

function PutButton({ info, prefix }: PutProps): JSX.Element {
  return (
    <ActionButton
      title="Put a key"
      {...putEffect(info.config, "Sets the key to this value, even if the key exists.")}
      run={async (values) => {
        const key = String(values.get("key")).trim();
        return `Stored ${key} as revision ${(await store(prefix + key, await valueIn(values))).seq}.`;
      }}
    >
      <label>
        Key
        <input
          name="key"
          required
          pattern="[\-\/_=a-zA-Z0-9]+(\.[\-\/_=a-zA-Z0-9]+)*"
          title="Letters, digits and - / _ =, with single dots between them"
        />
      </label>
      <ValueFields />
    </ActionButton>
  );
}

/** A deleted key keeps a marker, and only those on the current page are known. */
function totalText(
  total: number | undefined,
  page: readonly { message: StoredMessage | undefined }[],
): string {
  if (page.length !== total) {
    return total === undefined ? "" : `${count(total)}, including deleted keys`;
  }
  const deleted = page.filter(({ message }) => !message || operationOf(message) !== "").length;
  return deleted === 0 ? count(total) : `${count(total - deleted)}, and ${count(deleted)} deleted`;
}

export function Bucket({ info }: { readonly info: StreamInfo }): JSX.Element {
  const { config, state } = info;
  const stream = config.name;
  const [{ search, offset, opened }, setView] = useState({ search: "", offset: 0, opened: 0 });
  // An expiry or a purge changes only the number of messages.
  const version = `${info.created} ${state?.last_seq} ${state?.messages}`;
  // The list does not move while a key is expanded, so that an edit in progress stays on the page.
  const followsKeys = opened === 0 && (state?.num_subjects ?? 0) <= maxFollowedKeys;
  // Where keys expire, one can replace another without a change in their number.
  const keySet = config["max_age"] || config["allow_msg_ttl"] ? version : state?.num_subjects;
  const followed = useRef(version);
  followed.current = followsKeys ? version : followed.current;
  const list = useFollowed(`${search} ${offset}`, followed.current, async (signal) => ({
    ...(await pageOfKeys(stream, search, offset, signal)),
    keySet,
  }));
  const subjects = list.value?.subjects ?? [];
  const values = useFollowed(subjects.join(" "), version, async () => {
    const found = subjects.length === 0 ? [] : await messagesOf(stream, { last: subjects });
    return subjects.map((subject) => ({
      subject,
      message: found.find((one) => one.subject === subject),
    }));
  });
  const reload = (): void => {
    list.reload();
    values.reload();
  };
  useChanges(reload);
  const move = (to: object): void => setView((before) => ({ ...before, ...to }));
  const prefix = `$KV.${stream.slice("KV_".length)}.`;
  const isMirror = config["mirror"] !== undefined;
  const total = list.value?.total;
  const rows = values.value ?? [];
  const [value, error] = [list.isLoading ? null : list.value, list.error || values.error];
  const none = search === "" ? "No keys." : "No matching keys.";
  return (
    <Panel title="Keys" note={list.isLoading ? "loading…" : totalText(total, rows)}>
      <div class="filters">
        <SearchField
          label="Key contains"
          value={search}
          onSearch={(text) => move({ search: text, offset: 0 })}
        />
        {isMirror ? <em>A mirror is read-only.</em> : <PutButton info={info} prefix={prefix} />}
        {!followsKeys && list.value !== null && list.value.keySet !== keySet ? (
          <>
            <button type="button" onClick={reload}>
              Reload keys
            </button>
            <em>Keys may have been added or removed.</em>
          </>
        ) : null}
      </div>
      <ErrorText text={error} />
      {list.value?.isPartial === true ? (
        <p class="warning">
          Only the first {count(maxSearchedKeys)} keys were searched. Enter a whole key to find any
          other.
        </p>
      ) : null}
      <ol class="messages">
        {rows.map(({ subject, message }) => (
          <Key
            key={subject}
            config={config}
            subject={subject}
            message={message}
            isEditable={!isMirror && subject.startsWith(prefix)}
            onChanged={values.reload}
            onOpened={(change) => setView((old) => ({ ...old, opened: old.opened + change }))}
          />
        ))}
      </ol>
      {rows.length === 0 ? <p class="quiet">{emptyText({ value, error }, none, total)}</p> : null}
      <Pager
        offset={offset}
        limit={keysPerPage}
        total={total}
        onMove={(next) => move({ offset: next })}
      />
    </Panel>
  );
}
