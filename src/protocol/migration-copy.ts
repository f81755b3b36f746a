// Defines the metadata keys that mark a stream which `midge migrate` is still filling.

export const migrationCopyKey = "midge.migrate.copy";
export const migrationSchedulesKey = "midge.migrate.schedules";

export function isMigrationCopy(metadata: Readonly<Record<string, string>> | null): boolean {
  return metadata?.[migrationCopyKey] !== undefined;
}

/** A mirror cannot allow schedules. Such a copy indexes them without firing them, so that they run when it opens. */
export function collectsSchedules(metadata: Readonly<Record<string, string>> | null): boolean {
  return metadata?.[migrationSchedulesKey] !== undefined;
}
