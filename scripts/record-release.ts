/** As root: writes the files of the last release in test/releases. docs/internals/releasing.md says when. */
import { buildRelease } from "../test/e2e/release-programs.ts";
import { record } from "../test/releases/record.ts";
import { lastRelease } from "../test/releases/releases.ts";

await record(lastRelease, await buildRelease());
