/** The check of replicated volumes. They are optional, so it warns only on a machine that has a copy. */
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { ok, warning, type Finding } from "./finding.ts";

const check = "copies";

/** `missing` lists programs with their Debian packages, and devices without any. */
export function copiesFinding(
  missing: readonly { readonly what: string; readonly packages: readonly string[] }[],
  dataDirectory: string,
): Finding {
  if (missing.length === 0) return ok(check, "replicated volumes are available");
  const needs = missing
    .map(
      ({ what, packages }) =>
        `${what} (${packages.length === 0 ? "kernel modules fuse and loop" : `Debian: ${packages.join(" and ")}`})`,
    )
    .join(", ");
  return hasCopies(dataDirectory)
    ? warning(check, "this machine has copies of replicated volumes, but cannot use them", `add ${needs}`)
    : ok(check, `optional; replicated volumes need ${needs}`);
}

function hasCopies(dataDirectory: string): boolean {
  try {
    return readdirSync(join(dataDirectory, "copies")).length > 0;
  } catch {
    // Another check reports an unreadable data directory.
    return false;
  }
}
