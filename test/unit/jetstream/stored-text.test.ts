// Tests that the hand-written formats of JetStream keep any text in each field, and that their fast
// paths agree with the general ones. codec.test.ts covers the formats that are built from tables.

import { expect, test } from "bun:test";
import * as fc from "fast-check";
import { utf8Text } from "../../../src/base/bytes.ts";
import { bytesAsLatin1, textOfLatin1 } from "../../../src/base/latin1-text.ts";
import { utf8Bytes } from "../../../src/base/text.ts";
import { TextBytes } from "../../../src/base/text-bytes.ts";
import { parseJsonObject } from "../../../src/formats/json-fields.ts";
import { VarintReader } from "../../../src/formats/varint-reader.ts";
import { VarintWriter } from "../../../src/formats/varint-writer.ts";
import {
  decodeConsumerDescription,
  encodeConsumerDescription,
} from "../../../src/jetstream/consumer/config/consumer-config-json.ts";
import { ConsumerLedger } from "../../../src/jetstream/consumer/state/consumer-ledger.ts";
import type { LoggedConsumer } from "../../../src/jetstream/consumer/state/consumer-store.ts";
import { AnnouncedConsumers } from "../../../src/jetstream/failover/pulls/copies/announced-consumers.ts";
import { ChangesReader } from "../../../src/jetstream/replica/log/changes-reader.ts";
import { ChangesWriter } from "../../../src/jetstream/replica/log/changes-writer.ts";
import { beginConsumerEntry } from "../../../src/jetstream/replica/log/consumer-recorder.ts";
import { readEntry } from "../../../src/jetstream/replica/log/entry-reader.ts";
import { EntryWriter } from "../../../src/jetstream/replica/log/entry-writer.ts";
import { SnapshotReceiver } from "../../../src/jetstream/replica/snapshot/snapshot-receiver.ts";
import {
  eachEntry,
  StreamSnapshot,
} from "../../../src/jetstream/replica/snapshot/stream-snapshot.ts";
import { MessageDraft } from "../../../src/jetstream/stream/publish/message-draft.ts";
import {
  decodeOrigins,
  encodeOrigins,
} from "../../../src/jetstream/stream/source/origin-journal.ts";
import {
  parseSourceHeader,
  sourceHeader,
} from "../../../src/jetstream/stream/source/source-header.ts";
import {
  newPosition,
  positionsState,
} from "../../../src/jetstream/stream/source/stored-position.ts";
import type { StreamEntry } from "../../../src/jetstream/stream/stream-entry.ts";
import { nameOfSegment, streamPrefix } from "../../../src/jetstream/tier/tiered-storage.ts";
import type { DiskFile } from "../../../src/ports/disk.ts";
import { headerBlock } from "../../../src/protocol/headers.ts";
import type { ReplicaMessage } from "../../../src/replication/frame.ts";
import type { ReplicaGroup } from "../../../src/replication/replica-group.ts";
import {
  accountDirectoryName,
  directoryName,
  nameOfDirectory,
} from "../../../src/storage/asset-names.ts";
import type { LogDeps } from "../../../src/storage/log/log-deps.ts";
import {
  identityOf,
  type RedoRecord,
  redoOverhead,
  writeRedoHead,
} from "../../../src/storage/redo/redo-format.ts";
import { anyText, validText } from "../../support/any-text.ts";
import { endFollowing } from "../../support/jetstream/replica-gate.ts";
import { sequenceOfId } from "../../support/jetstream/stream-difference.ts";
import { internalsOf } from "../../support/module-internals.ts";
import { askedConfig } from "./consumer/consumer-rig.ts";
import { ManualCommitRig, separateEntries } from "./replica/manual-commit-rig.ts";
import { plainConfig, StreamRig } from "./stream/stream-rig.ts";

const bytes: Uint8Array = Uint8Array.of(1);

async function forAll(
  texts: fc.Arbitrary<string>,
  check: (one: string, other: string) => void,
): Promise<void> {
  await fc.assert(fc.property(texts, texts, check));
}

function written(write: (writer: VarintWriter) => void): Uint8Array {
  const writer = new VarintWriter();
  write(writer);
  return writer.bytes;
}

function readBack(entry: StreamEntry): ReturnType<typeof readEntry> {
  return readEntry(new EntryWriter(1_700_000_000_000_000_000n).write(entry).slice());
}

