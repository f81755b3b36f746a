// Lists the objects of an object store from their metadata messages.

import type { JSX } from "preact";
import { ago, bytes, count, Name, Panel, Problem } from "../parts/shown.tsx";
import { Table } from "../parts/table.tsx";
import { useAsked } from "./asked.ts";
import { messagesOf } from "./stored.ts";

const maxObjects = 100;

interface ObjectInfo {
  readonly name: string;
  readonly description?: string;
  readonly size?: number;
  readonly chunks?: number;
  readonly digest?: string;
  readonly deleted?: boolean;
  readonly time: string;
}

async function objectsOf(stream: string, lastSequence: number): Promise<readonly ObjectInfo[]> {
  const subject = `$O.${stream.slice("OBJ_".length)}.M.>`;
  const messages = await messagesOf(stream, {
    subject,
    before: lastSequence + 1,
    count: maxObjects,
  });
  const objects = messages.map((message) => ({
    ...(JSON.parse(new TextDecoder().decode(message.bytes)) as ObjectInfo),
    time: message.time,
  }));
  return objects.filter(({ deleted = false }) => !deleted);
}

export function Objects(props: {
  readonly stream: string;
  readonly lastSequence: number;
}): JSX.Element {
  const { stream, lastSequence } = props;
  const { value, problem } = useAsked(`${stream} ${lastSequence}`, () =>
    objectsOf(stream, lastSequence),
  );
  return (
    <Panel title="Objects" note={value?.length === maxObjects ? `the latest ${maxObjects}` : ""}>
      <Problem text={problem} />
      <Table<ObjectInfo>
        label="Objects"
        rows={value ?? []}
        keyOf={({ name }) => name}
        empty={value === null ? "Loading…" : "No objects."}
        columns={[
          { title: "Name", show: ({ name }) => <Name text={name} /> },
          { title: "Size", isNumber: true, show: ({ size = 0 }) => bytes(size) },
          {
            title: "Chunks",
            isNumber: true,
            isExtra: true,
            show: ({ chunks = 0 }) => count(chunks),
          },
          { title: "Modified", isNumber: true, show: ({ time }) => ago(time) },
          {
            title: "Digest",
            show: ({ digest = "" }) => (
              <code>
                <Name text={digest} />
              </code>
            ),
          },
          {
            title: "Description",
            isExtra: true,
            show: ({ description = "" }) => <Name text={description} />,
          },
        ]}
      />
    </Panel>
  );
}
