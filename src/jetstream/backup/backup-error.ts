// Defines the error for an invalid backup. Its message is sent to the client that requested the
// restore.

export class BackupError extends Error {
  override name = "BackupError";
}
