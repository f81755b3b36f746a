// Renders the action that moves a consumer to another position in its stream.

import type { JSX } from "preact";
import { useContext, useState } from "preact/hooks";
import type { ConsumerInfo } from "../api/responses.ts";
import { messagesOf } from "../api/stored-messages.ts";
import { api } from "../session/session.ts";
import { ActionButton } from "../ui/action-button.tsx";
import { maxTime } from "../ui/format.tsx";
import {
  type Backlog,
  backlogChange,
  resetEffect,
  StreamSettings,
  unfinishedOf,
} from "./effects.ts";

/** With any other deliver policy, the server resets a consumer only to its ack floor. */
const movablePolicies: readonly unknown[] = ["all", "by_start_sequence", "by_start_time"];

/** 0 stands for the ack floor. */
async function sequenceOf(stream: string, form: FormData): Promise<number> {
  if (form.get("to") === "floor") {
    return 0;
  }
  // The end is read first, so that a message which arrives meanwhile is not skipped.
  const last = (await api<{ state: { last_seq: number } }>(`STREAM.INFO.${stream}`)).state.last_seq;
  if (form.get("to") === "time") {
    const since = new Date(String(form.get("time"))).toISOString();
    const [first] = await messagesOf(stream, { since });
    if (first === undefined) {
      throw new Error(
        `No message was stored at or after this time, so the reset would skip every message that is waiting. To do that, reset to sequence ${last + 1}. To deliver later, pause the consumer instead.`,
      );
    }
    return first.seq;
  }
  const sequence = Number(form.get("sequence"));
  if (sequence > last + 1) {
    throw new Error(`The stream ends at sequence ${last}.`);
  }
  return sequence;
}

function PositionFields({ policy }: { readonly policy: unknown }): JSX.Element {
  const isMovable = movablePolicies.includes(policy);
  const [to, setTo] = useState(isMovable ? "sequence" : "floor");
  return (
    <>
      <label>
        Deliver from
        <select name="to" value={to} onChange={(event) => setTo(event.currentTarget.value)}>
          <option value="sequence" disabled={!isMovable}>
            a sequence
          </option>
          <option value="time" disabled={!isMovable}>
            a time
          </option>
          <option value="floor">the ack floor</option>
        </select>
      </label>
      {isMovable ? null : (
        <p class="quiet">The deliver policy "{String(policy)}" allows no other position.</p>
      )}
      {to === "sequence" ? (
        <label>
          Sequence
          <input name="sequence" required type="number" min={1} step={1} />
        </label>
      ) : null}
      {to === "time" ? (
        <label>
          Local time
          <input name="time" required type="datetime-local" max={maxTime} step={1} />
        </label>
      ) : null}
    </>
  );
}

export function ResetButton({
  stream,
  consumer: { name, config },
}: {
  readonly stream: string;
  readonly consumer: ConsumerInfo;
}): JSX.Element {
  const settings = useContext(StreamSettings);
  return (
    <ActionButton
      title="Reset"
      {...resetEffect(settings, name)}
      run={async (form, { info }) => {
        const seq = await sequenceOf(stream, form);
        const reply = await api<Backlog & { reset_seq: number }>(
          `CONSUMER.RESET.${stream}.${name}`,
          { seq },
        );
        const change = backlogChange(unfinishedOf(info?.consumers[0]), unfinishedOf(reply));
        return `${name} now delivers from sequence ${reply.reset_seq}.${change}`;
      }}
    >
      <PositionFields policy={config["deliver_policy"]} />
    </ActionButton>
  );
}
