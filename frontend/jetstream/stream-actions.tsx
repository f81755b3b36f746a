// Renders the actions on a stream. The server decides whether the logged-in user may perform them.

import type { JSX } from "preact";
import type { StreamInfo } from "../api/responses.ts";
import { api, headersOf, request } from "../session/session.ts";
import { ActionButton } from "../ui/action-button.tsx";
import { oneSubject, plural } from "../ui/format.tsx";
import { EditStreamButton } from "./stream-forms.tsx";

export function StreamActions({ info }: { readonly info: StreamInfo }): JSX.Element {
  const { name, subjects = [] } = info.config;
  const { state } = info;
  const contents =
    state === undefined
      ? "all its data"
      : `its ${plural(state.messages, "message")} and ${plural(state.consumer_count, "consumer")}`;
  const first = subjects[0] ?? "";
  return (
    <div class="buttons">
      <EditStreamButton name={name} />
      {subjects.length === 0 ? null : (
        <ActionButton
          title="Publish a message"
          description={`The message is stored in ${name} and delivered to any subscribers.`}
          run={(values) =>
            request(String(values.get("subject")).trim(), String(values.get("text")), {
              headers: headersOf(String(values.get("headers"))),
            })
          }
        >
          <label>
            Subject
            <input
              name="subject"
              required
              defaultValue={/[*>]/.test(first) ? first.replace(/[*>].*$/, "") : first}
            />
          </label>
          <label>
            Text
            <textarea name="text" rows={5} />
          </label>
          <label>
            Headers, one per line
            <textarea name="headers" rows={2} placeholder="Name: value" />
          </label>
        </ActionButton>
      )}
      {(info.cluster?.replicas ?? []).length === 0 ? null : (
        <ActionButton
          title="Move the leader"
          description="Another replica becomes the leader. Publishes may be delayed briefly."
          run={() => api(`STREAM.LEADER.STEPDOWN.${name}`)}
        />
      )}
      <ActionButton
        title="Purge"
        isDestructive
        description={`Permanently deletes all messages in ${name}, or only those on one subject.`}
        run={(values) => {
          const filter = String(values.get("filter")).trim();
          return api(`STREAM.PURGE.${name}`, filter === "" ? {} : { filter });
        }}
      >
        <label>
          Only this subject
          <input name="filter" {...oneSubject} placeholder="all" />
        </label>
      </ActionButton>
      <ActionButton
        title="Delete stream"
        isDestructive
        description={`Permanently deletes the stream ${name} with ${contents}.`}
        run={() => api(`STREAM.DELETE.${name}`)}
        onDone={() => {
          location.hash = "#/streams";
        }}
      />
    </div>
  );
}
