// Sends the retained messages for a client's new subscriptions, one page at a time and no faster
// than the client takes them.

import {
  displaySubject,
  type ShadowSpec,
  shadowsFor,
} from "../../broker/imports/stream-imports.ts";
import { matches } from "../../subjects/overlap.ts";
import type { Message } from "../message/message.ts";
import { type Subscription, termsOf } from "../message/subscription.ts";
import { isHiddenFrom, patternsOf } from "../message/topics.ts";
import { reasonCode } from "../packet/codes.ts";
import { firstPage, type RetainedCursor, type RetainedPage } from "../store/retained-messages.ts";
import { retryMillis } from "../store/stream-client.ts";
import type { Device } from "./device.ts";
import type { Sender } from "./sender.ts";
import type { Subscriptions } from "./subscriptions.ts";

/** The next page is read when less than this waits for the client. */
const backlogBytes = 1024 * 1024;
const pollMillis = 10;
/** The most subjects that are remembered as replaced during one replay. */
export const maxReplacedSubjects = 100_000;

interface Job {
  readonly subscription: Subscription;
  /** The account that has the messages, and their pattern in it. */
  readonly account: string;
  readonly pattern: string;
  /** Null in the client's own account. */
  readonly shadow: ShadowSpec | null;
  cursor: RetainedCursor;
  /** The matching topics below $SYS/broker/, which are not stored, have yet to be sent. */
  hasStats: boolean;
}

export interface ReplayDeps {
  readonly device: Device;
  readonly subscriptions: Subscriptions;
  sender(): Sender;
  onFinished(): void;
}

export class RetainedReplay {
  readonly #deps: ReplayDeps;
  /**
   * By filter and pattern, so that a repeated subscription starts its job again instead of adding
   * one.
   */
  readonly #jobs: Map<string, Job> = new Map();
  /**
   * Subjects whose new retained message the client has received since the replay began. A page may
   * still have the old one.
   */
  readonly #replaced: Set<string> = new Set();
  /**
   * The SUBACK, which is sent with the first page so that the client cannot act between the two.
   */
  #suback: Uint8Array | null = null;
  #mustResume = false;
  #isRunning = false;
  #hasSent = false;

  constructor(deps: ReplayDeps) {
    this.#deps = deps;
  }

  /**
   * The device must be waiting. It continues when the replay has ended or turns out to be longer
   * than a page.
   */
  add(subscriptions: readonly Subscription[], suback: Uint8Array): void {
    const { name, streamImports } = this.#deps.device.session.account;
    for (const subscription of subscriptions) {
      for (const own of patternsOf(subscription.subject)) {
        for (const [at, shadow] of [null, ...shadowsFor(own, streamImports)].entries()) {
          this.#jobs.set(`${subscription.filter}\0${own}\0${at}`, {
            subscription,
            account: shadow?.exporter ?? name,
            pattern: shadow === null ? own : shadow.subject,
            shadow,
            cursor: firstPage,
            hasStats: shadow === null && own.startsWith("$SYS."),
          });
        }
      }
    }
    this.#suback = suback;
    this.#mustResume = true;
    this.#replaced.clear();
    if (!this.#isRunning) {
      this.#isRunning = true;
      this.#step();
    }
  }

  onLive(message: Message): void {
    if (message.retain && this.#replaced.size < maxReplacedSubjects) {
      this.#replaced.add(message.subject);
    }
  }

  #step(): void {
    const { device, subscriptions } = this.#deps;
    const { deps } = device.session;
    if (device.hasEnded) {
      return;
    }
    const [key, job] = this.#jobs.entries().next().value ?? [];
    const retained = job && deps.retainedOf(job.account);
    const exporter = job?.shadow ? deps.broker.accountNamed(job.account) : null;
    if (job?.hasStats) {
      job.hasStats = false;
      for (const message of device.mqttAccount.stats.filter((one) =>
        matches(job.pattern, one.subject),
      )) {
        this.#acknowledge();
        this.#send(message, job.subscription);
      }
    }
    if (key === undefined || job === undefined) {
      this.#release();
      this.#deps.onFinished();
    } else if (exporter !== null && deps.isLoading(exporter)) {
      this.#release();
      deps.timers.after(pollMillis, () => this.#step());
    } else if (retained === undefined || subscriptions.get(job.subscription.filter) === null) {
      this.#jobs.delete(key);
      deps.timers.scheduler.requests.add("retained messages", () => this.#step());
    } else if (this.#isBacklogged) {
      this.#release();
      deps.timers.after(pollMillis, () => this.#step());
    } else {
      retained.read(job.pattern, job.cursor, (page) => this.#onPage(key, job, page));
    }
  }

  get #isBacklogged(): boolean {
    const { connection, deps } = this.#deps.device.session;
    return (
      this.#hasSent &&
      deps.sessions.fabric.pendingBytes(connection.slot) + this.#deps.sender().queue.bytes >=
        backlogBytes
    );
  }

  #release(): void {
    this.#acknowledge();
    if (this.#mustResume) {
      this.#mustResume = false;
      this.#deps.device.session.resume();
    }
  }

  #acknowledge(): void {
    if (this.#suback !== null) {
      this.#deps.device.session.connection.write(this.#suback);
      this.#suback = null;
    }
  }

  #onPage(key: string, job: Job, { messages, next, end, isDense }: RetainedPage): void {
    const { device } = this.#deps;
    const { stored, mqttAccount } = device;
    const { deps } = device.session;
    if (device.hasEnded) {
      return;
    }
    if (end !== "failed" || messages.length > 0) {
      this.#acknowledge();
    }
    for (const message of messages) {
      const subject = job.shadow ? displaySubject(job.shadow, message.subject) : message.subject;
      if (!isHiddenFrom(job.subscription.subject, subject)) {
        this.#send(job.shadow ? { ...message, subject } : message, job.subscription);
      }
    }
    job.cursor = { next, isDense };
    this.#hasSent ||= messages.length > 0;
    if (end === "complete" && this.#jobs.get(key) === job) {
      this.#jobs.delete(key);
    }
    if (end === "more") {
      this.#release();
    }
    if (end === "failed") {
      deps.timers.after(retryMillis, () => this.#step());
    } else if (stored !== null && messages.length > 0) {
      mqttAccount.store?.writer.submit({ operation: null, onDone: () => this.#step() });
    } else {
      deps.timers.scheduler.requests.add("retained messages", () => this.#step());
    }
  }

  #send(message: Message, subscription: Subscription): void {
    const { device, sender } = this.#deps;
    const { stored, mqttAccount } = device;
    const { permissionSet } = device.session;
    const terms = { ...termsOf(message, subscription), retain: true };
    if (
      device.hasEnded ||
      this.#replaced.has(message.subject) ||
      permissionSet?.permissions.mayReceive(message.subject, "") === false
    ) {
      return;
    }
    if (stored === null || terms.qos === 0) {
      sender().send(message, terms);
    } else {
      const onDone = (isStored: boolean): void => {
        if (!isStored) {
          device.session.end(reasonCode.serverUnavailable);
        }
      };
      mqttAccount.store?.writer.submit({
        operation: { kind: "enqueue", session: stored.number, message, terms },
        onDone,
      });
    }
  }
}
