// Locates the debug builds of the WASM modules, which contain assertions that the shipped builds
// omit. They are rebuilt if assembly/ has changed.

import { debugModulesDirectory } from "../../scripts/modules.ts";

/**
 * The first build takes several seconds, so it runs when the test file is loaded and not within a
 * test.
 */
export const debugModules: string = debugModulesDirectory();
