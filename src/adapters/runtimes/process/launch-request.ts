/**
 * The input of the process runtime's launcher (launch.ts). The request is passed as a file in the bundle, to
 * keep secrets off the command line.
 */
import * as v from "valibot";

const id = v.pipe(v.number(), v.integer(), v.minValue(0), v.maxValue(2 ** 32 - 2));

export const launchRequestSchema = v.object({
  /** A FIFO to wait on before starting; undefined to start immediately. */
  gate: v.optional(v.string()),
  /** The executable's path, and its arguments including argv[0]. */
  path: v.string(),
  args: v.array(v.string()),
  env: v.array(v.string()),
  workingDirectory: v.string(),
  uid: id,
  gid: id,
  additionalGids: v.array(id),
  /** The capability bounding set, as kernel numbers. */
  capabilities: v.array(v.pipe(v.number(), v.integer(), v.minValue(0), v.maxValue(63))),
  noNewPrivileges: v.boolean(),
  networkNamespace: v.optional(v.string()),
  /** Tuples of RLIMIT number, soft limit and hard limit. The limits are strings because they are 64-bit. */
  rlimits: v.optional(v.array(v.tuple([v.number(), v.string(), v.string()])), []),
  /** The cgroup limits that the agent sets; 0 means no limit. */
  limits: v.object({ cpuMillis: v.number(), memoryBytes: v.number(), pids: v.number() }),
  /** The `cgroup.procs` file in each hierarchy. */
  groupFiles: v.array(v.string()),
  /** Calls setsid(2), to detach from the agent's controlling terminal. */
  hasOwnSession: v.boolean(),
});

export type LaunchRequest = v.InferOutput<typeof launchRequestSchema>;
