// Lets a server ask whether another one uploads as a given owner, as the original of a copied store
// directory does. All servers of a bucket share one file of open inquiries, so an uploader learns
// of them with one request, however many streams it has. Each line is an owner and the inquiry's
// ID.

import { utf8Text } from "../../base/bytes.ts";
import { utf8Bytes } from "../../base/text.ts";
import { Timer } from "../../base/timer.ts";
import type { ObjectFailure, ObjectStore } from "../../ports/object-store.ts";
import type { Timers } from "../../ports/timers.ts";

/** No account has this key, because a dot in a name is escaped. */
const inquiriesKey = "midge.inquiries";
/** How often a server with tiered streams reads the open inquiries. */
const inquiryPollMillis = 2000;
/** An inquiry ends when it has been in the file for this many polls. */
const pollsPerInquiry = 5;
/** The inquiries fail with this many failed polls in a row. */
const maxFailedPolls = 3;
const maxInquiriesBytes: number = 4 * 1024 * 1024;
const lineForm = /^[0-9a-f]+ [0-9a-f]+$/;

interface Inquiry {
  polls: number;
  readonly onEnded: (failure: ObjectFailure | null) => void;
}

/** Resolves to false if the objection was not written. Never rejects. */
type Objector = (id: string) => Promise<boolean>;

export class Inquiries {
  /** The owners that no other server was found to upload as, since this one has started. */
  readonly exclusiveOwners: Set<string> = new Set();
  readonly #bucket: ObjectStore;
  /** This server's inquiries, by their lines. */
  readonly #open: Map<string, Inquiry> = new Map();
  readonly #askTimer = new Timer();
  #isAsking = false;
  #failedPolls = 0;
  /** The number of consecutive polls in which each line of another server was in the file. */
  #foreignPolls: ReadonlyMap<string, number> = new Map();
  /** By owner. */
  readonly #objectors: Map<string, Objector> = new Map();
  #answered: Set<string> = new Set();
  readonly #watchTimer = new Timer();

  constructor(bucket: ObjectStore) {
    this.#bucket = bucket;
  }

  /** Calls `onEnded` when a running uploader has had the time to object. */
  ask(timers: Timers, owner: string, id: string, onEnded: Inquiry["onEnded"]): Disposable {
    const line = `${owner} ${id}`;
    this.#open.set(line, { polls: 0, onEnded });
    this.#askAfter(timers, 0);
    return {
      [Symbol.dispose]: () => {
        this.#open.delete(line);
        if (this.#open.size === 0) {
          this.#askTimer.stop();
        }
      },
    };
  }

  /** Calls `object` for each inquiry about the owner, until the result is disposed of. */
  watch(timers: Timers, owner: string, object: Objector): Disposable {
    this.#objectors.set(owner, object);
    // Polls may overlap, because a stalled request must not make this server miss an inquiry.
    this.#watchTimer.repeat(timers, inquiryPollMillis, () => void this.#answer());
    return {
      [Symbol.dispose]: () => {
        if (this.#objectors.get(owner) === object) {
          this.#objectors.delete(owner);
        }
        if (this.#objectors.size === 0) {
          this.#watchTimer.stop();
        }
      },
    };
  }

  async #answer(): Promise<void> {
    const lines = await this.#read();
    if ("failure" in lines) {
      return;
    }
    this.#answered = this.#answered.intersection(lines);
    for (const line of lines.difference(this.#answered)) {
      const [owner = "", id = ""] = line.split(" ");
      const object = this.#objectors.get(owner);
      if (object !== undefined) {
        this.#answered.add(line);
        void object(id).then((isWritten) => isWritten || this.#answered.delete(line));
      }
    }
  }

  #askAfter(timers: Timers, millis: number): void {
    if (!this.#isAsking && this.#open.size > 0) {
      this.#askTimer.ensure(timers, millis, () => void this.#poll(timers));
    }
  }

  async #poll(timers: Timers): Promise<void> {
    this.#isAsking = true;
    const lines = await this.#read();
    const failure = "failure" in lines ? lines : await this.#update(lines);
    const hasFailed = failure !== null && this.#failedPolls + 1 === maxFailedPolls;
    this.#failedPolls = failure === null || hasFailed ? 0 : this.#failedPolls + 1;
    for (const [line, { polls, onEnded }] of [...this.#open]) {
      if (polls >= pollsPerInquiry || hasFailed) {
        this.#open.delete(line);
        onEnded(polls >= pollsPerInquiry ? null : failure);
      }
    }
    this.#isAsking = false;
    this.#askAfter(timers, inquiryPollMillis);
  }

  /**
   * Another server may overwrite the file at the same time. An inquiry that it has dropped begins
   * again. A line that has stayed for longer than any inquiry is left from a server that stopped.
   */
  async #update(lines: ReadonlySet<string>): Promise<ObjectFailure | null> {
    const foreign = [...lines].filter((line) => !this.#open.has(line));
    const pollsOf = (line: string): number => this.#foreignPolls.get(line) ?? 0;
    this.#foreignPolls = new Map(foreign.map((line) => [line, pollsOf(line) + 1]));
    const wanted = foreign.filter((line) => pollsOf(line) <= pollsPerInquiry);
    for (const [line, inquiry] of this.#open) {
      inquiry.polls = lines.has(line) ? inquiry.polls + 1 : 0;
      if (inquiry.polls < pollsPerInquiry) {
        wanted.push(line);
      }
    }
    if (new Set(wanted).symmetricDifference(lines).size === 0) {
      return null;
    }
    return wanted.length === 0
      ? await this.#bucket.delete(inquiriesKey)
      : await this.#bucket.put(inquiriesKey, utf8Bytes(`${wanted.join("\n")}\n`));
  }

  async #read(): Promise<ReadonlySet<string> | ObjectFailure> {
    const file = await this.#bucket.get(inquiriesKey, maxInquiriesBytes);
    if ("failure" in file) {
      return file.failure === "missing" ? new Set() : file;
    }
    const lines = utf8Text(file).split("\n");
    return new Set(lines.filter((line) => lineForm.test(line)));
  }
}
