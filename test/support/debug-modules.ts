// The debug builds of the WASM modules: they assert where the shipped ones do not. Made here when assembly/ changed.

import { debugModulesDirectory } from "../../.ci/modules.ts";

/** Takes some seconds the first time: called when a file of tests is loaded, not within a test. */
export const debugModules: string = debugModulesDirectory();
