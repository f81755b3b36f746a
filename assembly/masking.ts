// Exports the masking module, which applies the masking key of a WebSocket frame (RFC 6455, section
// 5.3). The caller copies the payload through a window.

/** The window fits in the CPU's first-level cache, and is a multiple of `STEP_BYTES`. */
const WINDOW_BYTES: u32 = 0x4000;
const STEP_BYTES: u32 = 64;

const window: usize = memory.data(WINDOW_BYTES, 16);

export function windowStart(): usize {
  return window;
}

export function windowBytes(): u32 {
  return WINDOW_BYTES;
}

/**
 * Masks the first `length` bytes of the window, and the rest of their last step. The key's lowest
 * byte applies first.
 */
export function mask(length: u32, key: u32): void {
  const end = window + min(length, WINDOW_BYTES);
  if (ASC_FEATURE_SIMD) {
    const keys = i32x4.splat(key);
    for (let at = window; at < end; at += STEP_BYTES) {
      v128.store(at, v128.xor(v128.load(at), keys));
      v128.store(at, v128.xor(v128.load(at, 16), keys), 16);
      v128.store(at, v128.xor(v128.load(at, 32), keys), 32);
      v128.store(at, v128.xor(v128.load(at, 48), keys), 48);
    }
  } else {
    const keys = (u64(key) << 32) | u64(key);
    for (let at = window; at < end; at += 16) {
      store<u64>(at, load<u64>(at) ^ keys);
      store<u64>(at, load<u64>(at, 8) ^ keys, 8);
    }
  }
}
