// Renders the actions on a stream. The server decides whether the logged-in user may perform them.

import type { JSX } from "preact";
import type { StreamInfo } from "../api/responses.ts";
import { api, headersOf, send, store } from "../session/session.ts";
import { ActionButton } from "../ui/action-button.tsx";
import { plural } from "../ui/format.tsx";
import { SubjectInput } from "../ui/subject-input.tsx";
import { DefinitionButton } from "./definition.tsx";
import { publishEffect, purgeEffect, storedText } from "./effects.ts";
import { hasProtection, withoutProtection } from "./protection.ts";
import { deletedText, deleteStreamEffect } from "./stream-deletion.ts";
import { currentConfig, EditStreamButton, kindOf, ownName, plainStream } from "./stream-forms.tsx";

async function publish({ config }: StreamInfo, values: FormData): Promise<string> {
  const [subject, text] = [String(values.get("subject")).trim(), String(values.get("text"))];
  const headers = headersOf(String(values.get("headers")));
  if (config["no_ack"] !== true) {
    return storedText(await store(subject, text, headers));
  }
  await send(subject, text, { headers });
  return `Published. ${config.name} does not acknowledge messages.`;
}

function EndProtectionButton({ name }: { readonly name: string }): JSX.Element {
  return (
    <ActionButton
      title="End protection"
      canDestroy
      description={`Any user with the permission can then delete or purge ${ownName(name)}, or lower its limits. The server logs this change.`}
      run={async (_, { info }) => {
        // An offline stream does not report its configuration, and accepts its name instead.
        const config = info?.offline ? { name } : await currentConfig(`STREAM.INFO.${name}`);
        await api(`STREAM.UPDATE.${name}`, withoutProtection(config));
        return `${ownName(name)} is no longer protected.`;
      }}
    />
  );
}

export function StreamActions({ info }: { readonly info: StreamInfo }): JSX.Element {
  const { name, subjects = [] } = info.config;
  const kind = kindOf(name);
  const first = subjects[0] ?? "";
  return (
    <div class="buttons">
      <EditStreamButton shown={info.config} />
      <DefinitionButton stream={name} />
      {subjects.length === 0 ? null : (
        <ActionButton
          title="Publish a message"
          {...publishEffect(info.config)}
          run={(values) => publish(info, values)}
        >
          <SubjectInput
            kind="literal"
            required
            defaultValue={/[*>]/.test(first) ? first.replace(/[*>].*$/, "") : first}
          />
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
          run={() =>
            api(`STREAM.LEADER.STEPDOWN.${name}`).then(() => "The leader has stepped down.")
          }
        />
      )}
      {info.config["deny_purge"] === true || info.state === undefined ? null : (
        <ActionButton
          title="Purge"
          {...purgeEffect(info)}
          run={async (values) => {
            const filter = String(values.get("filter")).trim() || undefined;
            const seq = (info.state?.last_seq ?? 0) + 1;
            const { purged } = await api<{ purged: number }>(`STREAM.PURGE.${name}`, {
              filter,
              seq,
            });
            return `Purged ${plural(purged, "message")}.`;
          }}
        >
          <SubjectInput label="Only this subject" name="filter" kind="pattern" placeholder="all" />
        </ActionButton>
      )}
      {hasProtection(info.config) ? <EndProtectionButton name={name} /> : null}
      <ActionButton
        title={`Delete ${kind.noun}`}
        {...deleteStreamEffect(info.config)}
        run={(_, run) => api(`STREAM.DELETE.${name}`).then(() => deletedText(name, run.info))}
        onDone={() => {
          location.hash = kind === plainStream ? "#/streams" : "#/buckets";
        }}
      />
    </div>
  );
}
