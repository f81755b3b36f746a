// Lists the objects of an object store, newest first, with buttons to upload, download and delete
// them.

import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { errorMessage } from "../api/http.ts";
import { messagesOf } from "../api/stored-messages.ts";
import { useFetched } from "../api/use-fetched.ts";
import { ActionButton } from "../ui/action-button.tsx";
import { ago, bytes, ErrorText, Name, Panel, share } from "../ui/format.tsx";
import { CursorPager, Table, useCursor } from "../ui/table.tsx";
import { metadataSubjects, type ObjectInfo, ObjectStore, objectInfoOf } from "./object-transfer.ts";

const pageSize = 50;

type Row = ObjectInfo & { readonly time: string; readonly seq: number; readonly subject: string };

function UploadButton({ store }: { readonly store: ObjectStore }): JSX.Element {
  const [progress, setProgress] = useState("");
  const upload = (form: FormData, signal: AbortSignal): Promise<void> => {
    const file = form.get("file") as File;
    const name = String(form.get("name")).trim() || file.name;
    return store
      .upload(file, name, signal, (sent) => setProgress(share(sent, file.size)))
      .finally(() => setProgress(""));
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
      <p role="status">{progress}</p>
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
          run={() => store.remove(object, object.subject)}
        />
      )}
      <ErrorText text={error} />
    </div>
  );
}

export function Objects({
  stream,
  lastSequence,
  isMirror,
}: {
  readonly isMirror: boolean;
  readonly stream: string;
  readonly lastSequence: number;
}): JSX.Element {
  const store = new ObjectStore(stream);
  const cursor = useCursor();
  const before = cursor.position ?? lastSequence + 1;
  const { value, error } = useFetched(`${stream} ${before} ${lastSequence}`, () =>
    messagesOf(stream, { subject: metadataSubjects, before, count: pageSize }),
  );
  const rows = (value ?? []).flatMap((message): readonly Row[] => {
    const { time, seq, subject } = message;
    const object = objectInfoOf(message.bytes);
    return object === null || object.deleted ? [] : [{ ...object, time, seq, subject }];
  });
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
        empty={value === null ? "Loading…" : "No objects."}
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
        next={value?.length === pageSize ? (value.at(-1)?.seq ?? null) : null}
      />
    </Panel>
  );
}
