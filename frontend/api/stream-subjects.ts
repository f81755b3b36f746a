// Fetches the subjects of a stream, with their numbers of messages.

import { api } from "../session/session.ts";

interface SubjectsInfo {
  readonly total?: number;
  readonly state: { readonly subjects?: Readonly<Record<string, number>> };
}

export type SubjectCount = readonly [subject: string, messages: number];

/** Returns the matching subjects from `offset` on, as many as the server sends in one reply. */
export async function subjectCounts(
  stream: string,
  filter: string,
  offset = 0,
): Promise<{ readonly total: number; readonly counts: SubjectCount[] }> {
  const { total = 0, state } = await api<SubjectsInfo>(`STREAM.INFO.${stream}`, {
    subjects_filter: filter,
    offset,
  });
  const { subjects = {} } = state;
  // `Object.entries` is several times slower for an object with 100,000 properties.
  return { total, counts: Object.keys(subjects).map((one) => [one, subjects[one] ?? 0]) };
}
