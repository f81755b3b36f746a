// Lists the keys that hold back a key-ordered consumer the longest, with buttons to retry or skip a blocked message.

import type { JSX } from "preact";
import { send } from "../session/session.ts";
import { ActionButton } from "../ui/action-button.tsx";
import { count, Name, Panel } from "../ui/format.tsx";
import { Table } from "../ui/table.tsx";

interface BlockedKey {
  readonly key: string;
  readonly seq: number;
  readonly state: string;
  readonly deliveries: number;
  readonly held: number;
  readonly seconds: number;
  readonly ack_subject?: string;
}

function KeyActions({ blocked }: { readonly blocked: BlockedKey }): JSX.Element | null {
  const { seq, ack_subject: subject = "" } = blocked;
  return subject.startsWith("$JS.ACK.") ? (
    <div class="buttons">
      <ActionButton
        title="Retry"
        description={`Delivers message ${seq} again.`}
        run={() => send(subject, "-NAK")}
      />
      <ActionButton
        title="Skip"
        isDestructive
        description={`Terminates message ${seq}, so that the later messages of its key are delivered.`}
        run={() => send(subject, "+TERM")}
      />
    </div>
  ) : null;
}

/** `metadata` is that of the consumer's info, in which the server reports the status of key ordering. */
export function BlockedKeys(props: {
  readonly metadata: Readonly<Record<string, string>>;
  readonly isEditable: boolean;
}): JSX.Element | null {
  const status = (name: string): string => props.metadata[`midge.order.${name}`] ?? "";
  if (status("status") !== "active") {
    return null;
  }
  const totals = `${status("blocked_keys")} blocked, ${status("keys_in_flight")} in flight, ${status("held")} messages held back`;
  return (
    <Panel title="Blocked keys" note={totals}>
      {status("limit") === "" ? null : <p class="error">{status("limit")}</p>}
      <Table<BlockedKey>
        label="Blocked keys"
        rows={JSON.parse(status("longest_blocked") || "[]") as readonly BlockedKey[]}
        keyOf={({ seq }) => seq}
        empty="No key holds back any messages."
        columns={[
          { title: "Key", render: ({ key }) => <Name text={key} /> },
          {
            title: "State",
            render: ({ state }) => (
              <em class={state === "blocked" ? "bad" : ""}>{state.replace("_", " ")}</em>
            ),
          },
          { title: "Sequence", isNumber: true, isOptional: true, render: ({ seq }) => seq },
          {
            title: "Deliveries",
            isNumber: true,
            isOptional: true,
            render: ({ deliveries }) => count(deliveries),
          },
          { title: "Held back", isNumber: true, render: ({ held }) => count(held) },
          {
            title: "Seconds",
            isNumber: true,
            isOptional: true,
            render: ({ seconds }) => count(seconds),
          },
          {
            title: "Actions",
            render: (blocked) => (props.isEditable ? <KeyActions blocked={blocked} /> : null),
          },
        ]}
      />
    </Panel>
  );
}
