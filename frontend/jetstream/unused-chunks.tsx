// Lists the chunks of an object store that belong to no object, such as those of an interrupted
// upload, with a button to delete them.

import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { messagesOf } from "../api/stored-messages.ts";
import { subjectCounts } from "../api/stream-subjects.ts";
import { useChanges, useFetched } from "../api/use-fetched.ts";
import { api } from "../session/session.ts";
import { ActionButton } from "../ui/action-button.tsx";
import { ago, ErrorText, plural } from "../ui/format.tsx";
import { metadataSubjects, objectInfoOf } from "./object-transfer.ts";

/** The search reads the metadata of every object, so in a larger store it runs only on request. */
const maxSubjectsAtOnce = 1000;
const maxListed = 20;
const pageSize = 100;

interface Unused {
  readonly subject: string;
  readonly chunks: number;
  /** The last chunk. */
  readonly seq: number;
  readonly time: string;
}

/** The metadata is read last, so that an upload which ends meanwhile counts as an object. */
async function findUnused(stream: string, signal: AbortSignal): Promise<readonly Unused[]> {
  const { counts } = await subjectCounts(stream, "$O.*.C.>");
  const left = new Map(counts.map((one) => [one[0].split(".").at(-1), one]));
  for (let from = 1; from > 0 && left.size > 0;) {
    signal.throwIfAborted();
    const page = await messagesOf(stream, {
      subject: metadataSubjects,
      from,
      count: pageSize,
      whole: true,
    });
    for (const object of page.map(({ bytes }) => objectInfoOf(bytes))) {
      left.delete(object?.deleted ? "" : object?.nuid);
    }
    from = page.length < pageSize ? 0 : (page.at(-1)?.seq ?? 0) + 1;
  }
  const chunks = new Map([...left.values()].slice(0, maxListed));
  const lasts = chunks.size === 0 ? [] : await messagesOf(stream, { last: [...chunks.keys()] });
  return lasts.map(({ subject, seq, time }) => ({
    subject,
    seq,
    time,
    chunks: chunks.get(subject) ?? 0,
  }));
}

async function remove(
  stream: string,
  { subject, seq }: Unused,
  signal: AbortSignal,
): Promise<string> {
  if (
    !(await findUnused(stream, signal)).some((one) => one.subject === subject && one.seq === seq)
  ) {
    throw new Error("Nothing was changed, because this upload has continued or ended.");
  }
  const { purged } = await api<{ purged: number }>(`STREAM.PURGE.${stream}`, {
    filter: subject,
    seq: seq + 1,
  });
  return `Deleted ${plural(purged, "chunk")}.`;
}

export function UnusedChunks({
  stream,
  subjects,
}: {
  readonly stream: string;
  readonly subjects: number;
}): JSX.Element {
  const [isRequested, setRequested] = useState(false);
  const isSmall = subjects <= maxSubjectsAtOnce;
  const { value, error, reload } = useFetched(
    `${stream} ${isSmall ? subjects : isRequested}`,
    async (signal) => (isSmall || isRequested ? findUnused(stream, signal) : null),
  );
  useChanges(reload);
  return (
    <>
      {isSmall || isRequested ? null : (
        <button type="button" onClick={() => setRequested(true)}>
          Look for unfinished uploads
        </button>
      )}
      <ErrorText text={isRequested ? error : ""} />
      {isRequested && value?.length === 0 ? <p class="quiet">No unfinished uploads.</p> : null}
      {value?.map((unused) => (
        <p key={unused.subject} class="buttons">
          <span>
            An unfinished upload or a removed object has left {plural(unused.chunks, "chunk")}, the
            last one {ago(unused.time)}.
          </span>
          <ActionButton
            title="Delete chunks"
            isDestructive
            description={`Permanently deletes ${plural(unused.chunks, "chunk")} of no object. If a client is still uploading them, its object will be damaged.`}
            run={(_, { signal }) => remove(stream, unused, signal)}
          />
        </p>
      ))}
    </>
  );
}
