/**
 * Builds the binary, its packages and the base release before test/e2e starts. The test files run in
 * parallel, so a rebuild by one of them would replace the binary under the others.
 */
import { join } from "node:path";
import { version } from "../package.json";
import { buildIfOld, packIfOld } from "../test/e2e/binary.ts";
import { buildRelease } from "../test/e2e/release-programs.ts";

// Packaging also builds the binary.
await packIfOld(join(import.meta.dir, "../dist", `muster-${version}.tgz`));
await buildIfOld();
await buildRelease();
