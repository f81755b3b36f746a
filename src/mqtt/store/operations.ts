// Defines the entries of the session log. An entry is one server's batch of operations, which every
// server applies in log order.

import { utf8Length } from "../../base/text.ts";
import type { QueueLimits } from "../message/delivery-queue.ts";
import type { Message } from "../message/message.ts";
import type { Terms } from "../message/subscription.ts";
import type { Qos } from "../packet/codes.ts";
import {
  appended,
  bytes,
  type Codec,
  count,
  flag,
  listOf,
  orNull,
  plain,
  record,
  text,
  unicode,
  variants,
} from "./record-codec.ts";

const maxWillSubjectBytes = 0xffff;

export interface Will {
  readonly message: Message;
  readonly delaySeconds: number;
  /** The message expiry interval, which starts when the will is published. */
  readonly expirySeconds: number | null;
}

/**
 * What the server publishes on behalf of a client, and not through its connection, may not reach
 * the server's own services.
 */
export function isPublishableSubject(subject: string): boolean {
  return (
    /^[!-~\x80-\uffff]+$/.test(subject) &&
    utf8Length(subject) <= maxWillSubjectBytes &&
    !/^(?:\$(?:JS|MQTT|MIDGE|NRG|GR|SYS\.REQ)|_G?R_)\./.test(subject)
  );
}

export function isPublishableWill({ subject, reply }: Message): boolean {
  return isPublishableSubject(subject) && (reply === "" || isPublishableSubject(reply));
}

/**
 * The stored expiry of a session whose client could not choose one. The `defaultExpirySeconds` of
 * each entry applies to it.
 */
export const unsetExpiry = 0xffffffff;
/** The stored expiry that means "never". Release 1.0.0 reads it as 136 years. */
export const neverExpires = 0xfffffffe;

/**
 * Is stored in place of a QoS 2 message that has been published, until its PUBREL. Earlier releases
 * publish an unreleased message at PUBREL, and discard this one because its subject is reserved.
 * They send PUBCOMP only if it has QoS 2.
 */
export const receipt: Message = {
  subject: "$MQTT.published",
  reply: "",
  lines: "",
  payload: new Uint8Array(0),
  qos: 2,
  retain: false,
  expiresAtMillis: 0,
};

/** The shared groups in which no persistent session gets a message. */
export interface GroupTurns {
  /**
   * The groups without a connected persistent member, whose clean members receive the message from
   * the fabric.
   */
  readonly served: readonly string[];
  /**
   * The groups in which it is the turn of a clean member. The writer passes the message on when it
   * has applied the entry.
   */
  readonly passed?: readonly string[] | undefined;
}

/** `session` is a session's number, and `connection` the writer's connection id. */
export type Operation =
  /** Gives a connection the client's session, creating it if necessary. */
  | {
      readonly kind: "attach";
      readonly client: string;
      readonly connection: number;
      readonly cleanStart: boolean;
      readonly expirySeconds: number;
      readonly will: Will | null;
      readonly user?: string | undefined;
      readonly login?: readonly string[] | undefined;
    }
  /**
   * The connection has closed. Deliveries from `unsent` on were never sent. Without `keepsWill`, it
   * also confirms a pending will.
   */
  | {
      readonly kind: "detach";
      readonly client: string;
      readonly connection: number;
      readonly expirySeconds: number;
      readonly unsent: number;
      readonly keepsWill: boolean;
    }
  /** Detaches all sessions of a server that has stopped. */
  | { readonly kind: "abandon"; readonly server: string }
  /** Ends the client's session. */
  | { readonly kind: "remove"; readonly client: string }
  /** Publishes the will and ends the session, each if its time has come. */
  | { readonly kind: "due"; readonly session: number }
  | {
      readonly kind: "subscribe";
      readonly session: number;
      readonly filter: string;
      readonly options: number;
      readonly id: number;
    }
  | { readonly kind: "unsubscribe"; readonly session: number; readonly filter: string }
  /**
   * Queues a message for all matching sessions or, with `group`, for one member of that shared
   * group.
   */
  | ({
      readonly kind: "publish";
      readonly message: Message;
      readonly from: string;
      readonly group?: string | undefined;
    } & GroupTurns)
  /** Queues a retained message for one session. */
  | {
      readonly kind: "enqueue";
      readonly session: number;
      readonly message: Message;
      readonly terms: Terms;
    }
  /** The client has acknowledged these deliveries. */
  | { readonly kind: "finish"; readonly session: number; readonly numbers: readonly number[] }
  /** The client has sent PUBREC for this delivery. */
  | { readonly kind: "received"; readonly session: number; readonly number: number }
  /** Keeps a QoS 2 message from the client, or the `receipt` for one. */
  | {
      readonly kind: "hold";
      readonly session: number;
      readonly packetId: number;
      readonly message: Message;
    }
  /**
   * Publishes an unreleased message once, under its mapped subject. An empty subject discards it.
   */
  | ({
      readonly kind: "release";
      readonly session: number;
      readonly packetId: number;
      readonly subject: string;
    } & GroupTurns);

