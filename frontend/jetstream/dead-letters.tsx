// Lists the dead letters in a stream with their reasons, and resends or discards the selected ones.

import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { errorMessage } from "../api/http.ts";
import { headerOf, messagesOf, type StoredMessage } from "../api/stored-messages.ts";
import { useFetched } from "../api/use-fetched.ts";
import { asUser } from "../session/session.ts";
import { ActionButton } from "../ui/action-button.tsx";
import { dateTime, ErrorText, Name, Panel, plural } from "../ui/format.tsx";
import { Expandable, MessageView } from "../ui/message-view.tsx";
import { CursorPager, useCursor } from "../ui/table.tsx";

const pageSize = 50;
const reasons: Readonly<Record<string, string>> = {
  max_deliver: "reached the maximum number of deliveries",
  terminated: "terminated by a client",
  expired: "expired before it was acknowledged",
};

function origin(message: StoredMessage, name: string): string {
  return headerOf(message, `Nats-Dead-Letter-${name}`);
}

function isDeadLetter(message: StoredMessage): boolean {
  return origin(message, "Reason") !== "";
}

function Summary({ letter }: { readonly letter: StoredMessage }): JSX.Element {
  const [reason, description] = [origin(letter, "Reason"), origin(letter, "Description")];
  const why = Object.hasOwn(reasons, reason) ? reasons[reason] : reason;
  return (
    <>
      <b>{letter.seq}</b> <Name text={origin(letter, "Subject")} />{" "}
      <em class="bad">
        <Name text={description === "" ? `${why}` : `${why}: ${description}`} />
      </em>
      <small>
        <Name text={`${origin(letter, "Stream")} > ${origin(letter, "Consumer")}`} />, deliveries:{" "}
        <Name text={origin(letter, "Deliveries")} />, {dateTime(letter.time)}
      </small>
    </>
  );
}

interface DeadLettersProps {
  readonly stream: string;
  readonly lastSequence: number;
  /** Limits the list to one dead letter subject. */
  readonly subject?: string;
}

/**
 * Visits the sequences of all dead letters up to `lastSequence`, because a resent message may
 * become a dead letter again.
 */
async function* allSequences({
  stream,
  lastSequence,
  subject = "",
}: DeadLettersProps): AsyncGenerator<number> {
  for (let from = 1; from <= lastSequence; ) {
    const page = await messagesOf(stream, { subject, from, count: pageSize });
    yield* page.filter((one) => isDeadLetter(one) && one.seq <= lastSequence).map(({ seq }) => seq);
    from = (page.at(-1)?.seq ?? lastSequence) + 1;
  }
}

function Actions(
  props: DeadLettersProps & {
    readonly selected: readonly number[];
    onChanged(): void;
    onApplied(sequence: number): void;
  },
): JSX.Element {
  const { stream, selected, onChanged, onApplied } = props;
  const [done, setDone] = useState(0);
  const apply = async (action: string, signal: AbortSignal): Promise<void> => {
    try {
      for await (const seq of selected.length === 0 ? allSequences(props) : selected) {
        signal.throwIfAborted();
        await asUser("dead-letter", { stream, action, seq }).catch((failure: unknown) => {
          throw new Error(`Stopped at dead letter ${seq}: ${errorMessage(failure)}`);
        });
        onApplied(seq);
        setDone((before) => before + 1);
      }
    } finally {
      setDone(0);
      onChanged();
    }
  };
  const which = selected.length === 0 ? "all" : "selected";
  const letters =
    selected.length === 0
      ? `all dead letters ${props.subject ? `on ${props.subject}` : `in ${stream}`}, of every consumer`
      : plural(selected.length, "dead letter");
  const progress = <p role="status">{done === 0 ? "" : `${done} done`}</p>;
  return (
    <div class="buttons">
      <ActionButton
        title={`Resend ${which}`}
        description={`Resends ${letters}. Each is published to its original subject and then deleted from ${stream}. Every consumer of that subject receives it again.`}
        run={(_form, signal) => apply("resend", signal)}
      >
        {progress}
      </ActionButton>
      <ActionButton
        title={`Discard ${which}`}
        isDestructive
        description={`Permanently deletes ${letters}.`}
        run={(_form, signal) => apply("discard", signal)}
      >
        {progress}
      </ActionButton>
    </div>
  );
}

/** Renders nothing for a stream whose oldest and newest messages are not dead letters. */
export function DeadLetters(props: DeadLettersProps): JSX.Element | null {
  const { stream, lastSequence, subject = "" } = props;
  const cursor = useCursor();
  const [selected, setSelected] = useState<readonly number[]>([]);
  const from = cursor.position ?? 1;
  const { value, error, reload } = useFetched(
    `${stream} ${subject} ${from}`,
    async () => {
      const ends = [{ from: 1 }, { before: lastSequence + 1 }].map((end) =>
        messagesOf(stream, { ...end, subject }),
      );
      const hasLetters = (await Promise.all(ends)).flat().some(isDeadLetter);
      return hasLetters || subject !== ""
        ? messagesOf(stream, { subject, from, count: pageSize })
        : null;
    },
    10_000,
  );
  const letters = (value ?? []).filter(isDeadLetter);
  if (value === null) {
    return subject === "" ? null : <ErrorText text={error} />;
  }
  const toggle = (seq: number): void =>
    setSelected(
      selected.includes(seq) ? selected.filter((one) => one !== seq) : [...selected, seq],
    );
  return (
    <Panel title="Dead letters" note={selected.length === 0 ? "" : `${selected.length} selected`}>
      {letters.length === 0 ? (
        <p class="quiet">No dead letters.</p>
      ) : (
        <Actions
          {...props}
          selected={selected}
          onChanged={reload}
          onApplied={(seq) => setSelected((before) => before.filter((one) => one !== seq))}
        />
      )}
      <ol class="messages">
        {letters.map((letter) => (
          <li key={letter.seq} class="selectable">
            <input
              type="checkbox"
              aria-label={`Select dead letter ${letter.seq}`}
              checked={selected.includes(letter.seq)}
              onChange={() => toggle(letter.seq)}
            />
            <Expandable summary={<Summary letter={letter} />}>
              <MessageView {...letter} />
            </Expandable>
          </li>
        ))}
      </ol>
      <CursorPager
        cursor={cursor}
        next={value.length < pageSize ? null : (value.at(-1)?.seq ?? 0) + 1}
      />
    </Panel>
  );
}
