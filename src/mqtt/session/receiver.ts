// Handles everything that one client receives: its SUBSCRIBE and UNSUBSCRIBE packets, and the
// messages of its subscriptions. A persistent session gets QoS 1 and 2 messages from its stored
// queue, and ignores their rows.

import type { PassingMessage } from "../../broker/message.ts";
import type { Subscriber } from "../../broker/subscriber.ts";
import { matches } from "../../subjects/overlap.ts";
import type { Message } from "../message/message.ts";
import { isCopy, isPlainQos1 } from "../message/row-messages.ts";
import { type Subscription, type Terms, termsOf } from "../message/subscription.ts";
import { interestOf } from "../message/topics.ts";
import { type Subscribe, subscriptionOption } from "../packet/client-packets.ts";
import { lowerQos, PacketError, qosIn, reasonCode } from "../packet/codes.ts";
import { suback, unsuback } from "../packet/server-packets.ts";
import type { Operation } from "../store/operations.ts";
import type { Device } from "./device.ts";
import { RetainedReplay } from "./retained-replay.ts";
import { Sender } from "./sender.ts";
import type { GroupMember } from "./shared-groups.ts";
import { Subscriptions } from "./subscriptions.ts";

const keptOptions: number = subscriptionOption.noLocal | subscriptionOption.retainAsPublished;
const retainHandling = { always: 0, ifNew: 1 } as const;
/** The interval at which subscribers get the topics below $SYS/broker/. */
const statsIntervalMillis = 10_000;

export class Receiver implements Subscriber, GroupMember {
  readonly subscriptions: Subscriptions;
  readonly #device: Device;
  /** Created for the first message, so that an idle client does without. */
  #sender: Sender | null = null;
  #replay: RetainedReplay | null = null;
  /** The filters that have matched a topic below $SYS/broker/. */
  #stats: { readonly filters: Set<string>; readonly timer: Disposable } | null = null;

  constructor(device: Device) {
    this.#device = device;
    this.subscriptions = new Subscriptions(device, this);
    for (const subscription of device.stored?.subscriptions.values() ?? []) {
      this.subscriptions.put(subscription);
      this.#watchStats(subscription);
    }
  }

  get sender(): Sender {
    this.#sender ??= new Sender(this.#device);
    return this.#sender;
  }

  /** Returns the number of the first delivery that was not sent. */
  close(): number {
    this.#stats?.timer[Symbol.dispose]();
    this.subscriptions.close();
    this.#sender?.close();
    return this.#sender?.unsent ?? 0;
  }

  deliver(row: PassingMessage): void {
    const isPersistent = this.#device.stored !== null;
    if (isCopy(row)) {
      return;
    }
    if (isPersistent && this.subscriptions.areSimple && isPlainQos1(row)) {
      this.sender.expect();
      return;
    }
    const message = this.#device.session.deps.rows.read(row);
    const terms = this.subscriptions.termsFor(row, message);
    if (terms !== null) {
      this.#replay?.onLive(message);
      if (terms.qos === 0 || !isPersistent) {
        this.sender.send(message, terms);
      } else if (terms.queue === "") {
        this.sender.expect();
      }
    }
  }

  offer(message: Message, subscription: Subscription): boolean {
    const { permissionSet } = this.#device.session;
    const terms = termsOf(message, subscription);
    const [subject, queue] = [message.subject, terms.queue];
    const accepts =
      !this.#device.hasEnded &&
      permissionSet?.permissions.mayReceive(subject, queue) !== false &&
      (terms.qos === 0 || !this.sender.isFull);
    if (accepts) {
      this.sender.send(message, terms);
    }
    return accepts;
  }

  /** Throws PacketError. */
  onSubscribe({ packetId, id, filters }: Subscribe): void {
    const { stored } = this.#device;
    const { version, protocol, deps } = this.#device.session;
    const maxQos = deps.options().downgradesQos2Subscribe ? 1 : 2;
    const accepted: Subscription[] = [];
    const retained: Subscription[] = [];
    const codes = filters.map(({ filter, options }) => {
      const interest = interestOf(filter);
      if (interest === null) {
        return reasonCode.invalidFilter;
      }
      const qos = lowerQos(qosIn(options), maxQos);
      const isBridged = protocol.isBridge && interest.queue === "";
      const subscription = {
        subject: interest.subject,
        queue: interest.queue,
        filter,
        options: (isBridged ? keptOptions : options & keptOptions) | qos,
        id,
      };
      const isNew = this.subscriptions.get(filter) === null;
      // New options of an existing subscription take effect together with the stored ones.
      const refusal = isNew ? this.subscriptions.put(subscription) : null;
      const handling = options >> subscriptionOption.retainHandlingShift;
      if (refusal === null) {
        accepted.push(subscription);
        if (
          interest.queue === "" &&
          (handling === retainHandling.always || (handling === retainHandling.ifNew && isNew))
        ) {
          retained.push(subscription);
        }
      }
      return refusal ?? qos;
    });
    const packet = suback(version, packetId, codes);
    this.#checkSize(packet);
    const hasRepeats = new Set(accepted.map(({ filter }) => filter)).size < accepted.length;
    const changed = accepted.filter(({ filter, options }) => {
      const known = stored?.subscriptions.get(filter);
      return known?.options !== options || known.id !== id || hasRepeats;
    });
    const operations = changed.map(({ filter, options }) => ({
      kind: "subscribe" as const,
      session: stored?.number ?? 0,
      filter,
      options,
      id,
    }));
    const onReady = (): void => {
      for (const subscription of accepted) {
        this.subscriptions.put(subscription);
        this.#watchStats(subscription);
      }
      if (retained.length === 0) {
        this.#device.session.connection.write(packet);
      } else {
        this.#replayRetained(retained, packet);
      }
    };
    this.#store(operations, deps.isLinked ? () => this.#advertise(onReady) : onReady);
  }

