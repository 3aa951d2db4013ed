/** The programs and files that `runtime: wasm` needs on a machine. */
import type { MissingRequirement } from "../../../model/runtimes/requirement.ts";
import { missingPrograms } from "../requirements.ts";

/** The runner is part of Muster, and runs under the node's default OCI runtime. */
export function missingForWasm(): readonly MissingRequirement[] {
  return Bun.which("crun") === null ? missingPrograms({ runc: "runc" }) : [];
}
