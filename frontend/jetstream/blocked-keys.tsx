// Lists the keys that block a key-ordered consumer, with buttons to view, retry or skip a blocked
// message.

import type { JSX } from "preact";
import { useContext, useState } from "preact/hooks";
import { pathOf } from "../api/http.ts";
import type { BlockedKey, ConsumerInfo, StreamInfo } from "../api/responses.ts";
import { readAsViewer, send, useSession } from "../session/session.ts";
import { ActionButton } from "../ui/action-button.tsx";
import { count, Name, Panel, plural } from "../ui/format.tsx";
import { type Column, type Cursor, CursorPager, Table } from "../ui/table.tsx";
import { StreamSettings, skipEffect } from "./effects.ts";
import { StoredBody } from "./message-body.tsx";
import { stepwise } from "./stepwise.ts";

const retryPageSize = 200;
/** A session may have only so many requests in progress. */
const parallelRetries = 4;

interface ConsumerProps {
  readonly account: string;
  readonly stream: string;
  readonly consumer: ConsumerInfo;
}

/** Returns an entry of the status of key ordering as text, or "" if it is missing. */
function orderStatus({ key_order: order }: ConsumerInfo, name: string): string {
  const value = order?.[name] ?? "";
  return typeof value === "string" ? value : JSON.stringify(value);
}

export function blockedKeyCount(consumer: ConsumerInfo): number {
  return Number(orderStatus(consumer, "blocked_keys"));
}

export function backloggedCount(consumer: ConsumerInfo): number {
  return Number(orderStatus(consumer, "held"));
}

function isActionable({ ack_subject: subject = "" }: BlockedKey): boolean {
  return subject.startsWith("$JS.ACK.");
}

function KeyActions({ blocked }: { readonly blocked: BlockedKey }): JSX.Element | null {
  const { seq, ack_subject: subject = "" } = blocked;
  const settings = useContext(StreamSettings);
  return isActionable(blocked) ? (
    <>
      <ActionButton
        title="Retry"
        description={`Delivers message ${seq} again.`}
        run={() => send(subject, "-NAK", { reply: true }).then(() => `Retried message ${seq}.`)}
      />
      <ActionButton
        title="Skip"
        {...skipEffect(settings, seq)}
        run={() => send(subject, "+TERM", { reply: true }).then(() => `Skipped message ${seq}.`)}
      />
    </>
  ) : null;
}

/**
 * Goes through the keys once in the order of their sequences, so a message that fails again is not
 * retried twice.
 */
async function retryAll(
  { account, stream, consumer }: ConsumerProps,
  signal: AbortSignal,
  onRetried: () => void,
): Promise<void> {
  const last = consumer.delivered.stream_seq;
  for (let from: number | null = 1; from !== null && from <= last;) {
    const path = pathOf("dashboard/stream", {
      account,
      name: stream,
      consumer: consumer.name,
      blocked_from: from,
      limit: retryPageSize,
    });
    const page: ConsumerInfo["blocked"] = (await readAsViewer<StreamInfo>(path)).consumers[0]
      ?.blocked;
    if (page === undefined) {
      throw new Error("The consumer's leader did not list its blocked keys. Try again.");
    }
    const left = page.keys.filter(isActionable).values();
    const work = async (): Promise<void> => {
      for (const { ack_subject: subject = "" } of left) {
        signal.throwIfAborted();
        await send(subject, "-NAK", { reply: true });
        onRetried();
      }
    };
    await Promise.all(Array.from({ length: parallelRetries }, work));
    from = page.next;
  }
}

function RetryAllButton(props: ConsumerProps): JSX.Element {
  return (
    <ActionButton
      title="Retry all"
      description="Delivers the failed message of every blocked key again, including those on other pages."
      run={(_, run) =>
        stepwise(
          run,
          (done) => `Retried ${plural(done, "message")}`,
          (onStep) => retryAll(props, run.signal, onStep),
        )
      }
    />
  );
}

const columns: readonly Column<BlockedKey>[] = [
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
];

/** The last page also has the keys that only wait for a slow message. */
function keysOf(consumer: ConsumerInfo): readonly BlockedKey[] {
  const longest = JSON.parse(
    orderStatus(consumer, "longest_blocked") || "[]",
  ) as readonly BlockedKey[];
  const { blocked } = consumer;
  const waiting = longest.filter(({ state }) => state !== "blocked" && blocked?.next === null);
  return blocked === undefined ? longest : [...blocked.keys, ...waiting];
}

export function BlockedKeys({
  cursor,
  ...props
}: ConsumerProps & { readonly cursor: Cursor }): JSX.Element | null {
  const { account, stream, consumer } = props;
  const isOwn = useSession()?.account === account;
  const [opened, setOpened] = useState(0);
  const status = (name: string): string => orderStatus(consumer, name);
  if (status("status") !== "active") {
    return null;
  }
  const keys = keysOf(consumer);
  const totals = `${count(blockedKeyCount(consumer))} blocked, ${count(Number(status("keys_in_flight")))} in flight, ${plural(backloggedCount(consumer), "message")} held back`;
  const actions: Column<BlockedKey> = {
    title: "Actions",
    render: (blocked) => (
      <div class="buttons">
        <button
          type="button"
          aria-expanded={opened === blocked.seq}
          onClick={() => setOpened(opened === blocked.seq ? 0 : blocked.seq)}
        >
          Message
        </button>
        <KeyActions blocked={blocked} />
      </div>
    ),
  };
  return (
    <Panel title="Blocked keys" note={totals}>
      {status("limit") === "" ? null : <p class="error">{status("limit")}</p>}
      <Table<BlockedKey>
        label="Blocked keys"
        rows={keys}
        keyOf={({ seq }) => seq}
        empty={
          cursor.position === undefined ? "No key holds back any messages." : "No further keys."
        }
        columns={isOwn ? [...columns, actions] : columns}
        detailOf={({ seq }) =>
          isOwn && seq === opened ? <StoredBody stream={stream} seq={seq} /> : null
        }
      />
      <CursorPager cursor={cursor} next={consumer.blocked?.next ?? null} />
      {isOwn && blockedKeyCount(consumer) > 0 ? (
        <div class="buttons">
          <RetryAllButton {...props} />
        </div>
      ) : null}
      {isOwn || keys.length === 0 ? null : (
        <p>
          <a href="#/login">Log in</a> as a user of the account <Name text={account} /> to
          {keys[0]?.key === undefined ? " see the keys, and to" : ""} retry or skip their messages.
        </p>
      )}
    </Panel>
  );
}
