// Measures the space of a volume that this process may use, and remembers each volume's type.

import { statfsSync, statSync } from "node:fs";
import type { DiskSpace } from "../../ports/disk.ts";
import { exitingOnError } from "../fatal-errors.ts";
import { kernelText } from "../system/kernel-files.ts";
import { system } from "../system/system.ts";
import { failureOf } from "./disk-failure.ts";
import { startFileCall, type VolumeStats } from "./disk-threads.ts";

export const ext4Type = 0xef53;
/** A container's overlay reports the blocks of the volume below it, which is usually ext4. */
const overlayType = 0x794c_7630;
const fuseType = 0x6573_5546;
const capSysResource = 1 << 24;
/** ext4 keeps a good 2% of its blocks, up to this number, even from root. */
const ext4InternalBlocks = 4096;

/**
 * The space that is assumed for a file system that reports no size, as ramfs and many FUSE file
 * systems do.
 */
const unknownSpace: DiskSpace = { free: 2 ** 40, total: 2 ** 40 };

interface VolumeTraits extends Pick<VolumeStats, "type" | "bsize"> {
  readonly isPrivileged: boolean;
}

const traitsByDevice: Map<number, VolumeTraits> = new Map();

/** Calls `statfs` only for a volume that has never been measured. */
export function volumeTraits(device: number, read: () => VolumeStats): VolumeTraits {
  let traits = traitsByDevice.get(device);
  if (traits === undefined) {
    const { type, bsize } = read();
    const hasReservedBlocks = type === ext4Type || type === overlayType;
    traits = { type, bsize, isPrivileged: hasReservedBlocks && mayUseReservedBlocks(device) };
    traitsByDevice.set(device, traits);
  }
  return traits;
}

/** Returns the device's number in the form "major:minor". */
export function deviceName(device: number): string {
  return `${(device >>> 8) & 0xfff}:${(device & 0xff) | ((device >>> 12) & 0xfff00)}`;
}

/**
 * ext4 reserves blocks for one user, root by default, for one group other than root's, and for
 * processes with CAP_SYS_RESOURCE. The root of a user namespace is none of these.
 */
export function mayUseReservedBlocks(
  device: number,
  read: (path: string) => string = kernelText,
): boolean {
  const rowsOf = (file: string): string[][] =>
    read(`/proc/self/${file}`)
      .split("\n")
      .map((line) => line.trim().split(/\s+/));
  const status = new Map(rowsOf("status").map(([name, ...values]) => [name, values]));
  const options =
    rowsOf("mountinfo")
      .find((row) => row[2] === deviceName(device))
      ?.at(-1) ?? "";
  const user = /,resuid=(\d{1,10})/.exec(options)?.[1] ?? "0";
  const group = /,resgid=(\d{1,10})/.exec(options)?.[1] ?? "0";
  const groups = [status.get("Gid:")?.at(-1), ...(status.get("Groups:") ?? [])];
  const capabilities = Number.parseInt(status.get("CapEff:")?.[0]?.slice(-8) ?? "0", 16);
  return (
    ["", "0 0 4294967295"].includes(rowsOf("uid_map")[0]?.join(" ") ?? "") &&
    (status.get("Uid:")?.at(-1) === user ||
      (group !== "0" && groups.includes(group)) ||
      (capabilities & capSysResource) !== 0)
  );
}

/** Blocks are counted in units of `frsize`. On virtiofs, `bsize` is up to 256 times as large. */
export function spaceOf(
  volume: Pick<VolumeStats, "bavail" | "bfree" | "blocks" | "bsize"> & { readonly frsize?: number },
  isPrivileged: boolean,
): DiskSpace {
  const { bavail, bfree, blocks } = volume;
  const unit = volume.frsize || volume.bsize;
  const internal = Math.min(Math.ceil(blocks / 40), ext4InternalBlocks);
  const usable = isPrivileged ? Math.max(bavail, bfree - internal) : bavail;
  return blocks === 0 ? unknownSpace : { free: usable * unit, total: blocks * unit };
}

function spaceOnDevice(device: number, volume: VolumeStats): DiskSpace {
  return spaceOf(volume, volumeTraits(device, () => volume).isPrivileged);
}

export function spaceNow(path: string): DiskSpace {
  try {
    return spaceOnDevice(statSync(path).dev, statfsSync(path));
  } catch (cause) {
    const failure = failureOf("statfs", path, cause);
    if (failure.code !== "ENOSYS") {
      throw failure;
    }
    return unknownSpace;
  }
}

/** Only Linux has fixed numbers for its types of file system. */
export function isFuseVolume(path: string): boolean {
  try {
    return system.isLinux && statfsSync(path).type === fuseType;
  } catch {
    return false;
  }
}

export function measureSpace(path: string, onDone: (space: DiskSpace | null) => void): void {
  startFileCall("stat", [path], (missing, found) =>
    startFileCall("statfs", [path], (cause, volume) =>
      exitingOnError(() => {
        if (missing || cause) {
          onDone(cause && failureOf("statfs", path, cause).code === "ENOSYS" ? unknownSpace : null);
        } else {
          onDone(spaceOnDevice(found.dev, volume));
        }
      }),
    ),
  );
}