export interface Entry {
  readonly format: 1;
  /** The id of the writing server, which is new at every start. */
  readonly server: string;
  readonly serverName: string;
  /**
   * Increases with each entry of this writer, so that an entry that was sent twice is applied once.
   */
  readonly number: number;
  /** The writer's wall time. Operations use no other clock. */
  readonly atMillis: number;
  readonly operations: readonly Operation[];
  /**
   * The writer's configured limits. They are left out while the log may have readers of release
   * 1.0.0, and every server then applies the entry as that release does: with the default limits,
   * and without eviction, `passed`, handover and pending wills.
   */
  readonly limits?: QueueLimits | undefined;
  /**
   * The writer's configured expiry for sessions with `unsetExpiry`. It is left out if there is
   * none, and whenever `limits` is.
   */
  readonly defaultExpirySeconds?: number | undefined;
  /** Is set from release 1.8.0 on. Other entries may need `text-recovery.ts`. */
  readonly hasExactText?: boolean | undefined;
}

export const formatCodec: Codec<1> = plain((stored) => stored === 1);
const qos: Codec<Qos> = plain((stored) => stored === 0 || stored === 1 || stored === 2);

export const messageCodec: Codec<Message> = record(
  {
    subject: text,
    reply: text,
    lines: text,
    payload: bytes,
    qos,
    retain: flag,
    expiresAtMillis: count,
  },
  (input) => ({
    subject: text.read(input),
    reply: text.read(input),
    lines: text.read(input),
    payload: bytes.read(input),
    qos: qos.read(input),
    retain: flag.read(input),
    expiresAtMillis: count.read(input),
  }),
);
const ids = listOf(count);
export const termsCodec: Codec<Terms> = record(
  {
    qos,
    retain: flag,
    ids,
    queue: text,
  },
  (input) => ({
    qos: qos.read(input),
    retain: flag.read(input),
    ids: ids.read(input),
    queue: text.read(input),
  }),
);
/**
 * The server publishes a stored will itself, so a forged entry must not be able to break a protocol
 * line with one.
 */
const willMessageCodec: Codec<Message> = {
  write: messageCodec.write,
  read: (input) => {
    const will = messageCodec.read(input);
    if (!isPublishableWill(will)) {
      throw new TypeError("invalid will");
    }
    return will;
  },
};
export const willCodec: Codec<Will | null> = orNull(
  record({ message: willMessageCodec, delaySeconds: count, expirySeconds: orNull(count) }),
);

const session = count;
const message = messageCodec;
const turns = { served: listOf(text), passed: appended(listOf(text)) };
const optionalText = appended(text);
const operationVariants: Codec<Operation> = variants(
  {
    attach: {
      client: text,
      connection: count,
      cleanStart: flag,
      expirySeconds: count,
      will: willCodec,
      user: appended(unicode),
      login: appended(listOf(text)),
    },
    detach: {
      client: text,
      connection: count,
      expirySeconds: count,
      unsent: count,
      keepsWill: flag,
    },
    abandon: { server: text },
    remove: { client: text },
    due: { session },
    subscribe: { session, filter: text, options: count, id: count },
    unsubscribe: { session, filter: text },
    publish: { message, from: text, ...turns, group: optionalText },
    enqueue: { session, message, terms: termsCodec },
    finish: { session, numbers: listOf(count) },
    received: { session, number: count },
    hold: { session, packetId: count, message },
    release: { session, packetId: count, subject: text, ...turns },
  },
  {
    publish: (input) => ({
      kind: "publish",
      message: message.read(input),
      from: text.read(input),
      served: turns.served.read(input),
      passed: turns.passed.read(input),
      group: optionalText.read(input),
    }),
  },
);

/**
 * Nearly all operations are "publish". Listing its fields is several times faster than looking them
 * up by name. The result must equal that of `operationVariants`.
 */
const operationCodec: Codec<Operation> = {
  read: operationVariants.read,
  write: (operation) => {
    if (operation.kind !== "publish") {
      return operationVariants.write(operation);
    }
    const { kind, from, served, passed, group } = operation;
    const { subject, reply, lines, payload, retain, expiresAtMillis } = operation.message;
    return [
      kind,
      [
        text.write(subject),
        text.write(reply),
        text.write(lines),
        payload,
        operation.message.qos,
        retain,
        expiresAtMillis,
      ],
      text.write(from),
      turns.served.write(served),
      turns.passed.write(passed),
      group === undefined ? null : text.write(group),
    ];
  },
};

export const entryCodec: Codec<Entry> = record({
  format: formatCodec,
  server: text,
  serverName: unicode,
  number: count,
  atMillis: count,
  operations: listOf(operationCodec),
  limits: appended(record({ sessionBytes: count, accountBytes: count })),
  defaultExpirySeconds: appended(count),
  hasExactText: appended(flag),
});
