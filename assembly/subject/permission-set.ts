// Defines the records of pattern sets and permissions, to which slots refer.

/**
 * A set of patterns, stored as a trie. A list head marks the end of a pattern, and links to the
 * next marked list.
 */
@unmanaged
export class PatternSet {
  /** A unique id that is never reused, because cached results refer to it. */
  id: u32;
  root: u32;
  firstList: u32;
  count: u32;
}

/**
 * Permissions, shared between slots. A `responseMillis` or `responseMax` of 0 or less means no
 * limit.
 */
@unmanaged
export class PermissionSet {
  /** Null allows everything. */
  publishAllow: PatternSet | null;
  publishDeny: PatternSet | null;
  subscribeDeny: PatternSet | null;
  /** Null allows everything. */
  subscribeAllow: PatternSet | null;
  hasResponses: u32;
  responseMillis: f64;
  responseMax: i32;
  /** The subjects whose publishes TypeScript inspects. */
  inspected: PatternSet | null;
  /** The reply subjects that need no inspection. Null unless the user is confined. */
  inboxes: PatternSet | null;
  /** The stored subjects that the user's own consumers may deliver. Null unless it has grants. */
  readable: PatternSet | null;
}
