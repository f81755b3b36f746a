// Reports how the running code was compiled.

/** Defined by scripts/compile.ts. */
declare const midgeIsAheadOfTime: true | undefined;

/** True in an executable that contains machine code and has no JIT compiler (decision 0102). */
export const isAheadOfTime: boolean = typeof midgeIsAheadOfTime !== "undefined";
