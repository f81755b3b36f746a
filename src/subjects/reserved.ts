// Defines the subjects and prefixes that are reserved for the server's own use.

/** The prefix of reply subjects for requests that cross accounts through a service import. */
export const serviceReplyPrefix = "_R_.";
export const ackPrefix = "$JS.ACK.";
export const gatewayReplyPrefix = "_GR_.";
/** The gateway reply prefix used by older versions of nats-server. */
export const oldGatewayReplyPrefix = "$GR.";
/** The prefix of Raft traffic, which is allowed only in the system account. */
export const raftPrefix = "$NRG.";
/**
 * The prefix of Raft frames and other traffic between JetStream servers. No client may use it, even
 * in the system account.
 */
const clusterPrefix = "$MIDGE.";
export const clusterSubjects: string = `${clusterPrefix}>`;
export const inboxPrefix = "_INBOX.";
/** Auth callout requests, which contain the credentials of clients. */
export const calloutSubject = "$SYS.REQ.USER.AUTH";
/**
 * The prefix of auth callout replies. It is under `_INBOX` so that a service whose permissions
 * allow `_INBOX.>` can reply.
 */
export const calloutReplyPrefix = "_INBOX.$AUTH.";
/** Where a nats-server in the same cluster receives its auth callout replies. */
export const natsCalloutReplies = "$SYS._INBOX.>";
/** All auth callout traffic. */
export const calloutSubjects: readonly string[] = [
  calloutSubject,
  `${calloutReplyPrefix}>`,
  natsCalloutReplies,
];
/** The stream that stores an account's MQTT sessions. */
export const mqttLogStream = "$MQTT_log";
/**
 * The stream that stores an account's retained MQTT messages. Its name, subjects and headers are
 * those of nats-server.
 */
export const mqttRetainedStream = "$MQTT_rmsgs";
/**
 * A retained MQTT message that takes this long to reach its stream does not replace one that was
 * published after it.
 */
export const mqttLateMillis = 1000;
/** A retained MQTT message is stored under this prefix and its own subject. */
export const mqttRetainedPrefix = "$MQTT.rmsgs.";
/**
 * The prefix of the reply subjects on which streams acknowledge MQTT messages. MQTT clients cannot
 * use it.
 */
export const mqttAckPrefix = "$MQTT.ack.";
/** These subjects carry the payloads of MQTT messages, whatever their topics are. */
export const mqttCarriers: readonly string[] = ["$MQTT.log.>", "$MQTT.reply.>", "$MQTT.share.>"];
/** A copy of an MQTT message is published under one of these prefixes and its own subject. */
export const mqttCopyPrefixes: readonly string[] = [mqttRetainedPrefix, "$MQTT.msgs."];
/** A queue group only the server itself may join. */
export const reservedQueue = "_sys_";
/**
 * A stopping server subscribes in this queue group to the inboxes of its former clients. The group
 * gets a message only while there is no plain subscription with the same subject.
 */
export const standbyGroup = "_midge_standby";
/**
 * A server subscribes to this before its first standby in an account. Consumers look for standbys
 * only while it has a subscriber.
 */
export const standbySubject: string = `${clusterPrefix}STANDBY`;

/** A subject to which no client may publish, whatever its permissions. */
export function isReservedForPublish(subject: string, isSystemAccount: boolean): boolean {
  return (
    isLongerThan(subject, gatewayReplyPrefix) ||
    subject.startsWith(clusterPrefix) ||
    (!isSystemAccount && subject.startsWith(raftPrefix))
  );
}

function isLongerThan(text: string, prefix: string): boolean {
  return text.length > prefix.length && text.startsWith(prefix);
}

/** Servers write these streams, and retry at once after an error. */
export function isMqttStream(stream: string): boolean {
  return stream.startsWith("$MQTT_");
}
