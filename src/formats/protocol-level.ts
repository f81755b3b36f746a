// Defines the oldest release of Midge that this server works with. Other files compare no releases
// or levels. docs/decisions/0122-one-floor-for-upgrades.md gives the reasons.

/**
 * JetStream servers send this in their heartbeats. Releases 1.10 and 1.11 have level 16, and those
 * before 1.0 send none, which is read as 0.
 */
export const protocolLevel = 16;

/** The lowest level that a peer may have, and the first release that had it. */
const floor = { level: 16, release: "1.10" } as const;

export function isSupportedLevel(level: number): boolean {
  return level >= floor.level;
}

/**
 * Whether the `git_commit` of an INFO names a release of Midge below the lowest level. False for
 * nats-server, and for an INFO without that field.
 */
export function isUnsupportedBuild(gitCommit: string): boolean {
  const isMidge = /^midge-\d+\.\d+/.test(gitCommit);
  const [major = 0, minor = 0] = gitCommit.slice("midge-".length).split(".", 2).map(Number);
  const [minMajor = 0, minMinor = 0] = floor.release.split(".").map(Number);
  return isMidge && (major === minMajor ? minor < minMinor : major < minMajor);
}

/** Describes a refused peer in the log, in /healthz and in the doctor's findings. */
export const unsupportedRelease: string = `a release of Midge older than ${floor.release}`;

export const upgradeAdvice =
  "stop all servers, replace their executables and start them again, or upgrade every server to 1.11 first";
