/**
 * Makes what test/e2e runs: the program, its packages and the last release.
 * Its files run side by side, and a program that one of them replaced would be another one to the machines of the others.
 */
import { join } from "node:path";
import { version } from "../package.json";
import { buildIfOld, packIfOld } from "../test/e2e/binary.ts";
import { buildRelease } from "../test/e2e/release-programs.ts";

// The program is built with the packages that hold it.
await packIfOld(join(import.meta.dir, "../dist", `muster-${version}.tgz`));
await buildIfOld();
await buildRelease();
