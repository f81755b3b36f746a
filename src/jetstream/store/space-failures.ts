// Recognizes the storage failures that more space would cure.

export function isOutOfSpace(reason: string): boolean {
  return /ENOSPC|EDQUOT|no space left/i.test(reason);
}

export function lacksSpace(reason: string): boolean {
  return isOutOfSpace(reason) || reason.includes("quota exceeded");
}
