/** Tells files that the application deleted during an upload from files that restic could not read. */
import * as v from "valibot";
import { stderrLengthMax, type ResticResult } from "./process.ts";

/** Early versions print the fields of Go's error instead of a message, and no field at all for some errors. */
const errorSchema = v.object({
  during: v.string(),
  error: v.object({ message: v.optional(v.string(), ""), Err: v.optional(v.unknown()) }),
});
const lineSchema = v.pipe(v.string(), v.parseJson(), errorSchema);
const enoent = 2;

/** Returns whether `restic backup --json` has failed only because files were deleted or replaced meanwhile. */
export function lacksOnlyVanishedFiles({ exitCode, stderr }: ResticResult): boolean {
  if (exitCode !== 3 || stderr.length >= stderrLengthMax) return false;
  const errors = stderr
    .split("\n")
    .filter((line) => line.includes('"message_type":"error"'))
    .map((line) => v.safeParse(lineSchema, line))
    .map((read) => (read.success ? read.output : undefined));
  // The scan only estimates the size.
  const isHarmless = (one: v.InferOutput<typeof errorSchema> | undefined): boolean =>
    one !== undefined &&
    (one.during === "scan" ||
      one.error.Err === enoent ||
      /(no such file or directory|changed type, refusing to archive)$/.test(one.error.message));
  return errors.length > 0 && errors.every(isHarmless);
}
