// Exports all results of a search as JSON Lines, oldest first, with progress and cancellation.

import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import { errorMessage } from "../api/http.ts";
import {
  type MessageQuery,
  messagesOf,
  readStep,
  type StoredMessage,
} from "../api/stored-messages.ts";
import { bytes, ErrorText, plural } from "../ui/format.tsx";
import { saveFile } from "../ui/save-file.ts";

const messagesPerStep = 100;
/** The browser holds the whole file until it is saved. */
const maxExportBytes = 500_000_000;

/** Has the form of the JetStream API, in which headers and payload are in base64. */
export function exported({ subject, seq, time, headerBlock, data }: StoredMessage): object {
  return { subject, seq, hdrs: headerBlock || undefined, data, time };
}

interface ExportProps {
  readonly stream: string;
  readonly filter: MessageQuery;
  /** The export ends here, so that it finishes while the stream grows. */
  readonly lastSequence: number;
}

/** Yields whole messages in small batches, each with the sequence that the search has reached. */
async function* batchesOf({ stream, filter, lastSequence }: ExportProps): AsyncGenerator<{
  readonly messages: readonly StoredMessage[];
  readonly next: number;
}> {
  let query: MessageQuery | null = filter;
  while (query !== null && (query.from ?? 1) <= lastSequence) {
    const step = await readStep(stream, { ...query, count: messagesPerStep, whole: true });
    let batch: StoredMessage[] = [];
    for (const message of step.messages.filter(({ seq }) => seq <= lastSequence)) {
      if (message.isTruncated) {
        // A search by header or text truncates its results. A message that was deleted since then
        // is omitted.
        const found = await messagesOf(stream, { from: message.seq, whole: true });
        batch.push(...found.filter(({ seq }) => seq === message.seq));
        yield { messages: batch, next: message.seq + 1 };
        batch = [];
      } else {
        batch.push(message);
      }
    }
    query = step.rest;
    yield { messages: batch, next: query?.from ?? lastSequence + 1 };
  }
}

/** Saves the file unless the signal is aborted, and returns the final status. */
async function exportMessages(
  props: ExportProps,
  signal: AbortSignal,
  onProgress: (text: string) => void,
): Promise<string> {
  const { stream, lastSequence } = props;
  const parts: Blob[] = [];
  let [total, size, rest] = [0, 0, ""];
  for await (const { messages, next } of batchesOf(props)) {
    signal.throwIfAborted();
    const part = new Blob(messages.map((message) => `${JSON.stringify(exported(message))}\n`));
    parts.push(part);
    total += messages.length;
    size += part.size;
    onProgress(
      `Exporting: ${plural(total, "message")}, ${bytes(size)}, at sequence ${Math.min(next, lastSequence)} of ${lastSequence}.`,
    );
    if (size >= maxExportBytes && next <= lastSequence) {
      rest = ` The file is full. For the rest, search from sequence ${next} and export again.`;
      break;
    }
  }
  signal.throwIfAborted();
  if (total === 0) {
    return "No messages to export.";
  }
  saveFile(`${stream}.jsonl`, parts);
  return `Exported ${plural(total, "message")}, ${bytes(size)}.${rest}`;
}

export function ExportButton(props: ExportProps): JSX.Element {
  const [running, setRunning] = useState<AbortController | null>(null);
  const [{ status, error }, setOutcome] = useState({ status: "", error: "" });
  useEffect(() => () => running?.abort(), [running]);
  const finish = (text: string, problem = ""): void => {
    setRunning(null);
    setOutcome({ status: text, error: problem });
  };
  const start = (): void => {
    const controller = new AbortController();
    const { signal } = controller;
    const onProgress = (text: string): void => setOutcome({ status: text, error: "" });
    setRunning(controller);
    onProgress("Exporting…");
    exportMessages(props, signal, onProgress).then(
      finish,
      (failure: unknown) =>
        signal.aborted || finish("", `Nothing was exported: ${errorMessage(failure)}`),
    );
  };
  const cancel = (): void => {
    running?.abort();
    finish("The export was cancelled.");
  };
  return (
    <>
      <div class="filters export">
        <button type="button" onClick={running === null ? start : cancel}>
          {running === null ? "Export results" : "Cancel export"}
        </button>
        {status === "" ? <em>as JSON Lines</em> : <span role="status">{status}</span>}
      </div>
      <ErrorText text={error} />
    </>
  );
}
