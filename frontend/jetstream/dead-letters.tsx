// Lists the dead letters in a stream with their reasons, and resends or discards the selected ones.

import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { errorMessage } from "../api/http.ts";
import type { StreamInfo } from "../api/responses.ts";
import { headerOf, messagesOf, type StoredMessage } from "../api/stored-messages.ts";
import { subjectCounts } from "../api/stream-subjects.ts";
import { useChanges, useFetched, useFollowed } from "../api/use-fetched.ts";
import { asUser } from "../session/session.ts";
import type { Run } from "../ui/action.ts";
import { ActionButton } from "../ui/action-button.tsx";
import { failureText } from "../ui/action-dialog.tsx";
import { count, dateTime, ErrorText, Name, Panel, plural } from "../ui/format.tsx";
import { Expandable, MessageView } from "../ui/message-view.tsx";
import { CursorPager, emptyText, useCursor } from "../ui/table.tsx";
import { stepwise } from "./stepwise.ts";

const pageSize = 50;
const maxExaminedSubjects = 50;
const reasonHeader = "Nats-Dead-Letter-Reason";
const reasons: Readonly<Record<string, string>> = {
  max_deliver: "reached the maximum number of deliveries",
  terminated: "terminated by a client",
  expired: "expired before it was acknowledged",
};

function origin(message: StoredMessage, name: string): string {
  return headerOf(message, `Nats-Dead-Letter-${name}`);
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
  readonly state: NonNullable<StreamInfo["state"]>;
  /** Limits the list to one dead letter subject. */
  readonly subject?: string;
}

interface Listed {
  readonly stream: string;
  readonly subject: string;
  /** The stream's last sequence when the list was loaded. Later dead letters are left alone. */
  readonly upTo: number;
}

async function pageOf(
  { stream, subject, upTo }: Listed,
  from: number,
): Promise<readonly StoredMessage[]> {
  const page = await messagesOf(stream, { subject, header: reasonHeader, from, count: pageSize });
  return page.filter(({ seq }) => seq <= upTo);
}

async function allSequences(listed: Listed, signal: AbortSignal): Promise<readonly number[]> {
  const sequences: number[] = [];
  for (let isFull = true; isFull;) {
    signal.throwIfAborted();
    const page = await pageOf(listed, (sequences.at(-1) ?? 0) + 1);
    sequences.push(...page.map(({ seq }) => seq));
    isFull = page.length === pageSize;
  }
  return sequences;
}

/** Examines both ends of the stream, and the last message of each subject if there are few. */
async function seemsToHaveLetters({ stream, state }: DeadLettersProps): Promise<boolean> {
  const isFew = (state.num_subjects ?? 0) <= maxExaminedSubjects;
  const subjects = isFew ? await subjectCounts(stream, ">").catch(() => null) : null;
  const last = (subjects?.counts ?? []).slice(0, maxExaminedSubjects).map(([subject]) => subject);
  const queries = [{ from: 1 }, last.length > 0 ? { last } : { before: state.last_seq + 1 }];
  const found = await Promise.all(queries.map((query) => messagesOf(stream, query)));
  return found.flat().some((message) => origin(message, "Reason") !== "");
}

function Actions(props: Listed & { readonly selected: readonly number[] }): JSX.Element {
  const { stream, subject, upTo, selected } = props;
  const apply = async (action: string, verb: string, run: Run): Promise<string> => {
    const sequences = selected.length === 0 ? await allSequences(props, run.signal) : selected;
    let missing = 0;
    const describe = (done: number): string =>
      `${verb} ${count(done)} of ${count(sequences.length)}${missing > 0 ? ` (${count(missing)} no longer stored)` : ""}`;
    return stepwise(run, describe, async (onStep) => {
      for (const seq of sequences) {
        run.signal.throwIfAborted();
        await asUser("dead-letter", { stream, action, seq }).then(onStep, (failure: unknown) => {
          if (errorMessage(failure) !== "no message found") {
            throw new Error(`Dead letter ${seq}: ${failureText(failure)}`);
          }
          missing += 1;
        });
      }
    });
  };
  const which = selected.length === 0 ? "all" : "selected";
  const letters =
    selected.length === 0
      ? `all dead letters ${subject ? `on ${subject}` : `in ${stream}`} up to sequence ${upTo}, of every consumer`
      : plural(selected.length, "dead letter");
  return (
    <div class="buttons">
      <ActionButton
        title={`Resend ${which}`}
        description={`Resends ${letters}. Each is published to its original subject and then deleted from ${stream}. Every consumer of that subject receives it again.`}
        run={(_form, run) => apply("resend", "Resent", run)}
      />
      <ActionButton
        title={`Discard ${which}`}
        isDestructive
        description={`Permanently deletes ${letters}.`}
        run={(_form, run) => apply("discard", "Discarded", run)}
      />
    </div>
  );
}

/** In a stream that does not seem to have dead letters, they are searched for only on request. */
export function DeadLetters(props: DeadLettersProps): JSX.Element | null {
  const { stream, state, subject = "" } = props;
  const [isWanted, setWanted] = useState(subject !== "");
  useFetched(
    `${stream} ${state.messages > 0} ${isWanted}`,
    async () =>
      isWanted || state.messages === 0 || !(await seemsToHaveLetters(props)) || setWanted(true),
    10_000,
  );
  if (isWanted) {
    return <List {...props} />;
  }
  return (state.num_subjects ?? 0) > maxExaminedSubjects ? (
    <p class="buttons">
      <button type="button" onClick={() => setWanted(true)}>
        Look for dead letters
      </button>
    </p>
  ) : null;
}

function List({ stream, state, subject = "" }: DeadLettersProps): JSX.Element {
  const cursor = useCursor();
  const [chosen, setChosen] = useState<readonly number[]>([]);
  const from = cursor.position ?? 1;
  const { value, error, reload } = useFollowed(
    `${stream} ${subject} ${from}`,
    `${state.last_seq} ${state.messages}`,
    async () => {
      const listed = { stream, subject, upTo: state.last_seq };
      return { listed, letters: await pageOf(listed, from) };
    },
  );
  useChanges(reload);
  const letters = value?.letters ?? [];
  // Only the dead letters that the user can see are selected.
  const selected = chosen.filter((seq) => letters.some((letter) => letter.seq === seq));
  const toggle = (seq: number): void =>
    setChosen(selected.includes(seq) ? selected.filter((one) => one !== seq) : [...selected, seq]);
  return (
    <Panel title="Dead letters" note={selected.length === 0 ? "" : `${selected.length} selected`}>
      <ErrorText text={error} />
      {value === null || letters.length === 0 ? (
        <p class="quiet">
          {emptyText(
            { value, error },
            from === 1 ? "No dead letters." : "No further dead letters.",
          )}
        </p>
      ) : (
        <Actions {...value.listed} selected={selected} />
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
        next={letters.length < pageSize ? null : (letters.at(-1)?.seq ?? 0) + 1}
      />
    </Panel>
  );
}
