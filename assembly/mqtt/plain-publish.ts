// Defines the parts of the common MQTT message that both directions use: a PUBLISH packet with QoS
// 0, without flags or properties, whose topic is printable ASCII.

/** The first byte of the packet. */
export const PUBLISH: u8 = 0x30;
/** Longer topics and subjects are left to TypeScript. */
export const MAX_TOPIC_BYTES: usize = 512;

export const SPACE: u8 = 32;
export const DOLLAR: u8 = 36;
export const DOT: u8 = 46;
export const SLASH: u8 = 47;
const HASH: u8 = 35;
const PLUS: u8 = 43;

/** "/20" as a little-endian word. */
export const ESCAPED_SPACE: u32 = 0x30322f;

/** The header block of such a message: NATS/1.0 CRLF Nmqtt-Pub:0 CRLF CRLF. */
export const PLAIN_HEADER: usize = memory.data<u8>([
  78, 65, 84, 83, 47, 49, 46, 48, 13, 10, 78, 109, 113, 116, 116, 45, 80, 117, 98, 58, 48, 13, 10,
  13, 10,
]);
export const PLAIN_HEADER_BYTES: usize = 25;

/** Whether the byte is printable ASCII and not an MQTT wildcard. */
export function isTopicByte(byte: u8): bool {
  return byte >= SPACE && byte < 127 && byte != HASH && byte != PLUS;
}
