/** Where tests keep what takes minutes to make and is the same for every clone. It may be removed at any time between runs. */
import { homedir } from "node:os";
import { join } from "node:path";

export const cacheDirectory = join(
  process.env["XDG_CACHE_HOME"] ?? join(homedir(), ".cache"),
  "muster-tests",
);
