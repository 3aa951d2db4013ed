/** The programs and files that `runtime: docker` needs on a machine. */
import { closeSync, openSync, readSync } from "node:fs";
import type { MissingRequirement } from "../../../model/runtimes/requirement.ts";
import { missingPrograms, missingSocket } from "../requirements.ts";

const staticBusybox = { what: "a statically linked busybox", providedBy: { package: "busybox-static" } };

export function missingForDocker(
  socket: string,
  busybox = Bun.which("busybox"),
): readonly MissingRequirement[] {
  return [
    ...missingSocket(socket, "docker.io"),
    ...(busybox !== null && isStatic(busybox) ? [] : [staticBusybox]),
    ...missingPrograms({ tar: "tar" }),
  ];
}

/** A dynamic executable names its loader in its first page. Returns false for an unreadable file. */
function isStatic(path: string): boolean {
  const page = Buffer.alloc(4_096);
  try {
    using files = new DisposableStack();
    readSync(files.adopt(openSync(path, "r"), closeSync), page);
    return !page.includes("/ld-");
  } catch {
    return false;
  }
}
