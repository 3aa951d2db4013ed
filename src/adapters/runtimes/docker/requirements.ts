/** The programs and files that `runtime: docker` needs on a machine. */
import type { MissingRequirement } from "../../../model/runtimes/requirement.ts";
import { missingPrograms, missingSocket } from "../requirements.ts";

export function missingForDocker(socket: string): readonly MissingRequirement[] {
  return [
    ...missingSocket(socket, "docker.io"),
    ...missingPrograms({ busybox: "busybox-static", tar: "tar" }),
  ];
}
