// Masks a WebSocket payload as RFC 6455 describes it. This is the twin of assembly/masking.ts.

export function plainMask(payload: Uint8Array, key: Uint8Array): Uint8Array {
  return payload.map((byte, index) => byte ^ (key[index % 4] ?? 0));
}
