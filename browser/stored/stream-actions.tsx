// Renders the actions on a stream and its consumers. The server decides whether the logged-in user may perform them.

import type { JSX } from "preact";
import type { ConsumerInfo, StreamInfo } from "../parts/pages.ts";
import { many } from "../parts/shown.tsx";
import { Act } from "../session/act.tsx";
import { api, request } from "../session/session.ts";

const minuteMillis = 60_000;

function headersOf(text: string): Readonly<Record<string, string>> {
  const lines = text.split("\n").filter((line) => line.includes(":"));
  return Object.fromEntries(
    lines.map((line) => [
      line.slice(0, line.indexOf(":")).trim(),
      line.slice(line.indexOf(":") + 1).trim(),
    ]),
  );
}

export function StreamActions({ info }: { readonly info: StreamInfo }): JSX.Element {
  const { name, subjects = [] } = info.config;
  const first = subjects[0] ?? "";
  return (
    <p class="buttons">
      {subjects.length === 0 ? null : (
        <Act
          title="Publish a message"
          what={`The message is stored in ${name} and delivered to any subscribers.`}
          act={(values) =>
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
            Headers, one a line
            <textarea name="headers" rows={2} placeholder="Name: value" />
          </label>
        </Act>
      )}
      {(info.cluster?.replicas ?? []).length === 0 ? null : (
        <Act
          title="Move the leader"
          what="Another replica becomes the leader. Publishes may be delayed briefly."
          act={() => api(`STREAM.LEADER.STEPDOWN.${name}`)}
        />
      )}
      <Act
        title="Purge"
        isFinal
        what={`Permanently deletes all messages in ${name}, or only those on one subject.`}
        act={(values) => {
          const filter = String(values.get("filter")).trim();
          return api(`STREAM.PURGE.${name}`, filter === "" ? {} : { filter });
        }}
      >
        <label>
          Only this subject
          <input name="filter" placeholder="all" />
        </label>
      </Act>
      <Act
        title="Delete stream"
        isFinal
        what={`Permanently deletes the stream ${name} with its ${many(info.state.messages, "message")} and ${many(info.state.consumer_count, "consumer")}.`}
        act={() => api(`STREAM.DELETE.${name}`)}
        onDone={() => {
          location.hash = "#/streams";
        }}
      />
    </p>
  );
}

export function ConsumerActions({
  stream,
  consumer,
}: {
  readonly stream: string;
  readonly consumer: ConsumerInfo;
}): JSX.Element {
  const { name, paused = false } = consumer;
  const pause = (until: string): Promise<unknown> =>
    api(`CONSUMER.PAUSE.${stream}.${name}`, until === "" ? {} : { pause_until: until });
  return (
    <span class="buttons">
      {paused ? (
        <Act
          title="Resume"
          what={`Resumes delivery for the consumer ${name}.`}
          act={() => pause("")}
        />
      ) : (
        <Act
          title="Pause"
          what={`Pauses delivery for the consumer ${name}. Messages remain in the stream.`}
          act={(values) =>
            pause(new Date(Date.now() + Number(values.get("minutes")) * minuteMillis).toISOString())
          }
        >
          <label>
            Minutes
            <input name="minutes" type="number" min={1} defaultValue="10" required />
          </label>
        </Act>
      )}
      <Act
        title="Delete"
        isFinal
        what={`Permanently deletes the consumer ${name} and its delivery state.`}
        act={() => api(`CONSUMER.DELETE.${stream}.${name}`)}
      />
    </span>
  );
}
