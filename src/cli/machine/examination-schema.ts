/** The schema of the output of `muster doctor --json`, which a client reads from a remote machine. */
import * as v from "valibot";

export const examinationSchema = v.pipe(
  v.string(),
  v.parseJson(),
  v.object({
    ok: v.boolean(),
    findings: v.array(
      v.object({
        check: v.string(),
        status: v.picklist(["ok", "warning", "failed"]),
        detail: v.string(),
        advice: v.exactOptional(v.string()),
      }),
    ),
  }),
);
