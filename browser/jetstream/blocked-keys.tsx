// Lists the keys that hold back a key-ordered consumer the longest, with buttons to retry or skip a blocked message.

import type { JSX } from "preact";
import type { ConsumerInfo } from "../api/responses.ts";
import { send, useSession } from "../session/session.ts";
import { ActionButton } from "../ui/action-button.tsx";
import { count, Name, Panel, plural } from "../ui/format.tsx";
import { type Column, Table } from "../ui/table.tsx";

interface BlockedKey {
  /** Missing unless the viewer is a user of the consumer's account or of the system account. */
  readonly key?: string;
  readonly seq: number;
  readonly state: string;
  readonly deliveries: number;
  readonly held: number;
  readonly seconds: number;
  readonly ack_subject?: string;
}

/** The server reports the status of key ordering in the metadata of consumer info. Returns "" for a missing entry. */
function orderStatus({ config }: ConsumerInfo, name: string): string {
  const metadata = config["metadata"] as Readonly<Record<string, string>> | undefined;
  return metadata?.[`midge.order.${name}`] ?? "";
}

export function blockedKeyCount(consumer: ConsumerInfo): number {
  return Number(orderStatus(consumer, "blocked_keys"));
}

export function heldBackCount(consumer: ConsumerInfo): number {
  return Number(orderStatus(consumer, "held"));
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

const actionsColumn: Column<BlockedKey> = {
  title: "Actions",
  render: (blocked) => <KeyActions blocked={blocked} />,
};

export function BlockedKeys({
  account,
  consumer,
}: {
  readonly account: string;
  readonly consumer: ConsumerInfo;
}): JSX.Element | null {
  const isOwn = useSession()?.account === account;
  const status = (name: string): string => orderStatus(consumer, name);
  if (status("status") !== "active") {
    return null;
  }
  const keys = JSON.parse(status("longest_blocked") || "[]") as readonly BlockedKey[];
  const totals = `${count(blockedKeyCount(consumer))} blocked, ${count(Number(status("keys_in_flight")))} in flight, ${plural(heldBackCount(consumer), "message")} held back`;
  return (
    <Panel title="Blocked keys" note={totals}>
      {status("limit") === "" ? null : <p class="error">{status("limit")}</p>}
      <Table<BlockedKey>
        label="Blocked keys"
        rows={keys}
        keyOf={({ seq }) => seq}
        empty="No key holds back any messages."
        columns={[
          {
            title: "Key",
            render: ({ key }) => (key === undefined ? <em>hidden</em> : <Name text={key} />),
          },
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
          {
            title: "Held back",
            isNumber: true,
            isOptional: true,
            render: ({ held }) => count(held),
          },
          {
            title: "Seconds",
            isNumber: true,
            isOptional: true,
            render: ({ seconds }) => count(seconds),
          },
          ...(isOwn ? [actionsColumn] : []),
        ]}
      />
      {isOwn || keys.length === 0 ? null : (
        <p>
          <a href="#/login">Log in</a> as a user of the account <Name text={account} /> to
          {keys[0]?.key === undefined ? " see the keys, and to" : ""} retry or skip their messages.
        </p>
      )}
    </Panel>
  );
}