test("the fast paths for text write the same bytes as the general path", async () => {
  const reused = new TextBytes();
  await forAll(anyText, (text, other) => {
    const general = written((writer) => writer.range(utf8Bytes(text), 0, utf8Bytes(text).length));
    expect(written((writer) => writer.text(text))).toEqual(general);
    expect(written((writer) => writer.textBytes(reused.set(text)))).toEqual(general);
    for (const likely of ["", text, other, bytesAsLatin1(text)]) {
      expect(new VarintReader(general).text(likely)).toBe(text);
    }
  });
});

test("the entries of a stream's log keep their text", async () => {
  const range = { firstSequence: 1, lastSequence: 1, firstTimeMicros: 1, lastTimeMicros: 1 };
  const object = { ...range, messages: 1, messageBytes: 1, size: 1, indexSize: 1 };
  await forAll(anyText, (filter, name) => {
    const archive = { directory: filter, owner: name, epoch: 1, wrappedKey: bytes };
    const entries: readonly StreamEntry[] = [
      { kind: "purge", filter, below: 9, isFew: true, isEviction: true },
      { kind: "clear", filter, from: 3, below: 9 },
      { kind: "purged", filter },
      { kind: "tier", change: "epoch", archive },
      { kind: "tier", change: "object", epoch: 1, object: { ...object, name }, index: bytes },
    ];
    expect(entries.map(readBack)).toEqual([...entries]);
    const change = written((writer) => {
      beginConsumerEntry(writer, name, 1);
      writer.range(bytes, 0, 1);
    });
    expect(readEntry(change)).toMatchObject({ name });
  });
});

test("a message entry keeps its subject, id and schedule", async () => {
  await forAll(anyText, (subject, id) => {
    const draft = Object.assign(new MessageDraft(), {
      sequence: 1,
      tags: 1,
      subject,
      purgesSchedule: id,
    });
    draft.setHeaders(headerBlock([["Nats-Msg-Id", id]]));
    draft.setBody(bytes);
    const read = readBack(draft);
    expect(read?.kind === "append" && [read.subject, read.id.text, read.purgesSchedule]).toEqual([
      subject,
      id,
      id,
    ]);
  });
});

test("the entry of a turn keeps filters and consumer names", async () => {
  const reader = new ChangesReader();
  await forAll(anyText, (filter, name) => {
    const writer = new ChangesWriter();
    writer.add({ kind: "purge", filter, below: 9, isFew: true, isEviction: true });
    writer.addLedger(name, bytes);
    reader.open(writer.take());
    expect([reader.next(), reader.next()]).toMatchObject([{ filter }, { name }]);
  });
});

test("runs, separate entries and a snapshot store the same subjects, headers and ids", async () => {
  const ids = [...new Set(await fc.sample(anyText, { numRuns: 100 }))];
  const sent = ids.map((id) => ({ subject: `s.${id}`, body: "", headers: { "Nats-Msg-Id": id } }));
  const [shared, separate] = [new ManualCommitRig(), new ManualCommitRig(separateEntries)];
  for (const rig of [shared, separate]) {
    rig.askTogether(sent.map((one) => ({ ...one, reply: "acks" })));
    rig.commit();
  }
  const copy = new StreamRig();
  endFollowing(shared.stream);
  endFollowing(copy.stream);
  copy.stream.stop();
  const receiver = new SnapshotReceiver(copy.stream);
  const snapshot = new StreamSnapshot(shared.stream, []);
  for (let chunk = snapshot.next(); chunk !== null; chunk = snapshot.next()) {
    eachEntry(chunk, (entry) => receiver.take(entry));
  }
  for (const rig of [shared, separate, copy]) {
    expect(rig.stored()).toMatchObject(sent);
    expect(ids.map((id) => sequenceOfId(rig.stream.view, id))).toEqual(ids.map((_, at) => at + 1));
  }
});

test("stored configurations keep their text", async () => {
  await forAll(validText, (name, text) => {
    const config = { ...plainConfig, name, description: text, subjects: [text] };
    expect(readBack({ kind: "configure", config })).toEqual({ kind: "configure", config });
    const consumer = {
      durable_name: name,
      description: text,
      filter_subject: text,
      deliver_subject: text,
      deliver_group: name,
      metadata: { [name]: text },
    };
    const json = { name, created: "2024-01-01T00:00:00Z", config: consumer };
    const read = decodeConsumerDescription(utf8Bytes(JSON.stringify(json)));
    expect(read.ok && JSON.parse(utf8Text(encodeConsumerDescription(read.value)))).toMatchObject(
      json,
    );
  });
});

