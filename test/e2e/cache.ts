/**
 * A cache for artifacts that take minutes to build and are the same for every clone. It can be deleted
 * between runs.
 */
import { homedir } from "node:os";
import { join } from "node:path";

export const cacheDirectory = join(
  process.env["XDG_CACHE_HOME"] ?? join(homedir(), ".cache"),
  "muster-tests",
);
