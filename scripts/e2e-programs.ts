/**
 * Builds the binary, its release folder and the base release before test/e2e starts. The test files run in
 * parallel, so a rebuild by one of them would replace the binary under the others.
 */
import { buildIfOld, releaseIfOld } from "../test/e2e/binary.ts";
import { buildRelease } from "../test/e2e/release-programs.ts";

// The release's build includes the binary and the packages.
await releaseIfOld();
await buildIfOld();
await buildRelease();