test("source positions keep their names", async () => {
  await forAll(anyText, (stream, subject) => {
    const indexName = `${stream} ${subject} >`;
    const state = positionsState(new Map([[indexName, newPosition(1)]]), 1);
    expect(parseSourceHeader(sourceHeader(indexName, 1, subject, ""))?.indexName).toBe(indexName);
    expect(readBack({ kind: "origins", state })).toEqual({ kind: "origins", state });
    expect(textOfLatin1(String(decodeOrigins(encodeOrigins(state)).flat(2)[1]))).toBe(indexName);
  });
});

test("a name survives as a bucket key, and as a directory in the journal of small files", async () => {
  const { encoded, decoded } = await internalsOf<{
    encoded(entries: readonly object[]): Uint8Array;
    decoded(stored: Uint8Array): Iterable<{ path: string }>;
  }>("src/storage/small-files.ts");
  await forAll(
    anyText.filter((name) => utf8Bytes(name).length <= 255),
    (stream, account) => {
      expect(nameOfSegment(streamPrefix({ account, stream }).split("/")[1] ?? "")).toBe(stream);
      const [entry] = decoded(encoded([{ path: directoryName(stream), content: bytes }]));
      expect(nameOfDirectory(entry?.path ?? "")).toBe(stream);
    },
  );
});

test("a redo record keeps the path of any stream", async () => {
  const { recordAt } = await internalsOf<{
    recordAt(stored: Uint8Array, view: DataView, start: number): RedoRecord;
  }>("src/storage/redo/redo-format.ts");
  const deps = { checksum: { of: () => 0n } } as unknown as LogDeps;
  const file = { read: () => 0 } as unknown as DiskFile;
  await forAll(anyText, (account, stream) => {
    const path = `${accountDirectoryName(account)}/streams/${directoryName(stream)}`;
    const identity = identityOf(deps, file, path, 2);
    const stored = new Uint8Array(redoOverhead + identity.length + bytes.length);
    const view = new DataView(stored.buffer);
    stored.set([...identity, ...bytes], writeRedoHead(view, 0, stored.length, 7));
    expect(recordAt(stored, view, 0)).toEqual({ path, identity, offset: 7, bytes });
  });
});

test("a forwarded API request keeps its text", async () => {
  const { recoded } = await internalsOf<{
    recoded(request: unknown, recode: (text: string) => string): unknown;
  }>("src/jetstream/control/cluster-dispatch.ts");
  await forAll(anyText, (stream, text) => {
    // The accepting server has already replaced the invalid bytes of the JSON body.
    const valid = text.toWellFormed();
    for (const operation of [
      { kind: "api", subject: stream, headers: text, text: valid },
      { kind: "list", streams: [stream, text] },
    ]) {
      const request = { account: valid, stream, operation };
      const sent = utf8Bytes(JSON.stringify(recoded(request, bytesAsLatin1)));
      const parsed = parseJsonObject(utf8Text(sent));
      expect(parsed.ok && recoded(parsed.value, textOfLatin1)).toEqual(request);
    }
  });
});

test("an announced consumer keeps its text, and is withdrawn by its name", async () => {
  const state = {
    createdNanos: 1n,
    ledger: new ConsumerLedger(),
    clock: { now: 0, wallMillis: 1e12 },
    resume: 0,
  };
  await forAll(validText, (name, text) => {
    const adopted: unknown[] = [];
    const group = {
      peers: ["follower"],
      sendToReplica: (_kind: string, _peer: string, sent: Uint8Array) =>
        replica.receive({ bytes: sent } as ReplicaMessage),
    };
    const replica: AnnouncedConsumers = new AnnouncedConsumers({
      group: () => group as unknown as ReplicaGroup,
      isLogged: () => false,
      isLeading: () => false,
      adopt: (description) => adopted.push(description),
    });
    const texts = { description: text, filterSubject: text, deliverSubject: text };
    for (const one of [name, `${name}2`]) {
      const config = { ...askedConfig, ...texts, name: one };
      replica.announce({ ...state, name: one, config } as unknown as LoggedConsumer);
    }
    replica.withdraw(`${name}2`);
    replica.lead();
    expect(adopted).toMatchObject([{ name, config: { ...texts, name } }]);
  });
});
