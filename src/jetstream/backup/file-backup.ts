// Reads a version 1 backup: a tar archive of nats-server's own files for the stream, its message blocks and its consumers. Blocks
// arrive in order; a message's tombstone may be in a later block.

import { byteTextAt, byteTextOf, readableText } from "../../base/byte-text.ts";
import { utf8Text } from "../../base/bytes.ts";
import { decodeText, shape, subjectText, timeNanos } from "../../formats/json-kinds.ts";
import { BackupError } from "./backup-error.ts";
import { readConsumerMeta, readConsumerState } from "./consumer-record.ts";
import { FieldReader } from "./field-reader.ts";
import { type BlockRecord, readMessageBlock } from "./message-block.ts";
import {
  type BackupRequest,
  type RestoredConsumer,
  RestoredMessages,
  type RestoreTarget,
} from "./restored-messages.ts";
import { TarReader } from "./tar-reader.ts";

const streamMeta = "meta.inf";
const errorFile = "errors.txt";
const blockName = /^msgs\/(\d+)\.blk$/;
const consumerFile = /^obs\/([^/]+)\/(meta\.inf|o\.dat)$/;
const metaKind = shape("server.FileStreamInfo", { created: timeNanos, name: subjectText });

export class FileBackup {
  readonly #restore: RestoreTarget;
  readonly #wanted: BackupRequest;
  readonly #reader: TarReader = new TarReader((name, content) => this.#take(name, content));
  readonly #messages: RestoredMessages;
  /** Consumers whose configuration has been read and whose state has not. */
  readonly #consumers: Map<string, Omit<RestoredConsumer, "state" | "name">> = new Map();
  #hasMeta = false;

  constructor(restore: RestoreTarget, wanted: BackupRequest) {
    this.#restore = restore;
    this.#wanted = wanted;
    this.#messages = new RestoredMessages(restore, wanted.nowMicros);
    restore.store.skipTo(wanted.firstSequence);
  }

  write(bytes: Uint8Array): void {
    this.#reader.write(bytes);
  }

  end(): void {
    if (!this.#reader.hasEnded || !this.#hasMeta) {
      throw new BackupError("unexpected EOF");
    }
    for (const name of this.#consumers.keys()) {
      throw new BackupError(`error restoring consumer ["${name}"]: its state is missing`);
    }
    this.#restore.store.skipTo(this.#wanted.lastSequence + 1);
  }

  #take(name: string, content: Uint8Array): void {
    const [, block] = blockName.exec(name) ?? [];
    const [, consumer, part] = consumerFile.exec(name) ?? [];
    if (name === streamMeta) {
      this.#takeMeta(content);
    } else if (name === errorFile) {
      throw new BackupError(`the backup is incomplete: ${utf8Text(content)}`);
    } else if (block !== undefined) {
      this.#takeBlock(block, content);
    } else if (consumer !== undefined && part === "meta.inf") {
      this.#consumers.set(consumer, readConsumerMeta(consumer, content));
    } else if (consumer !== undefined) {
      this.#takeState(consumer, content);
    }
  }

  #takeMeta(content: Uint8Array): void {
    const meta = decodeText(utf8Text(content), metaKind);
    if (!meta.ok) {
      throw new BackupError(meta.refusal);
    }
    if (meta.value.name !== this.#restore.config.name) {
      throw new BackupError("stream names do not match");
    }
    this.#hasMeta = true;
    this.#restore.createdNanos = meta.value.created;
  }

  #takeBlock(number: string, content: Uint8Array): void {
    const { config, store } = this.#restore;
    const hash = this.#restore.natsHashOf(`${readableText(config.name)}-${Number(number)}`);
    const torn = readMessageBlock(content, hash, {
      message: (record) => this.#takeMessage(record),
      deleted: (sequence) => {
        if (sequence > store.state.lastSequence) {
          store.skipTo(sequence + 1);
        } else {
          store.remove(sequence, false);
        }
      },
    });
    if (torn > 0) {
      throw new BackupError(
        `message block ${number} is damaged: its last ${torn} bytes are invalid`,
      );
    }
  }

  #takeMessage(record: BlockRecord): void {
    const { store } = this.#restore;
    if (record.sequence > store.state.lastSequence) {
      const subject = byteTextAt(record.bytes, record.subjectStart, record.subjectLength);
      this.#messages.add(subject, record);
    }
  }

  #takeState(name: string, content: Uint8Array): void {
    const description = this.#consumers.get(name);
    if (description === undefined) {
      throw new BackupError(`error restoring consumer ["${name}"]: its configuration is missing`);
    }
    this.#consumers.delete(name);
    const corrupt = (): Error =>
      new BackupError(`error restoring consumer ["${readableText(name)}"]: corrupt state`);
    const state = readConsumerState(new FieldReader(content, corrupt));
    this.#restore.addConsumer({ name: byteTextOf(name), ...description, state });
  }
}
