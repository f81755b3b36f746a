// Gives the property tests a fixed seed, so that a test run can be repeated exactly. MIDGE_SEED
// selects another one.

import { configureGlobal } from "fast-check";
import { seedOr } from "./seeds.ts";

configureGlobal({ seed: seedOr(1) });
