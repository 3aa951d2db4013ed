/** Validates a spec's mounts before anything is created. */
import { readFileSync, realpathSync, statSync } from "node:fs";
import { isAbsolute, normalize } from "node:path";
import { isPlaceFor } from "../../../../model/container/system-paths.ts";
import { isWithin } from "../../../../model/container/tree-path.ts";
import type { ContainerMount, ContainerSpec } from "../../../../ports/container-runtime.ts";

/** Returns an error message for the user, or undefined if the mounts are valid. */
export function mountProblem(spec: ContainerSpec): string | undefined {
  const mounts = spec.mounts ?? [];
  const files = spec.files ?? [];
  const targets = [...mounts.map(({ target }) => target), ...files.map(({ path }) => path)];
  const duplicate = targets.find((target, index) => targets.indexOf(target) !== index);
  if (duplicate !== undefined) return `two mounts or files have the same target ${duplicate}`;
  for (const target of targets) {
    const mount = mounts.find((one) => one.target === target);
    const problem = targetProblem(target, mount?.kind === "bind" ? mount.source : "");
    if (problem !== undefined) return problem;
  }
  return mounts.map(sourceProblem).find((problem) => problem !== undefined);
}

function targetProblem(target: string, source: string): string | undefined {
  if (!isAbsolute(target) || normalize(target) !== target || target.includes("\0"))
    return `${JSON.stringify(target)} is not a normalized absolute path`;
  if (!isPlaceFor(source, target)) return `cannot mount at ${target}: the path is reserved for the system`;
  return undefined;
}

function sourceProblem(mount: ContainerMount): string | undefined {
  if (mount.kind !== "bind") return undefined;
  if (!isAbsolute(mount.source) || mount.source.includes("\0"))
    return `${JSON.stringify(mount.source)} is not an absolute path`;
  if (mount.subpath?.split("/").some((name) => /^\.{0,2}$/.test(name) || name.includes("\0")) === true)
    return `${JSON.stringify(mount.subpath)} is not a normalized relative path`;
  if (mount.mayHang === true) return undefined;
  const stat = statSync(mount.source, { throwIfNoEntry: false });
  if (stat === undefined) return `there is no ${mount.source} on this node to mount at ${mount.target}`;
  if (mount.propagation === "shared" && !isShared(realpathSync(mount.source)))
    return `${mount.source} is not on a shared mount, which shared propagation requires: run mount --make-shared on this node`;
  return undefined;
}

/**
 * Returns whether `path` is on a mount with shared propagation (the optional fields of /proc/PID/mountinfo in
 * proc(5)).
 */
function isShared(path: string): boolean {
  const lines = readFileSync("/proc/self/mountinfo", "utf8").split("\n");
  const enclosingMounts = lines.flatMap((line) => {
    const [, , , , at = "", , ...rest] = line.split(" ");
    const point = at.replaceAll(/\\([0-7]{3})/g, (_, octal: string) =>
      String.fromCodePoint(Number.parseInt(octal, 8)),
    );
    return point !== "" && isWithin(path, point) ? [{ point, rest }] : [];
  });
  // If several mounts have the same mount point, only the last is visible.
  const last = enclosingMounts.reduce<(typeof enclosingMounts)[number] | undefined>(
    (best, one) => (best === undefined || one.point.length >= best.point.length ? one : best),
    undefined,
  );
  return last?.rest.slice(0, last.rest.indexOf("-")).some((field) => field.startsWith("shared:")) ?? false;
}