  /**
   * Calls back when the other servers of the cluster know the subscriptions. No packet is read
   * meanwhile.
   */
  #advertise(onDone: () => void): void {
    const { session } = this.#device;
    session.wait();
    session.deps.flushRoutes(() => {
      if (!this.#device.hasEnded) {
        onDone();
      }
      session.resume();
    });
  }

  #watchStats({ subject, filter, queue }: Subscription): void {
    const { mqttAccount, session } = this.#device;
    const isSystem = queue === "" && subject.startsWith("$SYS.");
    if (isSystem && mqttAccount.stats.some((one) => matches(subject, one.subject))) {
      this.#stats ??= {
        filters: new Set(),
        timer: session.deps.timers.every(statsIntervalMillis, () => this.#sendStats()),
      };
      this.#stats.filters.add(filter);
    }
  }

  /** The statistics bypass the fabric, because each server has its own. */
  #sendStats(): void {
    const { mqttAccount, session } = this.#device;
    const watching = [...(this.#stats?.filters ?? [])].flatMap(
      (one) => this.subscriptions.get(one) ?? [],
    );
    for (const message of mqttAccount.stats) {
      const terms = watching
        .filter(({ subject }) => matches(subject, message.subject))
        .reduce<Terms | undefined>((other, one) => termsOf(message, one, other), undefined);
      if (terms && session.permissionSet?.permissions.mayReceive(message.subject, "") !== false) {
        this.sender.send(message, terms);
      }
    }
  }

  #replayRetained(subscriptions: readonly Subscription[], packet: Uint8Array): void {
    this.#replay ??= new RetainedReplay({
      device: this.#device,
      subscriptions: this.subscriptions,
      sender: () => this.sender,
      onFinished: () => {
        this.#replay = null;
      },
    });
    this.#device.session.wait();
    this.#replay.add(subscriptions, packet);
  }

  /** Throws PacketError. */
  onUnsubscribe(packetId: number, filters: readonly string[]): void {
    const { stored } = this.#device;
    const { version, connection } = this.#device.session;
    const operations = filters.flatMap((filter) =>
      stored?.subscriptions.has(filter)
        ? [{ kind: "unsubscribe" as const, session: stored.number, filter }]
        : [],
    );
    const codes = filters.map((filter) => {
      const exists = this.subscriptions.get(filter) !== null || stored?.subscriptions.has(filter);
      this.subscriptions.remove(filter);
      return exists ? reasonCode.success : reasonCode.noSubscriptionExisted;
    });
    const packet = unsuback(version, packetId, codes);
    this.#checkSize(packet);
    this.#store(operations, () => connection.write(packet));
  }

  /** SUBACK and UNSUBACK grow with the number of filters, and can be neither split nor left out. */
  #checkSize(packet: Uint8Array): void {
    if (packet.length > this.#device.limits.maxPacketBytes) {
      throw new PacketError(
        reasonCode.packetTooLarge,
        "the acknowledgement of these filters exceeds the client's maximum packet size",
      );
    }
  }

  /**
   * Calls `onStored` when the operations are durable, or at once for a clean session. No packet is
   * read meanwhile.
   */
  #store(operations: readonly Operation[], onStored: () => void): void {
    const device = this.#device;
    if (device.stored === null || operations.length === 0) {
      onStored();
      return;
    }
    let left = operations.length;
    const onDone = (isStored: boolean): void => {
      left -= 1;
      if (!isStored) {
        device.session.end(reasonCode.serverUnavailable);
      } else if (left === 0) {
        if (!device.hasEnded) {
          onStored();
        }
        device.session.resume();
      }
    };
    device.session.wait();
    for (const operation of operations) {
      device.mqttAccount.store?.writer.submit({ operation, onDone });
    }
  }
}
