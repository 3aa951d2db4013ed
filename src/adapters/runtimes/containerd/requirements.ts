/** The programs and files that `runtime: containerd` needs on a machine. */
import type { MissingRequirement } from "../../../model/runtimes/requirement.ts";
import { missingSocket } from "../requirements.ts";

export function missingForContainerd(socket: string): readonly MissingRequirement[] {
  return missingSocket(socket, "containerd");
}
