// Defines the status of a mirror or source as it is reported in stream info.

import type { ApiError } from "../../api-error.ts";
import type { StreamSourceConfig, SubjectTransformConfig } from "../config/source-config.ts";

export interface OriginStatus {
  readonly name: string;
  readonly external: StreamSourceConfig["external"];
  readonly lag: number;
  /** The origin sequence of the last stored message. 0 if there is none, and for a mirror, whose own last sequence shows it. */
  readonly sequence: number;
  /** The time since the origin was last heard from, or null if it never was. */
  readonly activeNanos: bigint | null;
  readonly error: ApiError | null;
  readonly filterSubject: string;
  readonly subjectTransforms: readonly SubjectTransformConfig[];
}
