// Lists a stream's subjects by their numbers of messages. The list is loaded on request, because it
// may be long.

import type { JSX } from "preact";
import { useRef, useState } from "preact/hooks";
import { type SubjectCount, subjectCounts } from "../api/stream-subjects.ts";
import { useChanges, useFetched } from "../api/use-fetched.ts";
import { count, ErrorText, Name, Panel } from "../ui/format.tsx";
import { linkTo } from "../ui/route.ts";
import { useTypingPause } from "../ui/search-field.tsx";
import { SubjectInput } from "../ui/subject-input.tsx";
import { Pager, Table } from "../ui/table.tsx";

const limit = 20;

interface SubjectsProps {
  readonly account: string;
  readonly stream: string;
}

function SubjectList({
  account,
  stream,
  filter,
}: SubjectsProps & { readonly filter: string }): JSX.Element {
  const [offset, setOffset] = useState(0);
  const { value, error, reload } = useFetched(filter, async () => {
    const found = await subjectCounts(stream, filter);
    found.counts.sort(([, one], [, other]) => other - one);
    return found;
  });
  useChanges(reload);
  if (value === null) {
    return error === "" ? <p class="quiet">Loading…</p> : <ErrorText text={error} />;
  }
  const { total, counts } = value;
  return (
    <>
      {counts.length < total ? (
        <p class="quiet">
          This ranks only the first {count(counts.length)} of {count(total)} subjects by name.
          Narrow the filter for the others.
        </p>
      ) : null}
      <Table<SubjectCount>
        label="Subjects"
        rows={counts.slice(offset, offset + limit)}
        keyOf={([subject]) => subject}
        empty="No matching subjects."
        columns={[
          {
            title: "Subject",
            render: ([subject]) => (
              <a href={`${linkTo("stream", account, stream)}?${new URLSearchParams({ subject })}`}>
                <Name text={subject} />
              </a>
            ),
          },
          { title: "Messages", isNumber: true, render: ([, messages]) => count(messages) },
        ]}
      />
      <Pager offset={offset} limit={limit} total={counts.length} onMove={setOffset} />
    </>
  );
}

export function Subjects(props: SubjectsProps): JSX.Element {
  const [{ filter, round }, setRequest] = useState({ filter: "", round: 0 });
  const form = useRef<HTMLFormElement>(null);
  const list = (): void => {
    typing.cancel();
    if (form.current?.matches(":valid")) {
      const text = String(new FormData(form.current).get("matching")).trim();
      setRequest({ filter: text || ">", round: round + 1 });
    }
  };
  const typing = useTypingPause(list);
  return (
    <Panel title="Subjects">
      <form
        ref={form}
        class="filters"
        onInput={typing.restart}
        onSubmit={(event) => {
          event.preventDefault();
          list();
        }}
      >
        <SubjectInput
          label="Matching"
          name="matching"
          kind="pattern"
          placeholder="all, or orders.>"
        />
        <button type="submit">List subjects</button>
      </form>
      {round === 0 ? null : <SubjectList key={round} {...props} filter={filter} />}
    </Panel>
  );
}
