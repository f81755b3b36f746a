// Defines the header with which the HTTP gateway limits Nats-Expected-Stream to the first stream.

/**
 * If a message has this header, its republished copy has neither this header nor
 * Nats-Expected-Stream, so another stream can store it. Other copies keep the expectation, as in
 * nats-server.
 */
export const expectOnceHeader = "Midge-Expect-Once";
