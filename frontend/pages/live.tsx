// Renders the Live page, on which the logged-in user watches a subject, publishes messages and
// sends requests.

import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { type LiveMessage, maxKeptMessages, useSubscription } from "../api/use-subscription.ts";
import { useSession } from "../session/session.ts";
import { bytes, count, ErrorText, LoginHint, Name, Panel } from "../ui/format.tsx";
import { Expandable, MessageView } from "../ui/message-view.tsx";
import { preview } from "../ui/payload.tsx";
import { SendForm } from "../ui/send-form.tsx";
import { SubjectInput } from "../ui/subject-input.tsx";

function LiveItem({ message }: { readonly message: LiveMessage }): JSX.Element {
  const { number, subject, reply, time, size } = message;
  const summary = (
    <>
      <b>{number}</b> <Name text={subject} />
      <small>
        {new Date(time).toLocaleTimeString("en-GB")}, {bytes(size)}
      </small>
      <span class="preview">{preview(message.bytes)}</span>
    </>
  );
  return (
    <li>
      <Expandable summary={summary}>
        {reply === "" ? null : <Name text={`Reply subject: ${reply}`} />}
        <MessageView {...message} isTruncated={size > message.bytes.length} />
        {size > message.bytes.length ? (
          <p class="quiet">Only the first {bytes(message.bytes.length)} are shown.</p>
        ) : null}
      </Expandable>
    </li>
  );
}

function Watch(): JSX.Element {
  const [request, setRequest] = useState<{ readonly subject: string } | null>(null);
  const [frozen, setFrozen] = useState<readonly LiveMessage[] | null>(null);
  const { messages, isStarted, isInterrupted, hasGaps, error } = useSubscription(request);
  const received = messages[0]?.number ?? 0;
  const isSubscribed = request !== null && isStarted && error === "";
  const state =
    frozen === null ? "subscribed" : `paused, ${count(received - (frozen[0]?.number ?? 0))} new`;
  const kept = received > maxKeptMessages ? `, showing the newest ${maxKeptMessages}` : "";
  return (
    <Panel
      title="Subscribe"
      note={isSubscribed ? `${state}, ${count(received)} received${kept}` : ""}
    >
      <form
        class="filters"
        onSubmit={(event) => {
          event.preventDefault();
          setFrozen(null);
          setRequest({ subject: String(new FormData(event.currentTarget).get("subject")).trim() });
        }}
      >
        <SubjectInput kind="pattern" required placeholder="orders.>" />
        <button type="submit" class="main">
          Subscribe
        </button>
        <button
          type="button"
          disabled={!isSubscribed}
          onClick={() => setFrozen(frozen === null ? messages : null)}
        >
          {frozen === null ? "Pause" : "Resume"}
        </button>
        <button type="button" disabled={!isSubscribed} onClick={() => setRequest(null)}>
          Unsubscribe
        </button>
      </form>
      <ErrorText
        text={isInterrupted && error === "" ? "The server is not responding. Retrying…" : error}
      />
      {hasGaps ? (
        <p class="warning">
          Messages may have been skipped, because they arrived too fast, this tab was hidden or the
          server could not be reached.
        </p>
      ) : null}
      <ol class="messages feed">
        {(frozen ?? messages).map((message) => (
          <LiveItem key={message.number} message={message} />
        ))}
      </ol>
    </Panel>
  );
}

export function Live(): JSX.Element {
  return useSession() === null ? (
    <Panel title="Live messages">
      <LoginHint />
    </Panel>
  ) : (
    <div class="pair">
      <SendForm />
      <Watch />
    </div>
  );
}
