// Provides the real compression port and its S2 codec to tests that assemble their own host.

import { BunCompression } from "../../src/host/bun-host.ts";
import type { Compression, S2Codec } from "../../src/ports/compression.ts";

export const compression: Compression = new BunCompression();
export const s2: S2Codec = compression.s2;
