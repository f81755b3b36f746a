// Finds what depends on a stream within its account: its mirrors, the streams that have it as a
// source, and the consumers that send their dead letters to it.

import type { Gradual } from "../../base/gradual.ts";
import { deadLetterSubjectOf, type StreamConfig } from "../../jetstream/public/status.ts";
import type { JetStreamView } from "../../monitor/server-view.ts";
import { matches } from "../../subjects/overlap.ts";
import { maxRows } from "./stream-reports.ts";

const scanBatchSize = 100;

export interface Dependent {
  readonly kind: "mirror" | "source" | "dead_letters";
  readonly stream: string;
  readonly consumer?: string;
}

/**
 * Returns this server's part, of up to `maxRows` entries. Every JetStream server knows the
 * configurations of all streams, but only a stream's replicas know its consumers.
 */
export function* streamDependents(
  jetStream: JetStreamView,
  account: string,
  name: string,
): Gradual<object> {
  const dependents: Dependent[] = [];
  let scanned = 0;
  for (const found of candidates(jetStream, account, name)) {
    if (found !== null && dependents.push(found) === maxRows) {
      break;
    }
    if (++scanned % scanBatchSize === 0) {
      yield;
    }
  }
  return { dependents };
}

/** Yields null for each stream or consumer that does not depend on the stream. */
function* candidates(
  jetStream: JetStreamView,
  account: string,
  name: string,
): Iterable<Dependent | null> {
  const status = jetStream.context.cluster?.status;
  const local = jetStream.account(account);
  const config =
    status?.assignedStream(account, name)?.config ?? local?.stream(name)?.access.config;
  for (const other of status?.assignedStreams() ?? []) {
    yield other.account === account ? readerOf(name, other.config) : null;
  }
  for (const stream of local?.isEnabled ? local.streams() : []) {
    const { access } = stream;
    yield status?.assignedStream(account, access.name) ? null : readerOf(name, access.config);
    // The stream's own consumers are deleted with it.
    for (const consumer of access.name === name ? [] : stream.consumers()) {
      const subject = deadLetterSubjectOf(consumer.config);
      yield config?.subjects.some((pattern) => matches(pattern, subject))
        ? { kind: "dead_letters", stream: access.name, consumer: consumer.name }
        : null;
    }
  }
}

function readerOf(origin: string, { name, mirror, sources }: StreamConfig): Dependent | null {
  const reads = (mirror === null ? sources : [mirror]).some(
    (source) => source.name === origin && source.external === null,
  );
  return reads ? { kind: mirror === null ? "source" : "mirror", stream: name } : null;
}
