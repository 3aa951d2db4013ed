/** Pressure stall information (PSI), as in the kernel's Documentation/accounting/psi.rst. */
import { readFileSync } from "node:fs";

/** Returns the total time in which `some` or all (`full`) tasks have waited, or undefined without PSI. */
export function readStallMicros(path: string, line: "some" | "full"): number | undefined {
  try {
    const total = new RegExp(`^${line} .*total=(\\d+)`, "m").exec(readFileSync(path, "utf8"))?.[1];
    return total === undefined ? undefined : Number(total);
  } catch {
    // With psi=0, the file is missing, or reading it fails with EOPNOTSUPP.
    return undefined;
  }
}
