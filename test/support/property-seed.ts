// Gives the property tests a fixed seed, so that a test run can be repeated exactly. FUZZ_SEED selects another one.

import { configureGlobal } from "fast-check";

configureGlobal({ seed: Number(process.env["FUZZ_SEED"] ?? 1) });
