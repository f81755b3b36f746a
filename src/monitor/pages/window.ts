// Implements offset and limit pagination for the monitoring endpoints.

const defaultLimit = 1024;

export interface Window {
  readonly offset: number;
  readonly limit: number;
}

/** Zero and negative values select the defaults. */
export function windowOf(offset: number, limit: number): Window {
  return { offset: Math.max(offset, 0), limit: limit <= 0 ? defaultLimit : limit };
}

export function sliceWindow<T>(list: readonly T[], { offset, limit }: Window): readonly T[] {
  return list.slice(offset, offset + limit);
}
