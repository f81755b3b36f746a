// Lists the objects of an object store, newest first, with buttons to upload, download and delete
// them.

import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { errorMessage } from "../api/http.ts";
import { messagesOf } from "../api/stored-messages.ts";
import { useFollowed } from "../api/use-fetched.ts";
import type { Run } from "../ui/action.ts";
import { ActionButton } from "../ui/action-button.tsx";
import { ago, bytes, ErrorText, Name, Panel, share } from "../ui/format.tsx";
import { CursorPager, emptyText, Table, useCursor } from "../ui/table.tsx";
import { metadataSubjects, type ObjectInfo, ObjectStore, objectInfoOf } from "./object-transfer.ts";
import { UnusedChunks } from "./unused-chunks.tsx";

const pageSize = 50;

type Row = ObjectInfo & { readonly time: string; readonly seq: number; readonly subject: string };

function UploadButton({ store }: { readonly store: ObjectStore }): JSX.Element {
  const upload = (form: FormData, { signal, progress }: Run): Promise<string> => {
    const file = form.get("file") as File;
    const name = String(form.get("name")).trim() || file.name;
    return store.upload(file, name, signal, (sent) => progress(share(sent, file.size)));
  };
  return (
    <ActionButton
      title="Upload"
      description="Stores a file as an object. It permanently replaces any object of the same name."
      canDestroy
      run={upload}
    >
      <label>
        File
        <input name="file" type="file" required />
      </label>
      <label>
        Name
        <input name="name" placeholder="the file's name" />
      </label>
    </ActionButton>
  );
}

function ObjectActions({
  store,
  object,
  isMirror,
}: {
  readonly isMirror: boolean;
  readonly store: ObjectStore;
  readonly object: Row;
}): JSX.Element {
  const [progress, setProgress] = useState("");
  const [error, setError] = useState("");
  const link = object.options?.link;
  const download = (): void => {
    setError("");
    setProgress("0 %");
    store
      .download(object, (received) => setProgress(share(received, object.size || 1)))
      .catch((failure: unknown) => setError(errorMessage(failure)))
      .finally(() => setProgress(""));
  };
  return (
    <div class="buttons">
      {link === undefined ? (
        <button type="button" disabled={progress !== ""} onClick={download}>
          {progress || "Download"}
        </button>
      ) : (
        <Name text={`link to ${link.bucket} ${link.name ?? ""}`} />
      )}
      {isMirror ? null : (
        <ActionButton
          title="Delete object"
          isDestructive
          description={`Permanently deletes the object ${object.name}.`}
          run={() => store.remove(object, object.subject, object.seq)}
        />
      )}
      <ErrorText text={error} />
    </div>
  );
}

/** Reads on past the markers of deleted objects, until the page is full. */
async function pageOfObjects(stream: string, start: number, signal: AbortSignal): Promise<Row[]> {
  const rows: Row[] = [];
  for (let before = start; before > 1 && rows.length < pageSize;) {
    signal.throwIfAborted();
    const page = await messagesOf(stream, { subject: metadataSubjects, before, count: pageSize });
    for (const { bytes: json, time, seq, subject } of page) {
      const object = objectInfoOf(json);
      if (object !== null && !object.deleted) {
        rows.push({ ...object, time, seq, subject });
      }
    }
    before = page.length < pageSize ? 0 : (page.at(-1)?.seq ?? 0);
  }
  return rows.slice(0, pageSize);
}

export function Objects({
  stream,
  lastSequence,
  subjects,
  isMirror,
}: {
  readonly isMirror: boolean;
  readonly stream: string;
  readonly lastSequence: number;
  readonly subjects: number;
}): JSX.Element {
  const store = new ObjectStore(stream);
  const cursor = useCursor();
  const { value, error } = useFollowed(
    `${stream} ${cursor.position}`,
    `${lastSequence} ${subjects}`,
    (signal) => pageOfObjects(stream, cursor.position ?? lastSequence + 1, signal),
  );
  const rows = value ?? [];
  return (
    <Panel title="Objects">
      <div class="filters">
        {isMirror ? <em>A mirror is read-only.</em> : <UploadButton store={store} />}
      </div>
      <ErrorText text={error} />
      <Table<Row>
        label="Objects"
        rows={rows}
        keyOf={({ seq }) => seq}
        empty={emptyText(
          { value, error },
          cursor.position === undefined ? "No objects." : "No further objects.",
        )}
        columns={[
          { title: "Name", render: ({ name }) => <Name text={name} /> },
          { title: "Size", isNumber: true, render: ({ size = 0 }) => bytes(size) },
          { title: "Modified", isNumber: true, isOptional: true, render: ({ time }) => ago(time) },
          {
            title: "Digest",
            isOptional: true,
            render: ({ digest = "" }) => <Name text={String(digest)} />,
          },
          {
            title: "Description",
            isOptional: true,
            render: ({ description = "" }) => <Name text={String(description)} />,
          },
          {
            title: "Actions",
            render: (object) => <ObjectActions store={store} object={object} isMirror={isMirror} />,
          },
        ]}
      />
      <CursorPager
        cursor={cursor}
        next={rows.length === pageSize ? (rows.at(-1)?.seq ?? null) : null}
      />
      {isMirror ? null : <UnusedChunks stream={stream} subjects={subjects} />}
    </Panel>
  );
}
