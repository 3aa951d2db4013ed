/** Process resource limits (getrlimit(2)), under the names that shells and Docker use. */

/** The `RLIMIT_*` numbers, which are the same on x86-64 and arm64. */
export const ulimitNumbers: ReadonlyMap<string, number> = new Map([
  ["core", 4],
  ["cpu", 0],
  ["data", 2],
  ["fsize", 1],
  ["locks", 10],
  ["memlock", 8],
  ["msgqueue", 12],
  ["nice", 13],
  ["nofile", 7],
  ["nproc", 6],
  ["rss", 5],
  ["rtprio", 14],
  ["rttime", 15],
  ["sigpending", 11],
  ["stack", 3],
]);

/** The value that stands for no limit. */
export const unlimited = "unlimited";
