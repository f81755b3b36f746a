// Lists the keys of a fair consumer that have the most waiting jobs, so that an operator sees which
// of them floods the queue.

import type { JSX } from "preact";
import type { FairStatus, WaitingKey } from "../api/responses.ts";
import { useSession } from "../session/session.ts";
import { Count, ErrorText, LoginHint, Name, Panel, plural } from "../ui/format.tsx";
import { Table } from "../ui/table.tsx";

interface WaitingKeysProps {
  readonly account: string;
  readonly status: FairStatus;
}

export function WaitingKeys({ account, status }: WaitingKeysProps): JSX.Element {
  const { waiting_keys: total, top_keys: keys = [], limit = "" } = status;
  const isVisitor = useSession() === null;
  const listed = keys.length < total ? `, these ${keys.length} have the most jobs` : "";
  // For a user, a key is missing only while the server loads it.
  const nameOf = ({ key }: WaitingKey): JSX.Element => {
    if (key === undefined) {
      return <em>{isVisitor ? "hidden" : "loading…"}</em>;
    }
    return key === "" ? <em>no key</em> : <Name text={key} />;
  };
  return (
    <Panel title="Waiting keys" note={plural(total, "key") + listed}>
      <ErrorText text={limit} />
      <Table<WaitingKey>
        label="Waiting keys"
        rows={keys}
        keyOf={(one) => (one.key === undefined ? keys.indexOf(one) : `key ${one.key}`)}
        empty="No job is waiting."
        columns={[
          { title: "Key", render: nameOf },
          { title: "Waiting", isNumber: true, render: (one) => <Count value={one.waiting} /> },
          { title: "In flight", isNumber: true, render: (one) => <Count value={one.in_flight} /> },
        ]}
      />
      {isVisitor && keys.length > 0 ? (
        <LoginHint account={account} purpose="to see the keys" />
      ) : null}
    </Panel>
  );
}
