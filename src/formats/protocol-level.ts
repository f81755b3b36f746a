// Defines the oldest release of Midge that this server works with. Other files compare no releases
// or levels. docs/decisions/0122-one-floor-for-upgrades.md gives the reasons.

/**
 * JetStream servers send this in their heartbeats. Releases 1.10 to 2.0 have level 16, and those
 * before 1.0 send none, which is read as 0.
 */
export const protocolLevel = 17;

/** The oldest release that a peer may run, and its level. */
const floor = { release: "2.0", level: 16 } as const;

export function isSupportedLevel(level: number): boolean {
  return level >= floor.level;
}

/**
 * Whether the `git_commit` of an INFO names a release of Midge below the floor. False for
 * nats-server, and for an INFO without that field.
 */
export function isUnsupportedBuild(gitCommit: string): boolean {
  const isMidge = /^midge-\d+\.\d+/.test(gitCommit);
  const [major = 0, minor = 0] = gitCommit.slice("midge-".length).split(".", 2).map(Number);
  const [minMajor = 0, minMinor = 0] = floor.release.split(".").map(Number);
  return isMidge && (major === minMajor ? minor < minMinor : major < minMajor);
}

/**
 * Release 2.0 falls back to older behaviour unless a peer sends these values. It also looks for the
 * level in heartbeats, for the prefix of repair messages, for the account in a report of findings,
 * and for subscriptions to `$MIDGE.API.PEER.`, `$MIDGE.TAKEOVER.` and `$MIDGE.LEAFHOLD.ISOLATED.`,
 * so none of them may change.
 */
export const probedValues = {
  /** `midge_mesh` in the INFO of a route. */
  meshVersion: 2,
  /** In the index of connections for the dashboard. */
  searched: true,
  /** `keeps_state` in the account info for `midge migrate`. */
  keepsState: true,
} as const;

/** Describes a refused peer in the log, in /healthz and in the doctor's findings. */
export const unsupportedRelease: string = `a release of Midge older than ${floor.release}`;

export const upgradeAdvice: string = `stop all servers, replace their executables and start them again, or upgrade every server to ${floor.release} first`;
