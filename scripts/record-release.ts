/**
 * Records the files of the last release in test/releases. Run it as root, as described in
 * docs/internals/releasing.md.
 */
import { buildRelease } from "../test/e2e/release-programs.ts";
import { record } from "../test/releases/record.ts";
import { lastRelease } from "../test/releases/releases.ts";

await record(lastRelease, await buildRelease(lastRelease));
