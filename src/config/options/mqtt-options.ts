// Defines the options of the mqtt block: the listener, its authentication, and how sessions are
// stored.

import { type ClientListenerOptions, defaultClientListener } from "./listen-options.ts";

/** Unless stated otherwise, 0 or null means "not set". */
export interface MqttOptions extends ClientListenerOptions {
  /** Only reported. Messages are redelivered when a session is resumed, never by a timer. */
  readonly ackWaitMillis: number;
  /** How long a client waits for JetStream before it is disconnected. */
  readonly apiTimeoutMillis: number;
  /** The number of unacknowledged QoS 1 and 2 messages that one client is sent. */
  readonly maxAckPending: number;
  /** The JetStream domain that stores sessions and retained messages. */
  readonly domain: string | null;
  readonly streamReplicas: number;
  /** The longest time for which the session of a disconnected client is kept. */
  readonly inactiveThresholdMillis: number;
  /** The time for which the persistent session of a disconnected version 3 client is kept. */
  readonly sessionExpiryMillis: number;
  readonly maxSessionQueueBytes: number;
  readonly maxAccountQueueBytes: number;
  /**
   * Whether a version 3 publisher is disconnected instead of acknowledged when a full queue drops
   * its message.
   */
  readonly disconnectsOnFullQueue: boolean;
  readonly rejectsQos2Publish: boolean;
  readonly downgradesQos2Subscribe: boolean;
  /** The longest keep-alive interval that a version 5 client may use. */
  readonly maxKeepaliveSeconds: number;
}

export const defaultMqttOptions: MqttOptions = {
  ...defaultClientListener,
  ackWaitMillis: 0,
  apiTimeoutMillis: 0,
  maxAckPending: 0,
  domain: null,
  streamReplicas: 0,
  inactiveThresholdMillis: 0,
  sessionExpiryMillis: 0,
  maxSessionQueueBytes: 0,
  maxAccountQueueBytes: 0,
  disconnectsOnFullQueue: false,
  rejectsQos2Publish: false,
  downgradesQos2Subscribe: false,
  maxKeepaliveSeconds: 0,
};
