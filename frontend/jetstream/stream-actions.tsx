// Renders the actions on a stream. The server decides whether the logged-in user may perform them.

import type { JSX } from "preact";
import type { StreamInfo } from "../api/responses.ts";
import { api, headersOf, request } from "../session/session.ts";
import { ActionButton } from "../ui/action-button.tsx";
import { oneSubject } from "../ui/format.tsx";
import { DefinitionButton } from "./definition.tsx";
import { deleteStreamEffect, publishEffect, purgeEffect } from "./effects.ts";
import { EditStreamButton, kindOf, plainStream } from "./stream-forms.tsx";

export function StreamActions({ info }: { readonly info: StreamInfo }): JSX.Element {
  const { name, subjects = [] } = info.config;
  const kind = kindOf(name);
  const first = subjects[0] ?? "";
  return (
    <div class="buttons">
      <EditStreamButton name={name} />
      <DefinitionButton stream={name} />
      {subjects.length === 0 ? null : (
        <ActionButton
          title="Publish a message"
          {...publishEffect(info.config)}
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
      {info.config["deny_purge"] === true ? null : (
        <ActionButton
          title="Purge"
          {...purgeEffect(info.config)}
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
      )}
      <ActionButton
        title={`Delete ${kind.noun}`}
        {...deleteStreamEffect(info)}
        run={() => api(`STREAM.DELETE.${name}`)}
        onDone={() => {
          location.hash = kind === plainStream ? "#/streams" : "#/buckets";
        }}
      />
    </div>
  );
}
